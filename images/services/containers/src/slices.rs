//! Fills the slices that the node can spare: programs and the translation of images take turns.

use base::limits::CONTAINER_SLICE_FUEL;
use base::{Duration, Instant};
use service::{Effect, Slice};
use wasi::Status;

use super::Containers;

/// The clock is read after so much fuel.
const STEP_FUEL: u64 = CONTAINER_SLICE_FUEL / Slice::SIMULATED_STEPS;
/// The clock is read after so much of an image was translated.
pub(super) const STEP_BYTES: usize = 2 * 1_024;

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
        self.is_preparing =
            !(self.is_preparing && self.runs.has_turns()) && self.has_preparations();
        if !self.is_preparing {
            return self.execute(slice, now);
        }
        slice.fill(&mut || {
            self.uploads.work(&mut self.blobs.store, self.scheduler.state(), &mut self.outbox, now);
            self.start_next(now);
            self.has_preparations()
        });
    }

    /// Lets the next program execute, if this node still owns it.
    fn execute(&mut self, slice: Slice<'_>, now: Instant) {
        let Some(run) = self.runs.next_turn() else { return };
        let epoch = run.assignment.epoch;
        if !run.may_execute() || !self.scheduler.may_run(epoch, now) {
            return;
        }
        let is_throttled = run.rest > Duration::ZERO;
        let mut steps = 0;
        let fuel = STEP_FUEL;
        #[cfg(feature = "slicing")]
        let fuel = self.slicer.fuel(fuel, epoch, self.scheduler.has_lease(now));
        let fuel_before = run.process.fuel_used();
        let used = slice.fill(&mut || {
            steps += 1;
            // A fast machine writes megabytes in a slice: too much for the limit, and for a migration.
            run.process.run(fuel, now) == Status::Runnable
                && !run.process.log().has_many_causes_since(run.logged)
                && (steps % Slice::SIMULATED_STEPS > 0 || !is_throttled && !run.is_over_memory())
        });
        run.charge(used, run.process.fuel_used() - fuel_before);
        run.rests_until = is_throttled.then(|| now + run.rest);
        self.tunnels.program_ends.handle_slice(epoch);
    }
}
