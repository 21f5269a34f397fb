//! The offset between the clocks of two nodes, measured with four timestamps as in NTP (RFC 5905).
//!
//! No message arrives before it is sent. So each message from the peer gives a lower bound on how far its
//! clock is ahead, and each message to it gives an upper bound. The best bound of each direction is kept, and
//! is relaxed over time by the possible drift. This needs no prompt replies, and holds however asymmetric the
//! delays are.

use base::limits::TRACE_CLOCK_DRIFT_PPM;
use base::{Duration, Instant};

/// When a message was sent and received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Trip {
    /// By the sender's clock.
    pub sent: Instant,
    /// By the receiver's clock.
    pub received: Instant,
}

impl Trip {
    /// The most by which the receiver's clock can be ahead, in nanoseconds, this long after the trip.
    fn lead_max(self, age: Duration) -> i128 {
        let drift = age.as_nanos().div_ceil(1_000_000 / TRACE_CLOCK_DRIFT_PPM);
        i128::from(self.received.as_nanos()) - i128::from(self.sent.as_nanos()) + i128::from(drift)
    }
}

/// The three timestamps that a message carries. The fourth is its arrival.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timestamps {
    /// When it was sent, or any earlier time.
    pub sent: Instant,
    /// The fastest recent message in the opposite direction.
    pub echo: Option<Trip>,
}

/// How far a peer's clock is ahead of this node's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Offset {
    /// The estimate in nanoseconds; negative if the peer's clock is behind.
    pub nanos: i64,
    /// The true offset differs from the estimate by at most this.
    pub error: Duration,
}

/// What one node knows about the clock of one peer.
///
/// When a clock jumps, for example because its machine was paused, the offset is wrong until the bounds
/// contradict each other. That takes one round trip for a jump that is longer than a round trip.
#[derive(Clone, Copy, Default, Debug)]
pub struct PeerClock {
    inbound: Option<Trip>,
    outbound: Option<Trip>,
}

impl PeerClock {
    /// The timestamps for a message to the peer. Messages may be lost, repeated or reordered.
    pub fn timestamps(&self, now: Instant) -> Timestamps {
        Timestamps { sent: now, echo: self.inbound }
    }

    /// Handles the timestamps of a message from the peer. `now` must not be earlier than its arrival.
    pub fn handle_timestamps(&mut self, timestamps: Timestamps, now: Instant) {
        let latest = PeerClock {
            inbound: Some(Trip { sent: timestamps.sent, received: now }),
            // A time in the future belongs to an earlier boot of this node.
            outbound: timestamps.echo.filter(|trip| trip.sent <= now),
        };
        let inbound = self.inbound.into_iter().chain(latest.inbound);
        let outbound = self.outbound.into_iter().chain(latest.outbound);
        self.inbound = inbound.max_by_key(|trip| lower_bound(*trip, now));
        self.outbound = outbound.min_by_key(|trip| upper_bound(*trip, now));
        if self.bounds(now).is_some_and(|(low, high)| low > high) {
            // A clock has jumped. The echo may be older than the jump, too.
            *self = PeerClock { outbound: None, ..latest };
        }
    }

    /// The current offset; `None` until a message has travelled in each direction.
    pub fn offset(&self, now: Instant) -> Option<Offset> {
        let (low, high) = self.bounds(now)?;
        let error = u64::try_from(high - low).ok()?.div_ceil(2);
        let nanos = low.midpoint(high).try_into().ok()?;
        Some(Offset { nanos, error: Duration::from_nanos(error) })
    }

    fn bounds(&self, now: Instant) -> Option<(i128, i128)> {
        Some((lower_bound(self.inbound?, now), upper_bound(self.outbound?, now)))
    }
}

fn lower_bound(inbound: Trip, now: Instant) -> i128 {
    -inbound.lead_max(now.since(inbound.received))
}

fn upper_bound(outbound: Trip, now: Instant) -> i128 {
    outbound.lead_max(now.since(outbound.sent))
}
