//! The retry budget of a rule on one node, which keeps retries from multiplying an overload.

use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicU32, AtomicU64};

use base::{Duration, Instant};
use proxy::AttemptKind;

/// The budget looks at the current window and the one before.
const WINDOW: Duration = Duration::from_secs(5);

/// So many retries are allowed beyond the percentage: a crash fails all requests in flight at once, and the
/// idle connections to that instance fail further ones. Hedges leave half of it to retries.
pub(super) const RESERVE: u64 = 256;

/// A count in the current window, and in the previous one.
#[derive(Debug, Default)]
struct Recent([AtomicU32; 2]);

impl Recent {
    fn sum(&self) -> u64 {
        self.0.iter().map(|count| u64::from(count.load(Relaxed))).sum()
    }
}

/// Recent requests and further tries. All shards of a node share it.
#[derive(Debug, Default)]
pub(super) struct RetryBudget {
    /// In nanoseconds.
    window_end: AtomicU64,
    requests: Recent,
    tries: Recent,
}

impl RetryBudget {
    pub(super) fn deposit(&self, now: Instant) {
        self.advance(now);
        self.requests.0[0].fetch_add(1, Relaxed);
    }

    /// Takes one try if there is one.
    pub(super) fn withdraw(&self, kind: AttemptKind, percent: u8, now: Instant) -> bool {
        self.advance(now);
        let reserve = if kind == AttemptKind::Hedge { RESERVE / 2 } else { RESERVE };
        let allowed = reserve + self.requests.sum() * u64::from(percent) / 100;
        let [current, previous] = &self.tries.0;
        let left = allowed.saturating_sub(previous.load(Relaxed).into());
        let take = |tries: u32| (u64::from(tries) < left).then(|| tries.saturating_add(1));
        current.fetch_update(Relaxed, Relaxed, take).is_ok()
    }

    #[inline]
    fn advance(&self, now: Instant) {
        let end = Instant::from_nanos(self.window_end.load(Relaxed));
        if now >= end {
            self.begin_window(end, now);
        }
    }

    #[cold]
    fn begin_window(&self, end: Instant, now: Instant) {
        let follows = now < end + WINDOW;
        let next = if follows { end } else { now } + WINDOW;
        // Only one of the shards that get here moves the counts.
        if self
            .window_end
            .compare_exchange(end.as_nanos(), next.as_nanos(), Relaxed, Relaxed)
            .is_ok()
        {
            for Recent([current, previous]) in [&self.requests, &self.tries] {
                let count = current.swap(0, Relaxed);
                previous.store(if follows { count } else { 0 }, Relaxed);
            }
        }
    }
}
