//! Fills the slices that the node can spare: programs and the translation of images take turns.
//! A translation, or a program that has much to do, spends its turn on a worker if one is free.

use alloc::boxed::Box;
use core::any::Any;

use base::limits::CONTAINER_SLICE_FUEL;
use base::{Duration, Instant};
use service::{Effect, FinishedJob, Slice};
use wasi::Status;

use super::Containers;
use super::custody::Deferred;
use super::execution::{Bounds, Execution, Expense};
use super::runs::RunningReplica;
use super::translation::{Purpose, Translation};

/// The clock is read after so much fuel.
const STEP_FUEL: u64 = CONTAINER_SLICE_FUEL / Slice::SIMULATED_STEPS;
/// A turn with less fuel is not worth waking a worker, and then the first processor. Unlike a time, this
/// holds with and without emulation.
const SHORT_TURN_FUEL: u64 = 8 * STEP_FUEL;

impl Containers {
    /// Asks for a slice if the service needs one.
    pub(super) fn ask_for_slice(&mut self) -> Option<Effect> {
        let asks = !self.awaits_slice && (self.runs.has_turns() || self.has_preparations());
        self.awaits_slice |= asks;
        asks.then_some(Effect::Slice)
    }

    fn has_preparations(&self) -> bool {
        self.uploads.has_work() || self.can_start()
    }

    pub(super) fn handle_slice(&mut self, slice: Slice<'_>, now: Instant) {
        self.awaits_slice = false;
        self.compiler.keep_within(self.programs.spare_bytes(), &mut self.runs, now);
        self.is_preparing =
            !(self.is_preparing && self.runs.has_turns()) && self.has_preparations();
        if !self.is_preparing {
            return self.execute(slice, now);
        }
        let took = slice.fill(&mut || {
            if slice.free_workers > 0
                && let Some(job) = self.uploads.lend().or_else(|| self.programs.lend())
            {
                self.outbox.effects.push_back(Effect::Workers(job));
                return false;
            }
            self.uploads.work(&mut self.blobs.store, self.scheduler.state(), &mut self.outbox, now);
            self.start_next(now);
            self.has_preparations()
        });
        self.busy[0] = self.busy[0] + took;
    }

    /// Lets the next program execute if this node still owns it: here, or on a worker.
    fn execute(&mut self, slice: Slice<'_>, now: Instant) {
        let Some((id, run)) = self.runs.next_turn() else { return };
        let epoch = run.assignment.epoch;
        if !run.may_execute() || !self.scheduler.may_run(epoch, now) {
            return;
        }
        self.compiler.equip(run, now);
        let step_fuel = STEP_FUEL;
        #[cfg(feature = "slicing")]
        let step_fuel = self.slicer.fuel(step_fuel, epoch, self.scheduler.has_lease(now));
        let usage_max_bytes = run.usage_max_bytes().saturating_sub(run.spare_bytes);
        let mut bounds =
            Bounds { step_fuel, steps_max: u64::MAX, logged: run.logged, usage_max_bytes };
        let is_copied = run.is_leaving || self.snapshots.is_of(id);
        #[cfg(feature = "slicing")]
        let is_copied = is_copied && !self.slicer.lends_during_copies();
        // Copies need the process at any time. And input that waits for it must not find it gone again.
        let may_lend = slice.free_workers > 0 && !is_copied && !self.tunnels.has_work();
        if may_lend
            && run.has_long_turns
            && let Some((process, recall)) = run.process.lend()
        {
            let expense = Expense::default();
            let job = Execution { run: id, process, bounds, recall, lent_at: now, expense };
            return self.outbox.effects.push_back(Effect::Workers(Box::new(job)));
        }
        let is_throttled = run.rest > Duration::ZERO;
        if is_throttled {
            bounds.steps_max = Slice::SIMULATED_STEPS;
        } else if may_lend {
            bounds.steps_max = SHORT_TURN_FUEL / STEP_FUEL;
        }
        let mut expense = Expense::default();
        bounds.execute(&mut run.process, slice, &mut expense, now);
        self.busy[0] = self.busy[0] + expense.time;
        end_turn(run, expense, now);
        run.rests_until = is_throttled.then(|| now + run.rest);
        self.tunnels.program_ends.handle_slice(epoch);
    }

    pub(super) fn handle_job(&mut self, finished: FinishedJob, now: Instant) {
        self.busy[finished.processor] = self.busy[finished.processor] + finished.took;
        let job: Box<dyn Any> = finished.job;
        match job.downcast::<Execution>().map_err(|job| job.downcast::<Translation>()) {
            Ok(execution) => self.take_back(*execution, now),
            Err(Ok(translation)) => match translation.purpose {
                Purpose::Upload => self.uploads.take_back(translation),
                Purpose::Load { is_large } => self.programs.take_back(is_large, translation),
            },
            Err(Err(_)) => unreachable!("the service has no other jobs"),
        }
    }

    /// Takes a process back from its worker, and gives it the inputs that have waited.
    fn take_back(&mut self, execution: Execution, now: Instant) {
        let Execution { run: id, process, expense, .. } = execution;
        let mut discarded = self.runs.take_discarded(id);
        let Some(run) = discarded.as_mut().or_else(|| self.runs.touch(id)) else { return };
        let deferred = run.process.take_back(process);
        end_turn(run, expense, now);
        self.logs.take_output(run, &self.tunnels.program_ends);
        if let Some((level, text)) = run.stop_notice.take() {
            self.logs.report(&run.assignment, level, &text, &mut self.outbox);
        }
        let epoch = run.assignment.epoch;
        self.is_state_changed |= discarded.is_some();
        #[cfg(feature = "slicing")]
        if self.slicer.forgets_tunnels() {
            return;
        }
        self.compiler.keep_within(self.programs.spare_bytes(), &mut self.runs, now);
        self.tunnels.handle_return(epoch);
        self.migrations.handle_return(epoch);
        for input in deferred {
            match input {
                Deferred::Access(access, outcome) => self.answer_access(access, outcome, now),
                Deferred::Opening(stream, outcome) => self.finish_opening(id, stream, outcome),
                Deferred::Snapshot(id, request) => {
                    let result = self.take_snapshot(id, *request, now);
                    self.conclude(id, result);
                }
                Deferred::Calendar => {
                    let unix_nanos = self.origin_unix_nanos.saturating_add(now.as_nanos());
                    self.runs.set_calendar(id, unix_nanos, now);
                }
            }
        }
    }
}

fn end_turn(run: &mut RunningReplica, expense: Expense, now: Instant) {
    run.charge(expense, now);
    run.has_long_turns =
        expense.effort() >= SHORT_TURN_FUEL || run.process.status() == Status::Runnable;
}
