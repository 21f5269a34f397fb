//! For the simulator: slices of random length, and programs that are replaced by their own snapshots.
//!
//! Neither may change what a program does. Only builds with the feature `slicing` contain this.

use alloc::string::String;
use alloc::vec::Vec;

use base::{Duration, Instant, Prng};
use crypto::Digest;
use sched::Epoch;
use wasi::{Output, Process, Status};

use super::Containers;
use super::ids::RunId;
use super::limits::limits_of;
use super::runs::RunningReplica;

/// The age at which states are compared. By then every allowance of fuel and bandwidth is full again.
const COMPARED_AT: Duration = Duration::from_secs(3_600);

/// A program is restored less often for each such amount of its memory, because that takes longer.
const RESTORED_BYTES: u64 = 32 << 10;

/// One in so many parts with the chunks of a migration is damaged.
const DAMAGES_EVERY: u64 = 50;

/// Disturbs the programs of a node, once it is [enabled](Slicer::enable).
#[derive(Debug, Default)]
pub struct Slicer {
    /// `None` until the slicer is enabled.
    prng: Option<Prng>,
    /// A small program is restored after one in so many of its turns.
    restores_every: u64,
    report: SlicerReport,
    check_kills: u64,
    mutant: Option<ContainerMutant>,
}

/// A bug that is put in on purpose, for tests that must find it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ContainerMutant {
    /// Writes to `/kv` are applied whatever their epoch.
    WritesWithoutFence,
    /// The requests that a restored program repeats are carried out again.
    RepeatsRequests,
    /// The target of a migration reports the state as complete after its first part.
    CommitsEarly,
    /// A source that hears nothing from its target lets the frozen program go on, without asking the log.
    ThawsWithoutLog,
    /// A node resets the tunnels that it does not know, whichever epoch they are for.
    ResetsAnyEpoch,
    /// The tunnels and calls that have waited for a lent process are not told of its return.
    ForgetsWaitingTunnels,
    /// A process is lent while a snapshot or a migration copies it.
    LendsDuringCopies,
}

impl ContainerMutant {
    /// All mutants.
    pub const ALL: [ContainerMutant; 7] = [
        Self::WritesWithoutFence,
        Self::RepeatsRequests,
        Self::CommitsEarly,
        Self::ThawsWithoutLog,
        Self::ResetsAnyEpoch,
        Self::ForgetsWaitingTunnels,
        Self::LendsDuringCopies,
    ];
}

/// What a [`Slicer`] has done and seen.
#[derive(Debug, Default)]
pub struct SlicerReport {
    /// Slices with random fuel.
    pub slices: u64,
    /// Slices with random fuel while the node had no lease.
    pub slices_without_lease: u64,
    /// Programs that were killed for failing their checks.
    pub check_kills: u64,
    /// Programs that were replaced by their snapshots.
    pub restores: u64,
    /// Programs that were replaced while they waited for the store.
    pub restores_in_requests: u64,
    /// Programs that were replaced while they waited for a connection to a service.
    pub restores_in_opens: u64,
    /// The epochs of the programs that have had a slice.
    pub ran: Vec<Epoch>,
    /// Whether a program was frozen for the end of a migration.
    pub has_frozen: bool,
    /// The programs that have exited or trapped.
    pub endings: Vec<Ending>,
}

/// The end of a program, and what is needed to run it again.
#[derive(Debug)]
pub struct Ending {
    /// The name of its container, which is its first argument.
    pub container: String,
    /// The digest of its image.
    pub image: Digest,
    /// The seed of its random bytes.
    pub seed: [u8; 32],
    /// The state in which the program has ended.
    pub state: FinalState,
}

/// The state of a program, without what depends on when it ran and how long that took.
#[derive(PartialEq, Eq, Debug)]
pub struct FinalState {
    /// How the program has ended.
    pub status: Status,
    /// The fuel that the program has used.
    pub fuel: u64,
    /// What is left of its output.
    pub output: String,
    /// The digest of its snapshot.
    pub digest: Digest,
}

impl FinalState {
    /// The state of a process.
    ///
    /// # Panics
    /// If the allocator has no room.
    pub fn of(mut process: Process) -> FinalState {
        let then = wasi::testing::time_at_age(&process, COMPARED_AT);
        let mut output = Vec::new();
        let mut from = 0;
        while let (offset, bytes @ [_, ..]) = process.log().read(from) {
            output.extend(bytes);
            from = offset + bytes.len() as u64;
        }
        process.handle_calendar(0, then);
        wasi::testing::clear_file_times(&mut process);
        FinalState {
            status: process.status(),
            fuel: process.fuel_used(),
            output: String::from_utf8_lossy(&output).into(),
            digest: process.digest(then).expect("there is memory"),
        }
    }
}

impl Slicer {
    /// Gives each slice random fuel, and restores a small program after one in `restores_every` of its turns,
    /// which must be above 1. Call it before a program starts.
    pub fn enable(&mut self, seed: u64, restores_every: u64) {
        self.prng = Some(Prng::new(seed));
        self.restores_every = restores_every;
    }

    /// Plants a bug.
    pub fn plant(&mut self, mutant: Option<ContainerMutant>) {
        self.mutant = mutant;
    }

    /// What has happened since the last call.
    pub fn take_report(&mut self) -> SlicerReport {
        core::mem::take(&mut self.report)
    }

    /// The sum of [`SlicerReport::check_kills`] since the node has started.
    pub fn check_kills(&self) -> u64 {
        self.check_kills
    }

    /// The fuel of the next steps: at most twice the usual, with all orders of magnitude equally likely.
    pub(super) fn fuel(&mut self, usual: u64, epoch: Epoch, has_lease: bool) -> u64 {
        let Some(prng) = &mut self.prng else { return usual };
        self.report.slices += 1;
        self.report.slices_without_lease += u64::from(!has_lease);
        self.report.ran.push(epoch);
        let most = (2 * usual) >> prng.below(u64::from(usual.ilog2()) + 2);
        prng.between(1, most)
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.prng.is_some()
    }

    pub(super) fn ignores_epochs(&self) -> bool {
        self.mutant == Some(ContainerMutant::WritesWithoutFence)
    }

    pub(super) fn forgets_tunnels(&self) -> bool {
        self.mutant == Some(ContainerMutant::ForgetsWaitingTunnels)
    }

    pub(super) fn lends_during_copies(&self) -> bool {
        self.mutant == Some(ContainerMutant::LendsDuringCopies)
    }

    pub(super) fn commits_early(&self) -> bool {
        self.mutant == Some(ContainerMutant::CommitsEarly)
    }

    /// A part of a migration as it arrives. The target must notice if a chunk is damaged and not sent again.
    pub(super) fn damage(&mut self, part: &[u8], has_chunks: bool) -> Vec<u8> {
        let mut part = part.to_vec();
        if let (Some(prng), Some(last)) = (&mut self.prng, part.last_mut()) {
            *last ^= u8::from(has_chunks && prng.chance(1, DAMAGES_EVERY));
        }
        part
    }

    /// A part of this program's migration was sent.
    pub(super) fn note_part(&mut self, run: &RunningReplica) {
        self.report.has_frozen |= run.is_frozen;
    }

    /// The source gives up the migration of this program.
    pub(super) fn note_failure(&self, run: Option<&mut RunningReplica>) {
        if let (Some(run), Some(ContainerMutant::ThawsWithoutLog)) = (run, self.mutant) {
            run.is_frozen = false;
        }
    }

    fn note_ending(&mut self, run: &mut RunningReplica, now: Instant) {
        if run.check.fatal_failures(&run.assignment).is_some() {
            self.check_kills += 1;
            self.report.check_kills += 1;
        }
        if let Status::Exited(_) | Status::Trapped(_) = run.process.status()
            && self.prng.is_some()
        {
            self.report.endings.push(Ending {
                container: run.assignment.replica.container.as_str().into(),
                image: run.assignment.revision.digest,
                seed: wasi::testing::seed(&run.process),
                state: FinalState::of(copy(run, now)),
            });
        }
    }
}

impl Containers {
    /// May replace a program by its snapshot. All of its outputs must have been taken.
    pub(super) fn disturb(&mut self, id: RunId, now: Instant) {
        let Containers { runs, slicer, tunnels, .. } = self;
        let Some(run) = runs.get_mut(id) else { return };
        slicer.note_ending(run, now);
        tunnels.ignores_epochs = slicer.mutant == Some(ContainerMutant::ResetsAnyEpoch);
        let weight = 1 + run.process.usage().memory_bytes / RESTORED_BYTES;
        // A copy has other marks of changed chunks.
        if run.is_leaving
            || !slicer
                .prng
                .as_mut()
                .is_some_and(|prng| prng.chance(1, slicer.restores_every * weight))
        {
            return;
        }
        *run.process = copy(run, now);
        slicer.report.restores += 1;
        if slicer.mutant == Some(ContainerMutant::RepeatsRequests) {
            return self.take_outputs(id, now);
        }
        while let Some(output) = run.process.poll_output() {
            match output {
                // The node is already carrying these out.
                Output::Store { .. } => slicer.report.restores_in_requests += 1,
                Output::Open { .. } => slicer.report.restores_in_opens += 1,
                Output::Readable(stream) | Output::Writable(stream) => {
                    tunnels.program_ends.handle_stream(run.assignment.epoch, stream)
                }
                Output::Closed { .. } => panic!("snapshots: only the copy has {output:?}"),
            }
        }
    }
}

/// A process that is restored from a snapshot of this one.
fn copy(run: &mut RunningReplica, now: Instant) -> Process {
    let limits = limits_of(&run.assignment.revision.template);
    let mut copy = wasi::testing::migrate(&mut run.process, limits, now);
    assert_eq!(copy.digest(now), run.process.digest(now), "snapshots: the copy has another state");
    copy
}
