//! The programs that run on this node. They take turns, one slice for each iteration of the event loop.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::rc::Rc;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::limits::{
    CONTAINER_FUEL_PER_CPU_MILLI, CONTAINER_LOG_BYTES, CONTAINER_STREAM_BUFFER_BYTES,
    WASI_FILES_MAX_BYTES, WASI_STREAMS_DEFAULT,
};
use base::{Duration, Instant, LiteMap, NodeId};
use sched::state::Revision;
use sched::{Epoch, Event, ReplicaId, ResourceRequirement};
use wasi::{Process, Program, Rate, Status};

use super::checks::Check;

/// The stack takes at most one part in so many of a replica's memory.
const STACK_PART: u64 = 16;
/// So many functions of a stack are shown.
const FRAMES_SHOWN_MAX: usize = 32;

/// Identifies one start of a replica's program. IDs are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct RunId(u64);

/// What the scheduler wants started.
#[derive(Clone)]
pub(super) struct Assignment {
    pub(super) replica: ReplicaId,
    pub(super) epoch: Epoch,
    /// The replica's first epoch.
    pub(super) origin: Epoch,
    pub(super) revision: Rc<Revision>,
    /// The node from which it migrates.
    pub(super) source: Option<NodeId>,
}

pub(super) struct RunningReplica {
    pub(super) assignment: Assignment,
    pub(super) process: Process,
    pub(super) check: Check,
    /// How much of its output was copied to the replica's log.
    pub(super) logged: u64,
    /// The number of its instances that the mesh is still draining.
    pub(super) draining: usize,
    /// How it has ended, and until when its connections may take their last bytes.
    pub(super) ending: Option<(Event, Instant)>,
    /// Since when a snapshot or a migration keeps it from executing.
    pub(super) paused_at: Option<Instant>,
    /// Whether it is migrating, and whether its last state is sent. Then nothing about it may change.
    pub(super) is_leaving: bool,
    pub(super) is_frozen: bool,
    /// How long it waits after each slice, so that a migration catches up with it, and until when.
    pub(super) rest: Duration,
    pub(super) rests_until: Option<Instant>,
    /// The span of the call to the store that it waits for.
    pub(super) store_call: Option<trace::OpenSpan>,
    is_queued: bool,
    due: Option<Instant>,
}

impl RunningReplica {
    pub(super) fn new(assignment: Assignment, process: Process, now: Instant) -> RunningReplica {
        RunningReplica {
            assignment,
            process,
            check: Check::new(now),
            logged: 0,
            draining: 0,
            ending: None,
            paused_at: None,
            is_leaving: false,
            is_frozen: false,
            rest: Duration::ZERO,
            rests_until: None,
            store_call: None,
            is_queued: false,
            due: None,
        }
    }

    /// Lets it execute again, at its full speed.
    pub(super) fn resume(&mut self, now: Instant) {
        self.rest = Duration::ZERO;
        if let Some(paused_at) = self.paused_at.take() {
            self.check.postpone(now.since(paused_at));
        }
    }

    /// The memory that counts towards its limit.
    pub(super) fn memory_bytes(&self) -> u64 {
        let usage = self.process.usage();
        let stack_bytes = self.assignment.revision.template.resources.memory_bytes / STACK_PART;
        usage.memory_bytes
            + usage.table_bytes
            + usage.file_bytes
            + usage.system_bytes
            + stack_bytes
            + CONTAINER_LOG_BYTES as u64
    }

    /// If it has just ended: how, and the same for its log.
    pub(super) fn poll_end(&self) -> Option<(Event, String)> {
        let limit = self.assignment.revision.template.resources.memory_bytes;
        let mut text = match self.process.status() {
            _ if self.ending.is_some() => return None,
            Status::Exited(code) => {
                return Some((Event::Exited(code), format!("exited with code {code}")));
            }
            Status::Trapped(trap) => format!("trapped: {trap}"),
            _ if self.memory_bytes() > limit => {
                format!("killed: it uses more than its {limit} bytes of memory")
            }
            _ => return None,
        };
        for frame in self.process.stack_trace().take(FRAMES_SHOWN_MAX) {
            text += &match frame.name {
                Some(name) => format!("\n    in {:.200}", name.escape_debug().to_string()),
                None => format!("\n    in function {}", frame.function),
            };
        }
        Some((Event::Trapped, text))
    }
}

#[derive(Default)]
pub(super) struct RunningReplicas {
    runs: BTreeMap<RunId, RunningReplica>,
    by_epoch: LiteMap<Epoch, RunId>,
    /// Invariant: the memory that all runs may use.
    reserved_bytes: u64,
    last_id: RunId,
    runnable: VecDeque<RunId>,
    timers: BTreeSet<(Instant, RunId)>,
    /// Those that may have outputs, or another status.
    touched: BTreeSet<RunId>,
}

impl RunningReplicas {
    /// Starts a program. Its random bytes are as secret as `seed`.
    pub(super) fn start(
        &mut self,
        assignment: Assignment,
        program: Rc<Program>,
        seed: [u8; 32],
        unix_nanos: u64,
        now: Instant,
    ) -> Result<(), String> {
        let template = &assignment.revision.template;
        let mut arguments = Vec::from([assignment.replica.container.as_str()]);
        arguments.extend(template.arguments.iter().map(String::as_str));
        let variables: Vec<String> =
            template.environment.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let environment: Vec<&str> = variables.iter().map(String::as_str).collect();
        let (listeners, limits) = (template.ports.len(), limits_of(&template.resources));
        let config = wasi::Config {
            arguments: &arguments,
            environment: &environment,
            listeners,
            unix_nanos,
            limits,
        };
        let process =
            Process::new(program, &config, seed, now).map_err(|error| error.to_string())?;
        self.add(RunningReplica::new(assignment, process, now));
        Ok(())
    }

    pub(super) fn add(&mut self, run: RunningReplica) {
        self.reserved_bytes += run.assignment.revision.template.resources.memory_bytes;
        self.last_id.0 += 1;
        self.by_epoch.insert(run.assignment.epoch, self.last_id);
        self.runs.insert(self.last_id, run);
        self.touched.insert(self.last_id);
    }

    pub(super) fn remove(&mut self, id: RunId) -> Option<RunningReplica> {
        let run = self.runs.remove(&id)?;
        self.by_epoch.remove(&run.assignment.epoch);
        self.reserved_bytes -= run.assignment.revision.template.resources.memory_bytes;
        if let Some(due) = run.due {
            self.timers.remove(&(due, id));
        }
        Some(run)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(super) fn reserved_bytes(&self) -> u64 {
        self.reserved_bytes
    }

    pub(super) fn of_epoch(&self, epoch: Epoch) -> Option<RunId> {
        self.by_epoch.get(&epoch).copied()
    }

    /// Whether this epoch has a program here that is not frozen.
    pub(super) fn is_awake(&self, epoch: Epoch) -> bool {
        self.of_epoch(epoch).is_some_and(|id| !self.runs[&id].is_frozen)
    }

    /// The same as [`RunningReplicas::touch`], by the epoch.
    pub(super) fn touch_epoch(&mut self, epoch: Epoch) -> Option<&mut RunningReplica> {
        self.touch(self.of_epoch(epoch)?)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &RunningReplica> {
        self.runs.values()
    }

    /// Sets the calendars of all programs. Returns false, and sets none, while one is being copied.
    pub(super) fn set_calendars(&mut self, unix_nanos: u64, now: Instant) -> bool {
        if self.all().any(|run| run.is_frozen || run.paused_at.is_some()) {
            return false;
        }
        let ids: Vec<RunId> = self.runs.keys().copied().collect();
        for id in ids {
            if let Some(run) = self.touch(id) {
                run.process.handle_calendar(unix_nanos, now);
            }
        }
        true
    }

    /// A run whose outputs are being taken.
    pub(super) fn get_mut(&mut self, id: RunId) -> Option<&mut RunningReplica> {
        self.runs.get_mut(&id)
    }

    /// A run that is about to be changed. [`RunningReplicas::poll_touched`] reports it.
    pub(super) fn touch(&mut self, id: RunId) -> Option<&mut RunningReplica> {
        let run = self.runs.get_mut(&id)?;
        self.touched.insert(id);
        Some(run)
    }

    /// The next run that was changed. Its outputs must be taken, and then [`RunningReplicas::schedule`]
    /// called.
    pub(super) fn poll_touched(&mut self) -> Option<(RunId, &mut RunningReplica)> {
        let id = core::iter::from_fn(|| self.touched.pop_first())
            .find(|id| self.runs.contains_key(id))?;
        Some((id, self.runs.get_mut(&id)?))
    }

    /// Queues a run that can execute, and sets its timer.
    pub(super) fn schedule(&mut self, id: RunId) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        let may_run = run.ending.is_none() && run.paused_at.is_none();
        let is_runnable = may_run && run.process.status() == Status::Runnable;
        if is_runnable && run.rests_until.is_none() && !run.is_queued {
            run.is_queued = true;
            self.runnable.push_back(id);
        }
        let due = match run.ending {
            Some((_, until)) => Some(until),
            None if !may_run => None,
            None if run.rests_until.is_some() => run.rests_until,
            None => Instant::earliest([
                run.process.poll_timeout(),
                run.check.poll_timeout(&run.assignment),
            ]),
        };
        if let Some(before) = core::mem::replace(&mut run.due, due) {
            self.timers.remove(&(before, id));
        }
        self.timers.extend(due.map(|due| (due, id)));
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let has_work = !self.runnable.is_empty() || !self.touched.is_empty();
        if has_work { Some(Instant::ORIGIN) } else { self.timers.first().map(|(due, _)| *due) }
    }

    /// The run whose turn it is. Those whose time has come join the queue.
    pub(super) fn next_turn(&mut self, now: Instant) -> Option<(RunId, &mut RunningReplica)> {
        while let Some(&(_, id)) = self.timers.first().filter(|(due, _)| *due <= now) {
            self.timers.pop_first();
            let run = self.runs.get_mut(&id).expect("a timer ends with its run");
            run.due = None;
            if !core::mem::replace(&mut run.is_queued, true) {
                self.runnable.push_back(id);
            }
        }
        let id = core::iter::from_fn(|| self.runnable.pop_front())
            .find(|id| self.runs.contains_key(id))?;
        let run = self.touch(id)?;
        (run.is_queued, run.rests_until) = (false, None);
        Some((id, run))
    }
}

/// Memory, files and streams may each take much of the limit. Their sum is checked after every slice.
pub(super) fn limits_of(resources: &ResourceRequirement) -> wasi::Limits {
    let rate =
        |per_second: u64| Some(Rate { per_second: per_second.max(1), burst: per_second.max(1) });
    let (memory, defaults) = (resources.memory_bytes, wasm::Limits::default());
    let stack_bytes = (memory / STACK_PART).min(defaults.stack_bytes.into()) as u32;
    wasi::Limits {
        runtime: wasm::Limits {
            // Programs reserve more than they write: Rust takes 1 MiB for its stack.
            memory_bytes: (4 * memory).clamp(8 << 20, 1 << 32),
            touched_bytes: memory,
            stack_bytes: stack_bytes / 4 * 3,
            call_depth: stack_bytes / 4 / 8,
            table_elements: (memory / 64).min(defaults.table_elements.into()) as u32,
            ..defaults
        },
        cpu: rate(resources.cpu_millis.saturating_mul(CONTAINER_FUEL_PER_CPU_MILLI)),
        bandwidth: rate(resources.bandwidth_bytes_per_second),
        // Clients must not be able to push a program over its limit: with full buffers, they take a quarter.
        streams: (memory as usize / (8 * CONTAINER_STREAM_BUFFER_BYTES))
            .clamp(1, WASI_STREAMS_DEFAULT),
        stream_buffer_bytes: CONTAINER_STREAM_BUFFER_BYTES,
        file_bytes: (memory as usize / 2).min(WASI_FILES_MAX_BYTES),
        log_bytes: CONTAINER_LOG_BYTES,
        ..wasi::Limits::default()
    }
}
