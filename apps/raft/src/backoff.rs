//! Longer timeouts under overload.
//!
//! On a busy host, timers fire late and messages wait for a processor. An election would make the host busier
//! still, and its winner would be no faster. So each member remembers the longest recent delay, and adds a
//! multiple of it to the timeouts that end a leader's term. Three kinds of delay count: the member's own, a
//! silence of its leader, and a silence of a leader's majority. A silence only counts once it has ended,
//! because a timeout that grew with the current one would never expire.
//!
//! A report that the leader's machine is gone is not subject to this (`suspicion`).

use base::{Duration, Instant, limits};

use crate::node::RaftNode;

const DELAY_MIN: Duration = Duration::from_millis(limits::BACKOFF_DELAY_MIN_MS);
const DELAY_MAX: Duration = Duration::from_millis(limits::BACKOFF_DELAY_MAX_MS);
const EXTRA_MAX: Duration = Duration::from_millis(limits::BACKOFF_MAX_MS);
const PERIOD: Duration = Duration::from_millis(limits::BACKOFF_PERIOD_MS);

/// The longest delays of the current period and of the one before.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backoff {
    current: Duration,
    previous: Duration,
    period_ends: Instant,
}

impl Backoff {
    /// Forgets old delays.
    pub(crate) fn note_time(&mut self, now: Instant) {
        if now >= self.period_ends {
            let is_next = now < self.period_ends + PERIOD;
            let previous = if is_next { self.current } else { Duration::ZERO };
            *self = Backoff { current: Duration::ZERO, previous, period_ends: now + PERIOD };
        }
    }

    fn note_delay(&mut self, delay: Duration, now: Instant) {
        if (DELAY_MIN..=DELAY_MAX).contains(&delay) {
            self.note_time(now);
            self.current = self.current.max(delay);
        }
    }

    /// What is added to timeouts.
    pub(crate) fn extra(&self) -> Duration {
        self.current.max(self.previous).times(limits::BACKOFF_FACTOR).min(EXTRA_MAX)
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    fn extra_after(delay_ms: u64) -> u64 {
        let mut backoff = Backoff::default();
        backoff.note_delay(Duration::from_millis(delay_ms), Instant::ORIGIN);
        backoff.extra().as_millis()
    }

    #[test]
    fn neither_jitter_nor_pauses_count() {
        let delays = [0, 14, 15, 100, 250, 251, 2_000, 2_001, 1_000_000];
        assert_eq!(delays.map(extra_after), [0, 0, 60, 400, 1_000, 1_000, 1_000, 0, 0]);
    }

    #[test]
    fn a_delay_is_remembered_for_one_to_two_periods() {
        for step_ms in [50, 7_000] {
            let mut backoff = Backoff::default();
            backoff.note_delay(Duration::from_millis(50), Instant::ORIGIN);
            let mut now = Instant::ORIGIN;
            while backoff.extra() > Duration::ZERO {
                now += Duration::from_millis(step_ms);
                backoff.note_time(now);
            }
            let waited = now.since(Instant::ORIGIN);
            assert!(waited > PERIOD && waited < PERIOD.times(2) + Duration::from_millis(step_ms));
        }
    }
}
