//! The programs that run on this node.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::{Duration, Instant, LiteMap};
use log::Level;
use sched::state::Exit;
use sched::{Epoch, Event};
use wasi::{Process, Program, Status};
use wasm::Trap;

use super::assignment::Assignment;
use super::checks::Check;
use super::custody::{Custody, Deferred};
use super::execution::Expense;
use super::identities::OpenSecret;
use super::ids::RunId;
use super::limits::{self, RAISE_MEMORY, limits_of};
use super::turns::{self, INPUT_LEAD, TIMER_LEAD, Turns};

/// How a program has ended.
#[derive(Clone, Copy)]
pub(super) struct Termination {
    /// What the scheduler is told when the program is discarded.
    pub(super) event: Event,
    /// Until this time, the connections of the program may take their last bytes.
    pub(super) until: Instant,
}

/// The program of a replica, and what the node knows about it.
pub(super) struct RunningReplica {
    pub(super) assignment: Assignment,
    pub(super) process: Custody,
    pub(super) check: Check,
    /// Whether the program counts as unhealthy, whatever its check says.
    pub(super) is_suspect: bool,
    /// Whether the program is new in an update, and all of its requests fail.
    pub(super) has_failed_trial: bool,
    /// The latest reason for a failed connection that its log has got.
    pub(super) last_refusal: String,
    /// How much of the program's output was copied to the replica's log.
    pub(super) logged: u64,
    /// The number of the replica's instances that the mesh is still draining.
    pub(super) draining: usize,
    /// Set once the program has ended.
    pub(super) ending: Option<Termination>,
    /// Why the program was stopped while it was lent. Its log gets this after its last output.
    pub(super) stop_notice: Option<(Level, String)>,
    /// Since when a snapshot or a migration keeps the program from executing.
    pub(super) paused_at: Option<Instant>,
    /// Since when the program waits for its node to get the lease back.
    suspended_at: Option<Instant>,
    /// Whether the scheduler knows that the program has waited on a listener.
    pub(super) is_listening: bool,
    /// Whether the program is migrating to another node.
    pub(super) is_leaving: bool,
    /// Whether the last state of the migration is being sent. Then nothing about the program may change.
    pub(super) is_frozen: bool,
    /// How long the program waits after each slice, so that a migration catches up with it.
    pub(super) rest: Duration,
    /// When the current wait after a slice ends.
    pub(super) rests_until: Option<Instant>,
    /// The spans of the calls to the store that the program waits for.
    pub(super) store_calls: Vec<(wasi::Ticket, trace::OpenSpan)>,
    /// The length of the slices that the program has had on this node.
    pub(super) cpu_time: Duration,
    /// When the program has last run compiled code, or has got a cache for some.
    pub(super) used_code_at: Instant,
    /// The part of its memory that it has not written and leaves to compiled code. A turn ends there.
    pub(super) spare_bytes: u64,
    /// Whether the program's last turn was long enough for a worker.
    pub(super) has_long_turns: bool,
    /// The program's place among the [`Turns`].
    pub(super) virtual_time: Instant,
    /// Invariant: whether the run is in [`RunningReplicas::turns`].
    is_queued: bool,
    /// Invariant: the time of the run's entry in [`RunningReplicas::timers`], if it has one.
    due: Option<Instant>,
}

impl RunningReplica {
    pub(super) fn new(assignment: Assignment, process: Process, now: Instant) -> RunningReplica {
        RunningReplica {
            assignment,
            process: Custody::Here(process),
            check: Check::new(now),
            is_suspect: false,
            has_failed_trial: false,
            last_refusal: String::new(),
            logged: 0,
            draining: 0,
            ending: None,
            stop_notice: None,
            paused_at: None,
            suspended_at: None,
            is_listening: false,
            is_leaving: false,
            is_frozen: false,
            rest: Duration::ZERO,
            rests_until: None,
            store_calls: Vec::new(),
            cpu_time: Duration::ZERO,
            used_code_at: now,
            spare_bytes: 0,
            has_long_turns: false,
            virtual_time: Instant::ORIGIN,
            is_queued: false,
            due: None,
        }
    }

    /// Lets the program execute again, at its full speed.
    pub(super) fn resume(&mut self, now: Instant) {
        self.rest = Duration::ZERO;
        if let Some(paused_at) = self.paused_at.take() {
            self.check.postpone(now.since(paused_at));
        }
    }

    /// Accounts for a turn of the program.
    ///
    /// Its CPU limit is charged the lesser of time and fuel, so a thousandth of a processor is a thousandth
    /// of the time on a fast machine, and a slow machine does not make the program slower than it is anyway.
    pub(super) fn charge(&mut self, expense: Expense, now: Instant) {
        let Expense { time, slices, fuel, compiled_fuel } = expense;
        if compiled_fuel > 0 {
            self.used_code_at = now;
        }
        self.process.refund_fuel(fuel.saturating_sub(limits::fuel_worth(time)));
        self.cpu_time = self.cpu_time + time;
        self.virtual_time +=
            turns::cost(time, slices, self.assignment.revision.template.resources.cpu_millis);
    }

    pub(super) fn may_execute(&self) -> bool {
        self.ending.is_none() && self.paused_at.is_none() && self.suspended_at.is_none()
    }

    pub(super) fn is_over_memory(&self) -> bool {
        self.memory_bytes() > self.assignment.memory_max_bytes()
    }

    /// What the replica's limit leaves to its process.
    pub(super) fn usage_max_bytes(&self) -> u64 {
        let limit = self.assignment.memory_max_bytes();
        limit.saturating_sub(limits::overhead_bytes(limit))
    }

    /// The memory that counts towards the replica's limit.
    pub(super) fn memory_bytes(&self) -> u64 {
        let overhead = limits::overhead_bytes(self.assignment.memory_max_bytes());
        self.process.usage().total_bytes() + overhead
    }

    /// Ends instances of a pool while the replica uses too much memory.
    pub(super) fn shrink_pool(&mut self) {
        while self.process.pool_status().is_some()
            && self.is_over_memory()
            && self.process.end_an_instance()
        {}
    }

    /// If the program has just ended: the event for the scheduler, and the explanation for the replica's log.
    pub(super) fn poll_end(&self) -> Option<(Event, String)> {
        let limit = self.assignment.memory_max_bytes();
        let (event, text) = match self.process.status() {
            _ if self.ending.is_some() => return None,
            Status::Exited(code) => {
                return Some((Event::Exited(code), format!("exited with code {code}")));
            }
            status if status == Status::Trapped(Trap::MemoryLimit) || self.is_over_memory() => {
                let need = self.memory_bytes().max(limit + 1);
                let text = format!(
                    "killed: it uses more than its {limit} bytes of memory, at least {need}; {RAISE_MEMORY}"
                );
                (Event::Failed(Exit::OutOfMemory), text)
            }
            Status::Trapped(trap @ Trap::StackExhausted) => {
                (Event::Trapped, format!("trapped: {trap}: {}", limits::explain_stack(limit)))
            }
            Status::Trapped(trap) => (Event::Trapped, format!("trapped: {trap}")),
            _ if self.has_failed_trial => {
                return Some((
                    Event::Trapped,
                    "killed: it is new, and all of its requests have failed".into(),
                ));
            }
            _ => {
                let count = self.check.fatal_failures(&self.assignment)?;
                let text =
                    format!("killed: it failed its checks, {count} in a row (--restart-after)");
                (Event::Failed(Exit::FailedChecks), text)
            }
        };
        Some((event, text + &self.process.describe_stack()))
    }
}

/// All programs of this node, and which of them executes next.
#[derive(Default)]
pub(super) struct RunningReplicas {
    runs: BTreeMap<RunId, RunningReplica>,
    /// Invariant: each run is here under its epoch, and nothing else.
    by_epoch: LiteMap<Epoch, RunId>,
    /// The runs that were removed while their processes were lent.
    discarded: Vec<(RunId, RunningReplica)>,
    /// Invariant: the memory that all runs may use, including the discarded ones.
    reserved_bytes: u64,
    /// Invariant: the sum of [`RunningReplica::spare_bytes`], without the discarded runs.
    spare_bytes: u64,
    last_id: RunId,
    /// The runs that can execute. It may still contain some that were removed.
    turns: Turns,
    /// Whether the node lacks its lease.
    is_suspended: bool,
    /// Whether all members know pools, so that a program with one can migrate to any of them.
    pub(super) allows_pools: bool,
    timers: BTreeSet<(Instant, RunId)>,
    /// The runs that may have outputs, or another status.
    touched: BTreeSet<RunId>,
}

impl RunningReplicas {
    /// Starts a program. Its random bytes are as secret as `seed`.
    pub(super) fn start(
        &mut self,
        assignment: Assignment,
        program: Arc<Program>,
        seed: [u8; 32],
        secrets: &[OpenSecret<'_>],
        unix_nanos: u64,
        now: Instant,
    ) -> Result<(), String> {
        let template = &assignment.revision.template;
        let mut arguments = Vec::from([assignment.replica.container.as_str()]);
        arguments.extend(template.arguments.iter().map(String::as_str));
        let variables: Vec<String> =
            template.environment.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let environment: Vec<&str> = variables.iter().map(String::as_str).collect();
        let listeners = template.ports.len();
        let limits = limits_of(template);
        let config = wasi::Config {
            arguments: &arguments,
            environment: &environment,
            listeners,
            unix_nanos,
            limits,
        };
        let mut process =
            Process::new(program, &config, seed, now).map_err(limits::explain_start)?;
        for OpenSecret { name, value } in secrets {
            process.add_secret(name, value).map_err(limits::explain_start)?;
        }
        let virtual_time = self.turns.ahead_by(TIMER_LEAD);
        self.add(
            RunningReplica { virtual_time, ..RunningReplica::new(assignment, process, now) },
            now,
        );
        Ok(())
    }

    /// What the replicas of a container on this node run, which may have outlived it.
    pub(super) fn revisions_of<'a>(
        &'a self,
        name: &'a sched::Name,
    ) -> impl Iterator<Item = &'a sched::state::Revision> {
        let assignments = self.runs.values().map(|run| &run.assignment);
        assignments.filter(move |it| it.replica.container == *name).map(|it| &*it.revision)
    }

    pub(super) fn add(&mut self, mut run: RunningReplica, now: Instant) {
        run.suspended_at = (self.is_suspended && !run.assignment.keeps_running()).then_some(now);
        if self.allows_pools {
            run.process.allow_pool(limits::pool_of(&run.assignment.revision.template));
        }
        self.reserved_bytes += run.assignment.memory_max_bytes();
        self.last_id = self.last_id.next();
        self.by_epoch.insert(run.assignment.epoch, self.last_id);
        self.runs.insert(self.last_id, run);
        self.touched.insert(self.last_id);
    }

    pub(super) fn remove(&mut self, id: RunId) -> Option<RunningReplica> {
        let mut run = self.runs.remove(&id)?;
        self.by_epoch.remove(&run.assignment.epoch);
        self.reserved_bytes -= run.assignment.memory_max_bytes();
        self.spare_bytes -= core::mem::take(&mut run.spare_bytes);
        if let Some(due) = run.due {
            self.timers.remove(&(due, id));
        }
        Some(run)
    }

    /// Drops a run that was removed. If its process is lent, that keeps its memory until it has returned.
    pub(super) fn release(&mut self, id: RunId, run: RunningReplica) {
        if run.process.recall() {
            self.reserved_bytes += run.assignment.memory_max_bytes();
            self.discarded.push((id, run));
        }
    }

    /// The first epochs of the replicas whose programs were discarded, but are still lent.
    pub(super) fn returning(&self) -> impl Iterator<Item = Epoch> {
        self.discarded.iter().map(|(_, run)| run.assignment.origin)
    }

    /// Whether a discarded program may still add to the log of the replica with this first epoch.
    pub(super) fn is_returning(&self, origin: Epoch) -> bool {
        self.returning().any(|it| it == origin)
    }

    /// The run of a process that has returned, if that run has been removed.
    pub(super) fn take_discarded(&mut self, id: RunId) -> Option<RunningReplica> {
        let (_, run) = self.discarded.swap_remove(self.discarded.iter().position(|it| it.0 == id)?);
        self.reserved_bytes -= run.assignment.memory_max_bytes();
        Some(run)
    }

    /// Asks for the process of this epoch if it is lent, and returns its run then.
    pub(super) fn recall(&self, epoch: Epoch) -> Option<&RunningReplica> {
        self.runs.get(&self.of_epoch(epoch)?).filter(|run| run.process.recall())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(super) fn reserved_bytes(&self) -> u64 {
        self.reserved_bytes
    }

    pub(super) fn spare_bytes(&self) -> u64 {
        self.spare_bytes
    }

    pub(super) fn of_epoch(&self, epoch: Epoch) -> Option<RunId> {
        self.by_epoch.get(&epoch).copied()
    }

    /// Whether this epoch has a program here that is not frozen.
    pub(super) fn is_awake(&self, epoch: Epoch) -> bool {
        self.of_epoch(epoch).is_some_and(|id| !self.runs[&id].is_frozen)
    }

    /// Whether this epoch has a program here that goes on without a lease.
    pub(super) fn keeps_running(&self, epoch: Epoch) -> bool {
        self.of_epoch(epoch).is_some_and(|id| self.runs[&id].assignment.keeps_running())
    }

    /// The run with this epoch, which is about to be changed: see [`RunningReplicas::touch`].
    pub(super) fn touch_epoch(&mut self, epoch: Epoch) -> Option<&mut RunningReplica> {
        self.touch(self.of_epoch(epoch)?)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &RunningReplica> {
        self.runs.values()
    }

    /// Takes their compiled code from these programs, unless they are lent.
    pub(super) fn drop_code(&mut self, is_chosen: &dyn Fn(&RunningReplica) -> bool) {
        for run in self.runs.values_mut().filter(|run| !run.process.is_lent() && is_chosen(run)) {
            run.process.use_code(None);
        }
    }

    /// Sets the calendars of all programs. Returns false, and sets none, while one is being copied.
    pub(super) fn set_calendars(&mut self, unix_nanos: u64, now: Instant) -> bool {
        if self.all().any(|run| run.is_frozen || run.paused_at.is_some()) {
            return false;
        }
        let ids: Vec<RunId> = self.runs.keys().copied().collect();
        ids.into_iter().for_each(|id| self.set_calendar(id, unix_nanos, now));
        true
    }

    pub(super) fn set_calendar(&mut self, id: RunId, unix_nanos: u64, now: Instant) {
        match self.touch(id).map(|run| &mut run.process) {
            Some(Custody::Here(process)) => process.handle_calendar(unix_nanos, now),
            Some(lent) => lent.defer(Deferred::Calendar),
            None => {}
        }
    }

    /// Without a lease, programs neither execute nor are checked, except for those that keep running.
    pub(super) fn follow_lease(&mut self, has_lease: bool, now: Instant) {
        if core::mem::replace(&mut self.is_suspended, !has_lease) != has_lease {
            return;
        }
        for (id, run) in self.runs.iter_mut().filter(|(_, it)| !it.assignment.keeps_running()) {
            let since = core::mem::replace(&mut run.suspended_at, (!has_lease).then_some(now));
            run.check.postpone(now.since(since.unwrap_or(now)));
            run.process.recall();
            self.touched.insert(*id);
        }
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
        if !run.process.is_lent() && (run.process.has_code() || run.spare_bytes > 0) {
            self.spare_bytes -= run.spare_bytes;
            run.spare_bytes =
                run.assignment.memory_max_bytes().saturating_sub(run.memory_bytes()) / 2;
            self.spare_bytes += run.spare_bytes;
        }
        let may_run = run.may_execute() && !run.process.is_lent();
        let is_runnable = may_run && run.process.status() == Status::Runnable;
        if is_runnable && run.rests_until.is_none() && !run.is_queued {
            run.is_queued = true;
            self.turns.push(id, &mut run.virtual_time, INPUT_LEAD);
        }
        let due = match run.ending {
            Some(Termination { until, .. }) => Some(until),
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
        let has_work = !self.touched.is_empty();
        if has_work { Some(Instant::ORIGIN) } else { self.timers.first().map(|(due, _)| *due) }
    }

    /// Queues the runs whose time has come.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        while let Some(&(_, id)) = self.timers.first().filter(|(due, _)| *due <= now) {
            self.timers.pop_first();
            let run = self.runs.get_mut(&id).expect("a timer ends with its run");
            run.due = None;
            if !core::mem::replace(&mut run.is_queued, true) {
                self.turns.push(id, &mut run.virtual_time, TIMER_LEAD);
            }
        }
    }

    pub(super) fn has_turns(&self) -> bool {
        !self.turns.is_empty()
    }

    /// The run whose turn it is.
    pub(super) fn next_turn(&mut self) -> Option<(RunId, &mut RunningReplica)> {
        let id = core::iter::from_fn(|| self.turns.pop()).find(|id| self.runs.contains_key(id))?;
        let run = self.runs.get_mut(&id)?;
        self.touched.insert(id);
        run.is_queued = false;
        run.rests_until = None;
        if let Some(due) = run.due.take() {
            self.timers.remove(&(due, id));
        }
        Some((id, run))
    }
}
