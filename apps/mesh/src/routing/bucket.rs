//! The credit of a rate limit on one node, which all shards share: the generic cell rate algorithm (GCRA), in
//! its form as a continuously refilled bucket.
//!
//! That form stays exact when the rate changes, as a node's share of a cluster's limit does: a smaller share
//! cuts the credit, and a larger one adds none at once. So no change of shares creates requests.

use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::Relaxed;

use base::{Duration, Instant};

use super::demand::WHOLE_SHARE;
use crate::config::RateLimit;

/// The credit that a request takes. A nanosecond at one request per second adds 1.
const REQUEST: u64 = 1_000_000_000;

/// The longest wait that clients are told. A small share does not last.
const RETRY_AFTER_MAX_SECONDS: u64 = 60;

/// Times are in nanoseconds.
#[derive(Debug)]
pub(super) struct Bucket {
    credit: AtomicU64,
    /// Whoever advances it adds the credit for the difference, so no time counts twice.
    refilled: AtomicU64,
    /// The node's part of [`WHOLE_SHARE`].
    share: AtomicU64,
    /// When the node has the whole limit again, unless other nodes report their demand.
    share_ends: AtomicU64,
}

impl Clone for Bucket {
    fn clone(&self) -> Bucket {
        let [credit, refilled, share, share_ends] =
            [&self.credit, &self.refilled, &self.share, &self.share_ends]
                .map(|it| it.load(Relaxed).into());
        Bucket { credit, refilled, share, share_ends }
    }
}

impl Bucket {
    pub(super) fn full(limit: &RateLimit, now: Instant) -> Bucket {
        Bucket {
            credit: capacity(limit, WHOLE_SHARE).into(),
            refilled: now.as_nanos().into(),
            share: WHOLE_SHARE.into(),
            share_ends: u64::MAX.into(),
        }
    }

    /// Lets a request pass, or returns the seconds to wait.
    pub(super) fn take(&self, limit: &RateLimit, now: Instant) -> Result<(), u32> {
        self.refill(limit, now);
        let taken = self.credit.fetch_update(Relaxed, Relaxed, |it| it.checked_sub(REQUEST));
        taken.map(drop).map_err(|credit| {
            let per_second =
                part(Duration::from_secs(1).as_nanos(), limit.per_second, self.share());
            (REQUEST - credit).div_ceil(per_second.max(1)).clamp(1, RETRY_AFTER_MAX_SECONDS) as u32
        })
    }

    /// Replaces the share from now on, and until it `ends`.
    pub(super) fn set_share(&self, limit: &RateLimit, share: u64, ends: Instant, now: Instant) {
        self.refill(limit, now);
        self.share_ends.store(ends.as_nanos(), Relaxed);
        self.share.store(share, Relaxed);
        self.refill(limit, now);
    }

    /// An idle bucket has no timer, so this may be long after its share has ended.
    pub(super) fn refill(&self, limit: &RateLimit, now: Instant) {
        let ends = self.share_ends.load(Relaxed);
        if ends <= now.as_nanos() {
            self.earn(limit, ends);
            if self.share_ends.compare_exchange(ends, u64::MAX, Relaxed, Relaxed).is_ok() {
                self.share.store(WHOLE_SHARE, Relaxed);
            }
        }
        self.earn(limit, now.as_nanos());
    }

    fn earn(&self, limit: &RateLimit, until: u64) {
        let (span, share) =
            (until.saturating_sub(self.refilled.fetch_max(until, Relaxed)), self.share());
        let (earned, most) = (part(span, limit.per_second, share), capacity(limit, share));
        _ = self
            .credit
            .fetch_update(Relaxed, Relaxed, |it| Some(it.saturating_add(earned).min(most)));
    }

    pub(super) fn share(&self) -> u64 {
        self.share.load(Relaxed)
    }

    /// So many requests would pass without a refill.
    pub(super) fn available(&self) -> u32 {
        (self.credit.load(Relaxed) / REQUEST) as u32
    }

    pub(super) fn check_invariants(&self, limit: &RateLimit) {
        assert!(self.share() <= WHOLE_SHARE);
        assert!(self.credit.load(Relaxed) <= capacity(limit, self.share()));
    }
}

/// Room for less than two requests would lose the credit that accrues between two arrivals, which a burst of
/// 1 asks for, but a small share does not.
fn capacity(limit: &RateLimit, share: u64) -> u64 {
    let burst = limit.burst.unwrap_or(limit.per_second);
    part(REQUEST, burst, share).max(REQUEST * u64::from(burst.clamp(1, 2)))
}

/// A share of `amount * factor`.
fn part(amount: u64, factor: u32, share: u64) -> u64 {
    let scaled = u128::from(amount) * u128::from(u64::from(factor) * share);
    u64::try_from(scaled / u128::from(WHOLE_SHARE)).unwrap_or(u64::MAX)
}
