//! Decides when a request has waited in vain.
//!
//! A request that is slow because the cluster is busy should not fail: its client would only send it again.
//! So a deadline moves for as long as requests of the same kind succeed at this node. Without a majority none
//! does, and all fail within [`limits::KV_ANSWER_WITHIN_MS`] and a few round trips.

use base::{Duration, Instant, LogIndex, limits};

/// How long a write that has started may be overtaken by others. It is stuck then, and holds back later ones.
pub const OVERTAKEN_MAX: Duration = Duration::from_secs(60);

/// The slowest link or disk that a large write waits for. Its real progress is not known.
const SLOWEST_BYTES_PER_MS: usize = 64;
/// Smaller writes cross such a link or disk within the usual timeout.
const LARGE_BYTES: usize = 64 * 1024;

/// Requests that depend on the same things, so that the success of one is hope for the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Work {
    /// Commands that go through the log.
    Write,
    /// Reads that need a read index.
    Read,
    /// Changes that another protocol decides, such as entries of the ledger.
    Other,
}

impl Work {
    const COUNT: usize = Work::Other as usize + 1;
}

/// What the deadlines of a node's requests follow.
#[derive(Clone, Debug, Default)]
pub struct Patience {
    round_trip: Duration,
    /// Requests that began before the round trip was known to be so long wait until then.
    grace_ends: Instant,
    /// When each kind of work last made progress.
    progressed: [Option<Instant>; Work::COUNT],
    /// When each kind of work last failed, unless it has made progress since.
    failed: [Option<Instant>; Work::COUNT],
    /// While large writes are under way: the commit index, and since when they have been waiting at it.
    transfer: Option<(LogIndex, Instant)>,
}

impl Patience {
    /// Sets the round trip to the farthest member, which is zero on a LAN.
    pub fn set_round_trip(&mut self, round_trip: Duration, now: Instant) {
        if round_trip > self.round_trip.times(2) {
            self.grace_ends = now + round_trip.times(limits::ANSWER_ROUND_TRIPS);
        }
        self.round_trip = round_trip;
    }

    /// The round trip to the farthest member, which is zero on a LAN.
    pub fn round_trip(&self) -> Duration {
        self.round_trip
    }

    /// How long a request waits without progress.
    #[inline]
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(limits::KV_ANSWER_WITHIN_MS)
            + self.round_trip.times(limits::ANSWER_ROUND_TRIPS)
    }

    /// Records that a request of this kind has succeeded.
    #[inline]
    pub fn note_progress(&mut self, work: Work, now: Instant) {
        self.progressed[work as usize] = Some(now);
        self.failed[work as usize] = None;
    }

    /// Records that a request of this kind has succeeded after it was abandoned. Those behind it go on
    /// waiting, but its failure still counts.
    pub fn note_late_progress(&mut self, work: Work, now: Instant) {
        self.progressed[work as usize] = Some(now);
    }

    /// The node is working through committed entries, which its writes and reads have to wait for.
    pub fn note_backlog(&mut self, now: Instant) {
        self.note_progress(Work::Write, now);
        self.note_progress(Work::Read, now);
    }

    /// Writes of so many `bytes` are on their way into the log behind `commit`. Large ones count as progress
    /// for as long as a slow link or disk would need. Call this regularly, and only while there is a leader.
    pub fn note_transfer(&mut self, bytes: usize, commit: LogIndex, now: Instant) {
        if bytes < LARGE_BYTES {
            self.transfer = None;
            return;
        }
        let since = self.transfer.filter(|(index, _)| *index == commit).map_or(now, |(_, at)| at);
        self.transfer = Some((commit, since));
        // The next commit needs only one write, so the largest request bounds the wait.
        let needed_ms = bytes.min(limits::ETCD_REQUEST_MAX_BYTES) / SLOWEST_BYTES_PER_MS;
        if now < since + Duration::from_millis(needed_ms as u64) {
            self.note_late_progress(Work::Write, now);
        }
    }

    /// The deadline of a request has passed. Returns its next one, or `None` if it must fail.
    pub fn extend(&mut self, work: Work, now: Instant) -> Option<Instant> {
        let by_progress = self.progressed[work as usize].map(|at| at + self.timeout());
        let next = by_progress.max(Some(self.grace_ends)).filter(|at| *at > now);
        if next.is_none() {
            self.failed[work as usize] = Some(now);
        }
        next
    }

    /// When a request of this kind has last failed for lack of progress, unless one has succeeded since.
    pub fn failed(&self, work: Work) -> Option<Instant> {
        self.failed[work as usize]
    }

    /// Forgets all failures, because they have another explanation.
    pub fn forget_failures(&mut self) {
        self.failed = [None; Work::COUNT];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distance_that_is_found_late_moves_deadlines_once() {
        let mut patience = Patience::default();
        let at = Instant::from_millis;
        patience.set_round_trip(Duration::from_millis(400), at(2_000));
        patience.set_round_trip(Duration::from_millis(410), at(2_500));
        assert_eq!(patience.extend(Work::Read, at(2_650)), Some(at(5_200)));
        assert_eq!(patience.extend(Work::Read, at(5_200)), None);
    }

    #[test]
    fn large_writes_wait_by_their_size_and_anew_after_each_commit() {
        let mut patience = Patience::default();
        let at = Instant::from_millis;
        let mut deadline_after = |bytes, commit, ms| {
            patience.note_transfer(bytes, LogIndex(commit), at(ms));
            patience.extend(Work::Write, at(ms))
        };
        assert_eq!(deadline_after(LARGE_BYTES - 1, 1, 0), None);
        assert_eq!(deadline_after(640_000, 1, 1_000), Some(at(3_650)));
        assert_eq!(deadline_after(640_000, 1, 10_000), Some(at(12_650)));
        assert_eq!(deadline_after(640_000, 1, 13_000), None);
        assert_eq!(deadline_after(usize::MAX, 2, 14_000), Some(at(16_650)));
        assert_eq!(deadline_after(usize::MAX, 2, 40_000), None);
    }

    #[test]
    fn only_progress_of_the_same_kind_moves_a_deadline() {
        let mut patience = Patience::default();
        let at = Instant::from_millis;
        assert_eq!(patience.extend(Work::Write, at(1)), None);
        patience.note_progress(Work::Read, at(1_000));
        assert_eq!(patience.extend(Work::Write, at(3_000)), None);
        assert_eq!(patience.extend(Work::Read, at(3_000)), Some(at(3_650)));
        assert_eq!(patience.extend(Work::Read, at(3_650)), None);
        assert_eq!(patience.failed(Work::Write), Some(at(3_000)));
        patience.note_backlog(at(4_000));
        patience.set_round_trip(Duration::from_millis(400), at(0));
        assert_eq!(patience.extend(Work::Write, at(5_000)), Some(at(9_850)));
        assert_eq!(
            (patience.failed(Work::Write), patience.extend(Work::Other, at(5_000))),
            (None, None)
        );
    }
}
