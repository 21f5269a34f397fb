//! Copies running programs between nodes. The scheduler decides when, and who owns them.
//!
//! ```text
//! message   kind (u8), the epoch of the migration (u64), and by kind:
//!           chunks           their number in the series (u32), and each chunk's index (u32) and bytes
//!           state, last one  the same number, and a piece of the state
//!           progress         how many of those the target has taken (u32)
//!           owner            the replica's first epoch (u64): the sender runs it from now on, or again
//! ```

mod arrival;
mod departure;
mod state;

use alloc::format;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use base::{Duration, Instant, NodeId};
use log::Level;
use sched::state::{Command, Ending};
use sched::{Epoch, Event};
use service::{Delivery, Effect};

use super::Containers;
use super::assignment::Assignment;
use super::outbox::{Awaited, Topic};
use super::runs::RunningReplica;
use arrival::Arrival;
pub(super) use departure::preparation_max;
use departure::{Departure, Progress};

/// The kinds of messages.
const CHUNKS: u8 = 0;
const STATE: u8 = 1;
const LAST_STATE: u8 = 2;
const PROGRESS: u8 = 3;
const OWNER: u8 = 4;

/// Enough for all that precedes the content of a part.
const HEADER_MAX_BYTES: usize = 16;
/// The size of a chunk in a part, with its index.
const CHUNK_ENTRY_BYTES: usize = size_of::<u32>() + wasm::CHUNK_BYTES;

/// A message with chunks, or with a piece of the state.
#[derive(Clone, Copy)]
struct Part<'a> {
    /// [`CHUNKS`], [`STATE`] or [`LAST_STATE`].
    kind: u8,
    /// The number of parts before this one.
    number: u32,
    bytes: &'a [u8],
}

/// The migrations from and to this node.
#[derive(Default)]
pub(super) struct Migrations {
    departures: Vec<Departure>,
    arrivals: Vec<Arrival>,
    /// The round trip to the farthest node.
    pub(super) round_trip: Duration,
}

impl Migrations {
    /// The memory that the programs which are arriving may use.
    pub(super) fn reserved_bytes(&self) -> u64 {
        self.arrivals.iter().map(|it| it.assignment.memory_max_bytes()).sum()
    }

    pub(super) fn has_arrivals(&self) -> bool {
        !self.arrivals.is_empty()
    }

    /// A worker has returned the process of this epoch.
    pub(super) fn handle_return(&mut self, epoch: Epoch) {
        for departure in self.departures.iter_mut().filter(|it| it.epoch == epoch) {
            departure.awaits_process = false;
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let sender = self.sender().map(|_| Instant::ORIGIN);
        let departures = self.departures.iter().filter_map(Departure::poll_timeout);
        departures.chain(self.arrivals.iter().map(Arrival::poll_timeout)).chain(sender).min()
    }

    /// The departure that has a part to send. They copy one after the other, so that each converges.
    fn sender(&self) -> Option<usize> {
        let copying = self.departures.iter().position(Departure::is_copying);
        let index = copying.or_else(|| self.departures.iter().position(Departure::is_ready))?;
        self.departures[index].can_send().then_some(index)
    }
}

/// The start of a message.
fn message(kind: u8, epoch: Epoch, capacity: usize) -> Vec<u8> {
    let mut message = Vec::with_capacity(capacity + HEADER_MAX_BYTES);
    Writer::new(&mut message).u8(Topic::Migration as u8).u8(kind).u64(epoch.0);
    message
}

impl Containers {
    /// Begins to copy a program to another node, where it has the epoch `next`.
    pub(super) fn emigrate(&mut self, epoch: Epoch, next: Epoch, to: Option<NodeId>, now: Instant) {
        self.snapshots.give_up(epoch, &mut self.runs, now);
        match self.runs.touch_epoch(epoch).zip(to) {
            Some((run, to)) => {
                run.is_leaving = true;
                let image = self.scheduler.state().images().get(&run.assignment.revision.digest);
                let image_bytes = image.map_or(0, |image| image.size_bytes);
                let mut departure = Departure::new(epoch, next, to, image_bytes, now);
                departure.awaits_process = run.process.recall();
                self.migrations.departures.push(departure);
            }
            None => self.scheduler.handle_event(
                epoch,
                Event::MigrationFailed(Ending::ProgramEnded),
                now,
            ),
        }
    }

    /// The log says that a migration from this node has failed.
    pub(super) fn stay(&mut self, epoch: Epoch, now: Instant) {
        self.end_departure(epoch, now);
        let Some(run) = self.runs.touch_epoch(epoch) else { return };
        run.is_leaving = false;
        run.resume(now);
        if core::mem::take(&mut run.is_frozen) {
            let origin = run.assignment.origin;
            self.tunnels.program_ends.thaw(epoch, now);
            self.announce(origin, epoch, now);
        }
    }

    /// Forgets the migration of a program that stays or is gone, and reports how it went.
    pub(super) fn end_departure(&mut self, epoch: Epoch, now: Instant) {
        let departures = &mut self.migrations.departures;
        let Some(index) = departures.iter().position(|it| it.epoch == epoch) else { return };
        let departure = departures.remove(index);
        let mut history = self.scheduler.state().history().iter();
        let ending = history.find(|it| it.epoch == departure.next).map(|it| it.ending);
        let Some((times, measurement)) = departure.measure(now) else { return };
        self.tunnels.program_ends.spans.migration(
            &times,
            &measurement,
            departure.to,
            ending.unwrap_or(Ending::NodeLost),
        );
        if ending == Some(Ending::Moved) {
            let command = Command::Measure { epoch: departure.next, measurement };
            self.outbox.propose(Awaited::Nothing, command.encode());
        }
    }

    /// Waits for the state of a program whose image is loaded.
    pub(super) fn receive(
        &mut self,
        assignment: Assignment,
        from: NodeId,
        program: alloc::sync::Arc<wasi::Program>,
        now: Instant,
    ) {
        let epoch = assignment.epoch;
        match Arrival::new(assignment.clone(), from, program) {
            Ok(arrival) => self.migrations.arrivals.push(arrival),
            Err(reason) => self.reject(&assignment.replica, epoch, &reason, now),
        }
    }

    /// This node cannot take a program.
    pub(super) fn reject(
        &mut self,
        replica: &sched::ReplicaId,
        epoch: Epoch,
        reason: &str,
        now: Instant,
    ) {
        let text = format!("replica {replica} cannot migrate to this node: {reason}");
        self.outbox.effects.push_back(Effect::Log(Level::Warn, text));
        self.forget_arrival(epoch);
        self.scheduler.handle_event(epoch, Event::MigrationFailed(Ending::Rejected), now);
    }

    pub(super) fn forget_arrival(&mut self, epoch: Epoch) {
        self.migrations.arrivals.retain(|it| it.assignment.epoch != epoch);
    }

    /// The log has given this node the program that it has received.
    pub(super) fn resume(&mut self, epoch: Epoch, now: Instant) {
        let arrivals = &mut self.migrations.arrivals;
        let index = arrivals.iter().position(|it| it.assignment.epoch == epoch);
        let Some((assignment, state)) = index.and_then(|at| arrivals.remove(at).into_state())
        else {
            return self.scheduler.handle_event(epoch, Event::Trapped, now);
        };
        let origin = assignment.origin;
        let mut run = RunningReplica::new(assignment, state.process, now);
        run.process.handle_calendar(self.origin_unix_nanos.saturating_add(now.as_nanos()), now);
        run.check = state.check;
        run.logged = state.logged;
        self.logs.put(origin, state.log);
        self.tunnels.program_ends.unpack(&run, state.program_ends, now);
        self.runs.add(run, now);
        self.allow_for_start(epoch, now);
        self.announce(origin, epoch, now);
    }

    /// Tells all nodes where a replica is, which they would learn later from the log.
    fn announce(&mut self, origin: Epoch, epoch: Epoch, now: Instant) {
        let mut content = message(OWNER, epoch, 0);
        Writer::new(&mut content).u64(origin.0);
        let content = bytes::Bytes::from(content);
        for &to in &self.peers {
            self.outbox.effects.push_back(Effect::Send(to, Delivery::Ordered, content.clone()));
        }
        self.tunnels.handle_owner(origin, self.id, epoch, now);
    }

    pub(super) fn handle_migration_message(
        &mut self,
        from: NodeId,
        message: &[u8],
        now: Instant,
    ) -> Result<(), DecodeError> {
        let mut reader = Reader::new(message);
        let kind = reader.u8()?;
        let epoch = Epoch(reader.u64()?);
        let mut departures = self.migrations.departures.iter_mut();
        let departure = departures.find(|it| it.next == epoch && it.to == from);
        match kind {
            CHUNKS | STATE | LAST_STATE => {
                let part = Part { kind, number: reader.u32()?, bytes: reader.rest() };
                self.take_part(from, epoch, part, now)
            }
            PROGRESS => {
                let taken = reader.u32()?;
                if let Some(departure) = departure {
                    departure.handle_progress(taken, now);
                }
            }
            OWNER => {
                if let Some(departure) = departure {
                    departure.handle_takeover(now);
                }
                self.tunnels.handle_owner(Epoch(reader.u64()?), from, epoch, now);
            }
            _ => return Err(DecodeError),
        }
        reader.finish()
    }

    fn take_part(&mut self, from: NodeId, epoch: Epoch, part: Part<'_>, now: Instant) {
        let mut arrivals = self.migrations.arrivals.iter_mut();
        let Some(arrival) = arrivals.find(|it| it.assignment.epoch == epoch && it.from == from)
        else {
            return;
        };
        #[cfg(feature = "slicing")]
        let part = Part { bytes: &self.slicer.damage(part.bytes, part.kind == CHUNKS), ..part };
        match arrival.handle_part(part, now) {
            #[cfg(feature = "slicing")]
            Ok(_) if self.slicer.commits_early() => {
                self.scheduler.handle_event(epoch, Event::Received, now)
            }
            Ok(true) => self.scheduler.handle_event(epoch, Event::Received, now),
            Ok(false) => {}
            Err(reason) => {
                let replica = arrival.assignment.replica.clone();
                return self.reject(&replica, epoch, &reason, now);
            }
        }
        arrival.report(&mut self.outbox, now);
    }

    /// Gives up the migrations to a node that is reported as gone. A wrong report costs only another attempt.
    pub(super) fn give_up_migrations_to(&mut self, peer: NodeId, now: Instant) {
        for departure in self.migrations.departures.iter_mut().filter(|it| it.to == peer) {
            departure.give_up(now);
        }
    }

    /// Sends one part, so that other work gets its turn in between.
    pub(super) fn advance_migrations(&mut self, now: Instant) {
        let Containers { migrations, runs, logs, tunnels, outbox, scheduler, .. } = self;
        let has_stamps = runs.allows_pools;
        let sender = migrations.sender();
        for arrival in migrations.arrivals.iter_mut().filter(|it| it.poll_timeout() <= now) {
            arrival.report(outbox, now);
        }
        for (index, departure) in migrations.departures.iter_mut().enumerate() {
            departure.set_round_trip(migrations.round_trip);
            let mut progress = departure.handle_timeout(outbox, now);
            if sender == Some(index)
                && progress == Progress::Going
                && let Some(run) = runs.touch_epoch(departure.epoch)
            {
                let save = |run: &mut RunningReplica| {
                    state::save(run, logs, &tunnels.program_ends, has_stamps, now)
                };
                progress = departure.send_part(run, &save, outbox, now);
                #[cfg(feature = "slicing")]
                self.slicer.note_part(run);
            }
            if let Progress::Failed(ending) = progress {
                #[cfg(feature = "slicing")]
                self.slicer.note_failure(runs.touch_epoch(departure.epoch));
                // A program that is frozen has to wait for the log: the target may be about to commit.
                if let Some(run) = runs.touch_epoch(departure.epoch).filter(|run| !run.is_frozen) {
                    run.resume(now);
                }
                scheduler.handle_event(departure.epoch, Event::MigrationFailed(ending), now);
            }
        }
    }
}
