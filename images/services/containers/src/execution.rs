//! Executes a process for one turn: in a slice of the first processor, or as the job of a worker.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicBool, Ordering};

use base::limits::SLICE_MAX_US;
use base::{Duration, Instant};
use service::{Job, Slice};
use wasi::{Process, Status};

use super::ids::RunId;

const SLICE_MAX: Duration = Duration::from_micros(SLICE_MAX_US);
/// A job has several slices, so that it rarely wakes the first processor. No program waits for that, because
/// the first processor goes on with slices of its own.
const JOB_SLICES_MAX: u32 = 10;
pub(super) const JOB_MAX: Duration = Duration::from_micros(JOB_SLICES_MAX as u64 * SLICE_MAX_US);
/// A recall ends a slice of a job only after this time. Under load, a server would otherwise spend more time
/// between the processors than on them.
const RECALL_AFTER: Duration = Duration::from_micros(SLICE_MAX_US / 4);

/// Compiled code uses about so much fuel while the interpreter uses 1.
const COMPILED_SPEED: u64 = 8;

/// When a process has to stop executing, other than for lack of time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The clock is read after so much fuel, or after as long if that is compiled.
    pub(super) step_fuel: u64,
    /// The most steps in a slice.
    pub(super) steps_max: u64,
    /// How much of the process's output is in the replica's log.
    pub(super) logged: u64,
    /// What the process may occupy.
    pub(super) usage_max_bytes: u64,
}

/// What a turn has taken.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Expense {
    pub(super) time: Duration,
    pub(super) slices: u32,
    pub(super) fuel: u64,
    /// The part of the fuel that compiled code has used.
    pub(super) compiled_fuel: u64,
}

impl Expense {
    /// The fuel that the interpreter would have used in the time.
    pub(super) fn effort(self) -> u64 {
        self.fuel - self.compiled_fuel + self.compiled_fuel / COMPILED_SPEED
    }
}

impl Bounds {
    /// Executes the process for one slice, and adds that to `expense`. Returns whether it could go on.
    pub(super) fn execute(
        self,
        process: &mut Process,
        slice: Slice<'_>,
        expense: &mut Expense,
        now: Instant,
    ) -> bool {
        let (mut steps, mut can_go_on, fuel_before) = (0, true, process.fuel_used());
        let (mut scale, compiled_before) = (1, process.compiled_fuel());
        let time = slice.fill(&mut || {
            steps += 1;
            let (fuel, compiled) = (scale * self.step_fuel, process.compiled_fuel());
            // A fast machine writes megabytes in a slice: too much for the limit, and for a migration.
            can_go_on = process.run(fuel, now) == Status::Runnable
                && !process.log().has_many_causes_since(self.logged)
                && (steps % Slice::SIMULATED_STEPS > 0 && scale == 1
                    || process.usage().total_bytes() <= self.usage_max_bytes);
            let interpreted = fuel.saturating_sub(process.compiled_fuel() - compiled);
            scale = if interpreted < fuel / COMPILED_SPEED { COMPILED_SPEED } else { 1 };
            can_go_on && steps < self.steps_max
        });
        expense.time = expense.time + time;
        expense.slices += 1;
        expense.fuel += process.fuel_used() - fuel_before;
        expense.compiled_fuel += process.compiled_fuel() - compiled_before;
        can_go_on
    }
}

/// A process that is lent to a worker.
#[derive(Debug)]
pub(super) struct Execution {
    pub(super) run: RunId,
    pub(super) process: Process,
    pub(super) bounds: Bounds,
    /// Set when the service needs the process.
    pub(super) recall: Arc<AtomicBool>,
    pub(super) lent_at: Instant,
    pub(super) expense: Expense,
}

impl Job for Execution {
    /// The process gets a further slice as long as the service would have nothing to do in between.
    fn run(&mut self, elapsed: &dyn Fn() -> Duration) {
        let Execution { process, bounds, expense, lent_at, .. } = self;
        let has_input = &|| self.recall.load(Ordering::Relaxed);
        loop {
            let now = *lent_at + expense.time;
            let elapsed = &|| (*lent_at + elapsed()).since(now);
            let slice =
                Slice { elapsed, has_input, min: RECALL_AFTER, max: SLICE_MAX, free_workers: 0 };
            let can_go_on = bounds.execute(process, slice, expense, now);
            let has_output = process.may_have_output() || process.log().end() > bounds.logged;
            if !can_go_on || has_output || has_input() || expense.slices >= JOB_SLICES_MAX {
                return;
            }
        }
    }
}
