//! Longer timeouts under overload.
//!
//! On a busy host, timers fire late and messages wait for a processor. An election would make the host busier
//! still, and its winner would be no faster. So each member remembers the longest recent delay, and adds a
//! multiple of it to the timeouts that end a leader's term. Three kinds of delay count: the member's own, a
//! silence of its leader, and a silence of a leader's majority. A silence only counts once it has ended,
//! because a timeout that grew with the current one would never expire.
//!
//! A report that the leader's machine is gone is not subject to this (`suspicion`).

use base::{Duration, Instant};

use crate::node::RaftNode;

impl RaftNode {
    /// This member has been unable to react for so long: its timer was late, or other work took that time.
    /// Call this before the timeout that was delayed.
    pub fn note_delay(&mut self, delay: Duration, now: Instant) {
        if self.config.backs_off {
            self.backoff.note_delay(delay, now);
        }
    }

    /// How much longer than configured the election timeout is now, because of recent delays.
    pub fn backoff(&self) -> Duration {
        self.backoff.extra()
    }
}
