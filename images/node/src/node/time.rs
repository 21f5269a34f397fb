//! Detects that the machine was paused, or that its clock jumped.

use base::{Duration, Instant, limits};

use super::Node;
use crate::journal::Level;

const JUMP_MIN: Duration = Duration::from_millis(limits::TIME_JUMP_MIN_MS);

impl Node {
    /// Records the time of a call. If it is much later than the node's next deadline, the state of the
    /// cluster may have changed without this node.
    pub(super) fn note_time(&mut self, now: Instant) {
        self.probe.get().begin_turn(now);
        let before = core::mem::replace(&mut self.called, now);
        if now.since(before) <= JUMP_MIN {
            return;
        }
        let Some(wanted) = self.poll_timeout(before) else { return };
        let late = now.since(wanted.max(before));
        if late > JUMP_MIN && self.replica.handle_time_jump(now) {
            let text = format_args!(
                "timer fired {} ms late: the VM was paused, or its clock jumped",
                late.as_millis()
            );
            self.journal.note(now, Level::Warn, "node", text);
        }
    }
}
