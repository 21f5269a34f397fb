//! Admits costly writes at the rate at which the cluster commits them.
//!
//! Everything that is admitted queues in the links, the disks and the state machines, and small writes queue
//! behind it. By Little's law, that takes one period if as much is pending as is committed in a period. So
//! this is the limit. While the queues are short it grows with every commit, and the rest waits with its
//! clients, where small writes can pass.

use base::{Duration, Instant};

/// So much may be pending whatever the rate is, in bytes of [cost](crate::Draft::cost).
const PENDING_MIN: usize = 128 * 1024;
/// The period on a LAN.
const PERIOD: Duration = Duration::from_millis(50);
/// Over a distance, the period grows by so many round trips: more than the two of a forwarded write.
const PERIOD_ROUND_TRIPS: u64 = 3;

#[derive(Debug, Default)]
pub(crate) struct Throttle {
    /// Invariant: the cost of the pending writes that are costly.
    pending: usize,
    /// The cost that was committed in the current period.
    committed: usize,
    /// The cost that was committed in the period before the current one.
    committed_before: usize,
    period_ends: Instant,
}

impl Throttle {
    pub fn pending(&self) -> usize {
        self.pending
    }

    /// Whether another write may start. Its own cost does not count, so that the largest have the same
    /// chance.
    pub fn has_room(&self) -> bool {
        self.pending < PENDING_MIN + self.committed.max(self.committed_before)
    }

    pub fn start(&mut self, cost: usize, round_trip: Duration, now: Instant) {
        self.note_time(round_trip, now);
        self.pending += cost;
    }

    /// A write has ended in any way.
    pub fn end(&mut self, cost: usize) {
        self.pending -= cost;
    }

    pub fn note_committed(&mut self, cost: usize, round_trip: Duration, now: Instant) {
        self.note_time(round_trip, now);
        self.committed += cost;
    }

    fn note_time(&mut self, round_trip: Duration, now: Instant) {
        if now >= self.period_ends {
            let period = PERIOD + round_trip.times(PERIOD_ROUND_TRIPS);
            self.committed_before =
                if now < self.period_ends + period { self.committed } else { 0 };
            self.committed = 0;
            self.period_ends = now + period;
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::VecDeque;

    use super::*;

    const COST: usize = 20_000;

    /// A client has endless writes. They pass a bottleneck of so many bytes per millisecond, and then take
    /// two round trips. Returns the share of the bottleneck in use, in percent, and the longest latency in
    /// ms.
    fn run(bytes_per_ms: u64, round_trip_ms: u64) -> (u64, u64) {
        let mut throttle = Throttle::default();
        let round_trip = Duration::from_millis(round_trip_ms);
        let mut pending = VecDeque::new();
        let mut free_at = Instant::ORIGIN;
        let mut bytes = 0;
        let mut longest = Duration::ZERO;
        for now in (0..60_000).map(Instant::from_millis) {
            while let Some((started, _)) = pending.pop_front_if(|(_, done)| *done <= now) {
                throttle.end(COST);
                throttle.note_committed(COST, round_trip, now);
                bytes += COST as u64;
                longest = longest.max(now.since(started));
            }
            while throttle.has_room() {
                throttle.start(COST, round_trip, now);
                free_at =
                    free_at.max(now) + Duration::from_micros(1_000 * COST as u64 / bytes_per_ms);
                pending.push_back((now, free_at + round_trip.times(2)));
            }
        }
        (bytes / 600 / bytes_per_ms, longest.as_millis())
    }

    #[test]
    fn the_bottleneck_is_used_and_its_queue_stays_short() {
        for (bytes_per_ms, round_trip_ms, latency_max_ms) in
            [(200_000, 0, 70), (5_000, 0, 120), (5_000, 40, 250), (500, 400, 2_000)]
        {
            let (percent, latency_ms) = run(bytes_per_ms, round_trip_ms);
            assert!(percent >= 90 && latency_ms <= latency_max_ms, "{percent} %, {latency_ms} ms");
        }
    }
}
