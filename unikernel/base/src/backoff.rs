//! How much longer timeouts are on a machine that gets too little processor time.

use crate::{Duration, Instant, limits};

const DELAY_MIN: Duration = Duration::from_millis(limits::BACKOFF_DELAY_MIN_MS);
const DELAY_MAX: Duration = Duration::from_millis(limits::BACKOFF_DELAY_MAX_MS);
const EXTRA_MAX: Duration = Duration::from_millis(limits::BACKOFF_MAX_MS);
const PERIOD: Duration = Duration::from_millis(limits::BACKOFF_PERIOD_MS);

/// The longest delays of the current period and of the one before.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backoff {
    current: Duration,
    previous: Duration,
    period_ends: Instant,
}

impl Backoff {
    /// Forgets old delays.
    pub fn note_time(&mut self, now: Instant) {
        if now >= self.period_ends {
            let is_next = now < self.period_ends + PERIOD;
            let previous = if is_next { self.current } else { Duration::ZERO };
            *self = Backoff { current: Duration::ZERO, previous, period_ends: now + PERIOD };
        }
    }

    /// Something has happened this much later than it should have.
    pub fn note_delay(&mut self, delay: Duration, now: Instant) {
        if (DELAY_MIN..=DELAY_MAX).contains(&delay) {
            self.note_time(now);
            self.current = self.current.max(delay);
        }
    }

    /// What is added to timeouts.
    pub fn extra(&self) -> Duration {
        self.current.max(self.previous).times(limits::BACKOFF_FACTOR).min(EXTRA_MAX)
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
