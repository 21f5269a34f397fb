//! Bounds the frames on their way to one node, over all connections.
//!
//! A burst that exceeds the node's receive ring is dropped by some switches, which costs a retransmission
//! timeout of one second. Other switches queue it in front of Raft's heartbeats. TCP's windows cannot prevent
//! this: they are per connection, and do not count handshakes, acknowledgements and resets. So the gateway
//! puts pings between its frames. A reply shows that all frames before that ping have left the ring.

use std::time::Duration;

/// Connections wait while this many frames to their node are unconfirmed. A node has 160 receive buffers,
/// and needs some for other nodes.
pub const WINDOW_FRAMES: u64 = 112;
/// A ping follows this many frames.
const PING_EVERY_FRAMES: u64 = 48;

/// Counts frames. The sequence number of a ping is the low 16 bits of the count.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    sent: u64,
    pinged: u64,
    confirmed: u64,
}

impl Pacer {
    pub(crate) fn has_room(&self) -> bool {
        self.sent - self.confirmed < WINDOW_FRAMES
    }

    pub(crate) fn note_frame(&mut self) {
        self.sent += 1;
    }

    pub(crate) fn is_ping_due(&self) -> bool {
        self.sent - self.pinged >= PING_EVERY_FRAMES
    }

    /// The sequence number for a ping that is sent now.
    pub(crate) fn ping(&mut self) -> u16 {
        self.pinged = self.sent;
        self.sent as u16
    }

    pub(crate) fn handle_reply(&mut self, sequence: u16) {
        let later_frames = (self.sent as u16).wrapping_sub(sequence);
        self.confirmed = self.confirmed.max(self.sent.saturating_sub(later_frames.into()));
    }
}

/// The schedule of probes for a node that does not answer. The interval is a fraction of the time waited so
/// far, so a long pause costs little.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    since: Duration,
    divisor: u32,
    pub(crate) due: Duration,
}

impl Backoff {
    const INTERVAL_MIN: Duration = Duration::from_millis(10);
    const INTERVAL_MAX: Duration = Duration::from_millis(500);

    /// Frequent, so that the end of a boot is noticed at once.
    pub(crate) fn for_boot(now: Duration) -> Backoff {
        Backoff { since: now, divisor: 32, due: now + Backoff::INTERVAL_MIN }
    }

    /// Soon rare, because the probes pile up in the ring of a node that is only slow.
    pub(crate) fn for_room(now: Duration) -> Backoff {
        Backoff { divisor: 1, ..Backoff::for_boot(now) }
    }

    /// Whether to probe now.
    pub(crate) fn fire(&mut self, now: Duration) -> bool {
        let is_due = self.due <= now;
        if is_due {
            let interval = (now - self.since) / self.divisor;
            self.due = now + interval.clamp(Backoff::INTERVAL_MIN, Backoff::INTERVAL_MAX);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_replies_open_the_window_also_when_numbers_wrap() {
        let mut pacer = Pacer::default();
        for _ in 0..2_000 {
            let old = pacer.ping();
            for _ in 0..WINDOW_FRAMES {
                assert!(pacer.has_room());
                pacer.note_frame();
            }
            let new = pacer.ping();
            pacer.handle_reply(old);
            pacer.handle_reply(new.wrapping_add(1));
            assert!(!pacer.has_room());
            pacer.handle_reply(new);
        }
    }
}
