//! The retry budget of a rule on one node, which keeps retries from multiplying an overload.

use base::{Duration, Instant};
use proxy::AttemptKind;

/// The budget looks at the current window and the one before.
const WINDOW: Duration = Duration::from_secs(5);

/// So many retries are allowed beyond the percentage: a crash fails all requests in flight at once, and the
/// idle connections to that instance fail further ones. Hedges leave half of it to retries.
pub(super) const RESERVE: u64 = 256;

/// Recent requests and further tries, in the current and the previous window.
#[derive(Debug, Default)]
pub(super) struct RetryBudget {
    window_end: Instant,
    requests: [u32; 2],
    tries: [u32; 2],
}

impl RetryBudget {
    pub(super) fn deposit(&mut self, now: Instant) {
        self.advance(now);
        self.requests[0] = self.requests[0].saturating_add(1);
    }

    /// Takes one try if there is one.
    pub(super) fn withdraw(&mut self, kind: AttemptKind, percent: u8, now: Instant) -> bool {
        self.advance(now);
        let sum = |counts: [u32; 2]| u64::from(counts[0]) + u64::from(counts[1]);
        let reserve = if kind == AttemptKind::Hedge { RESERVE / 2 } else { RESERVE };
        let has_room = sum(self.tries) < reserve + sum(self.requests) * u64::from(percent) / 100;
        self.tries[0] = self.tries[0].saturating_add(has_room.into());
        has_room
    }

    fn advance(&mut self, now: Instant) {
        if now >= self.window_end + WINDOW {
            *self = RetryBudget { window_end: now + WINDOW, ..RetryBudget::default() };
        } else if now >= self.window_end {
            self.window_end += WINDOW;
            self.requests = [0, self.requests[0]];
            self.tries = [0, self.tries[0]];
        }
    }
}
