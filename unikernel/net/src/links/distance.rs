//! Measures how far away the peers are, so that timeouts and windows can follow the network.
//!
//! The round trips of data say little about that: acknowledgements are delayed, and those of repeated frames
//! are ambiguous. So a link whose frames take long sends a *ping*. That is a short probe (see `path`) whose
//! length identifies it, so nodes of release 0.3.0 answer it, too. A healthy LAN sees no pings.
//!
//! On a busy host all links are slow, and a ping on each of them would make the host busier. So only a link
//! that carries many frames is measured every two seconds. The quiet links of a node take turns.

use alloc::vec;

use base::{Duration, Instant, limits};
use bytes::Bytes;

use super::Links;

const NEAR: Duration = Duration::from_millis(limits::ROUND_TRIP_NEAR_MS);
const FARTHEST: Duration = Duration::from_millis(limits::ROUND_TRIP_MAX_MS);
/// The least time between two measurements.
const PING_EVERY: Duration = Duration::from_millis(2 * limits::ROUND_TRIP_MAX_MS);
/// A link is quiet until it has sent this many frames since its last ping.
const QUIET_FRAMES_MAX: u8 = 128;
/// The least time between two measurements of a quiet link, which leaves turns to the others.
const QUIET_PING_EVERY: Duration = Duration::from_millis(6 * limits::ROUND_TRIP_MAX_MS);
/// So many quiet links may be measured at once. After that, one may be measured every [`PING_EVERY`].
const QUIET_PINGS_AT_ONCE: u64 = 4;
/// A peer that has not been measured for this long no longer counts: it is gone, or of no interest.
const COUNTS_FOR: Duration = Duration::from_secs(15);
/// The lengths of pings in bytes. Shorter content is an answer.
const LENGTHS: core::ops::Range<u16> = 3..35;

/// Limits the pings of all quiet links of a node.
#[derive(Debug, Default)]
pub(super) struct QuietPings {
    /// When the whole burst is allowed again.
    refilled: Instant,
}

impl QuietPings {
    fn take(&mut self, now: Instant) -> bool {
        let refilled = self.refilled.max(now) + PING_EVERY;
        let is_allowed = refilled <= now + PING_EVERY.times(QUIET_PINGS_AT_ONCE);
        if is_allowed {
            self.refilled = refilled;
        }
        is_allowed
    }
}

/// The distance to one peer.
#[derive(Debug, Default)]
pub(super) struct Distance {
    /// The shorter of the last two round trips, because one may have met a pause. Zero on a LAN.
    round_trip: Duration,
    last: Duration,
    measured: Instant,
    /// The length of the last ping, and when it was sent unless it is answered.
    length: u16,
    sent: Option<Instant>,
    is_due: bool,
    pinged: Option<Instant>,
    frames_since_ping: u8,
}

impl Distance {
    pub(super) fn round_trip(&self) -> Duration {
        self.round_trip
    }

    /// A frame has taken longer than it would on a LAN.
    pub(super) fn doubt(&mut self, quiet_pings: &mut QuietPings, now: Instant) {
        let is_quiet = self.frames_since_ping < QUIET_FRAMES_MAX;
        let rest = if is_quiet { QUIET_PING_EVERY } else { PING_EVERY };
        if !self.is_due && self.pinged.is_none_or(|at| now >= at + rest) {
            self.is_due = !is_quiet || quiet_pings.take(now);
        }
    }

    /// A frame is sent. A distant peer is measured for as long as the link is in use.
    #[inline]
    pub(super) fn note_traffic(&mut self, quiet_pings: &mut QuietPings, now: Instant) {
        self.frames_since_ping = self.frames_since_ping.saturating_add(1);
        if self.round_trip > Duration::ZERO {
            self.doubt(quiet_pings, now);
        }
    }

    pub(super) fn has_frame(&self) -> bool {
        self.is_due
    }

    /// The content of a ping, if one is due.
    pub(super) fn next_content(&mut self, now: Instant) -> Option<Bytes> {
        core::mem::take(&mut self.is_due).then(|| {
            self.length =
                Some(self.length + 1).filter(|it| LENGTHS.contains(it)).unwrap_or(LENGTHS.start);
            self.sent = Some(now);
            self.frames_since_ping = 0;
            self.pinged = Some(now);
            vec![0; self.length.into()].into()
        })
    }

    /// Handles the content of a probe. Returns whether it is the answer to the last ping.
    pub(super) fn handle(&mut self, content: &[u8], now: Instant) -> bool {
        let Some(sent) = self.sent.take_if(|_| content == self.length.to_le_bytes()) else {
            return false;
        };
        let sample =
            Some(now.since(sent).min(FARTHEST)).filter(|it| *it >= NEAR).unwrap_or_default();
        self.round_trip = sample.min(core::mem::replace(&mut self.last, sample));
        self.measured = now;
        // A round trip that has become much longer is confirmed at once.
        self.is_due = sample.times(2) > self.round_trip.times(3);
        true
    }
}

/// The distance to the farthest peer.
#[derive(Debug, Default)]
pub(super) struct Farthest {
    pub(super) round_trip: Duration,
    /// When that may have changed.
    pub(super) review_at: Option<Instant>,
}

impl Links {
    /// The round trip to the farthest peer that is in use, if it has changed. It is zero on a LAN, and at
    /// most [`limits::ROUND_TRIP_MAX_MS`].
    #[inline]
    pub fn poll_round_trip(&mut self, now: Instant) -> Option<Duration> {
        self.farthest.review_at.take_if(|at| *at <= now)?;
        self.review_distances(now)
    }

    #[cold]
    fn review_distances(&mut self, now: Instant) -> Option<Duration> {
        let peers = self.peers.values().map(|peer| &peer.distance);
        let known = peers.map(|it| (it.round_trip, it.measured + COUNTS_FOR));
        let farthest =
            known.filter(|(round_trip, until)| *round_trip > Duration::ZERO && now < *until).max();
        self.farthest.review_at = farthest.map(|(_, until)| until);
        let round_trip = farthest.map_or(Duration::ZERO, |(round_trip, _)| round_trip);
        self.allow_handshakes(round_trip);
        (core::mem::replace(&mut self.farthest.round_trip, round_trip) != round_trip)
            .then_some(round_trip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The round trip in milliseconds after pings that take this long, and whether another one is due.
    fn after(samples_ms: &[u64]) -> (u64, bool) {
        let mut distance = Distance::default();
        let mut now = Instant::ORIGIN;
        for sample_ms in samples_ms {
            now += QUIET_PING_EVERY;
            distance.doubt(&mut QuietPings::default(), now);
            let length = distance.next_content(now).unwrap().len() as u16;
            now += Duration::from_millis(*sample_ms);
            assert!(!distance.handle(&(length + 1).to_le_bytes(), now), "it answers another probe");
            assert!(distance.handle(&length.to_le_bytes(), now));
            assert!(!distance.handle(&length.to_le_bytes(), now), "a duplicate");
        }
        (distance.round_trip().as_millis(), distance.has_frame())
    }

    #[test]
    fn a_distance_counts_once_it_is_confirmed() {
        assert_eq!(after(&[19, 19]), (0, false));
        assert_eq!(after(&[400]), (0, true));
        assert_eq!(after(&[400, 1]), (0, false), "that was a pause");
        assert_eq!(after(&[410, 400]), (400, false));
        assert_eq!(after(&[40, 40, 400]), (40, true));
        assert_eq!(after(&[400, 400, 1]), (0, false));
    }

    #[test]
    fn a_peer_cannot_claim_any_distance() {
        assert_eq!(after(&[60_000; 100]), (limits::ROUND_TRIP_MAX_MS, false));
    }

    #[test]
    fn doubts_cause_few_pings() {
        for (frame_every_ms, expected) in [(1, 5), (100, 2)] {
            let mut distance = Distance::default();
            let mut quiet_pings = QuietPings::default();
            let times = (0..10_000).step_by(frame_every_ms).map(Instant::from_millis);
            let pings = times.filter(|now| {
                distance.note_traffic(&mut quiet_pings, *now);
                distance.doubt(&mut quiet_pings, *now);
                distance.next_content(*now).is_some()
            });
            assert_eq!(pings.count(), expected);
        }
    }
}
