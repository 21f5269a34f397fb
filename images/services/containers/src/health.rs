//! Tells the scheduler whether a program is healthy, from its check, its watchdog and its pool.

use alloc::format;

use base::Instant;
use log::Level;
use sched::Event;
use sched::state::{Phase, State};

use super::Containers;
use super::assignment::Assignment;
use super::ids::RunId;
use super::watchdog::STALL_AFTER;

/// A replica of an update counts as crashed after so many failed requests, if it has served none.
const TRIAL_FAILURES_MAX: u64 = 3;

/// Whether an update is waiting for this replica to become ready.
fn is_on_trial(state: &State, of: &Assignment) -> bool {
    let update = state.containers().get(&of.replica.container).and_then(|it| it.update);
    update.is_some_and(|it| it.revision == of.revision.number)
        && state.replica(&of.replica).is_some_and(|it| it.phase != Phase::Healthy)
}

impl Containers {
    /// Does what is due for the health of a program that may execute.
    pub(super) fn follow_health(&mut self, id: RunId, now: Instant) {
        let Some(run) = self.runs.get_mut(id).filter(|run| run.may_execute()) else { return };
        let epoch = run.assignment.epoch;
        if run.check.watchdog.advance(&run.process, now) == Some(true) {
            let text = format!(
                "does not answer: clients have waited for {STALL_AFTER} (see --restart-after)"
            );
            self.logs.report(&run.assignment, Level::Warn, &text, &mut self.outbox);
        }
        // A pool hides the crashes that would otherwise make a bad update fail.
        let failures = run.process.failures_without_success();
        let is_failing = failures > 0 && is_on_trial(self.scheduler.state(), &run.assignment);
        run.has_failed_trial = is_failing && failures >= TRIAL_FAILURES_MAX;

        let has_connections = || self.tunnels.program_ends.has_output_of(epoch);
        let verdict = run.check.advance(&run.assignment, &mut run.process, &has_connections, now);
        let is_suspect = is_failing || run.check.watchdog.is_stalled();
        let has_changed = core::mem::replace(&mut run.is_suspect, is_suspect) != is_suspect;
        let has_check = run.assignment.revision.template.check.is_some();
        if let Some(passes) =
            verdict.or((has_changed && (is_suspect || !has_check)).then_some(true))
        {
            let event = if passes && !is_suspect { Event::Healthy } else { Event::Unhealthy };
            self.scheduler.handle_event(epoch, event, now);
        }
        if verdict.is_some() {
            self.instances.follow_check(run, &mut self.outbox, now);
        }
    }
}
