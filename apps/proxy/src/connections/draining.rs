//! Ends the HTTP connections of a node that is being drained, without failing a request.
//!
//! A client that is busy learns it from a response or a `GOAWAY` frame, which cannot cross a request. Only
//! one that stays silent is disconnected. New clients are still served, and relayed connections go on.

use base::{Duration, Instant};

use super::{Connection, Connections, Phase};
use crate::schedule::{Schedule, Task};

/// How long a connection may be silent before it is closed.
pub(crate) const SILENCE_MS: u64 = 2_000;

impl Connections {
    pub(crate) fn set_draining(&mut self, is_draining: bool, schedule: &mut Schedule) {
        self.is_draining = is_draining;
        for (index, _) in self.table.iter().filter(|_| is_draining) {
            schedule.wake(Task::Connection(index));
        }
    }
}

impl Connection {
    /// Brings its end forward, after a step in which it had nothing to do. Returns whether it has now.
    pub(super) fn hasten(&mut self, now: Instant) -> bool {
        let is_client = self.is_client();
        let is_idle = match &mut self.phase {
            // The deadline would also cut off a response that is still being read.
            Phase::Idle => !self.socket.has_backlog(),
            Phase::Multiplexed(multiplexed) => {
                // A client that is sent away before its first request would come back at once.
                if is_client && multiplexed.was_used() && multiplexed.codec.announce_go_away() {
                    return true;
                }
                multiplexed.is_unused() && multiplexed.codec.output().is_empty()
            }
            _ => false,
        };
        if is_idle {
            let silence = Duration::from_millis(if is_client { SILENCE_MS } else { 0 });
            self.deadline = self.deadline.min(now + silence);
        }
        is_idle && !is_client
    }
}
