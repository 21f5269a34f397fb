//! Rate limits: a bucket, whose share of a cluster's limit follows the demand on all nodes.

use alloc::sync::Arc;

use base::{Instant, NodeId};

use super::bucket::Bucket;
use super::demand::{Demand, WHOLE_SHARE};
use crate::config::{RateLimit, Scope};

/// The state of a rate limit on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LimiterStatus {
    /// Whose requests count together.
    pub scope: Scope,
    /// The rate of the rule.
    pub per_second: u32,
    /// This node's share of it, in millionths.
    pub share_millionths: u32,
    /// So many requests would pass now.
    pub available: u32,
    /// If none would, the value of `Retry-After`.
    pub retry_after_seconds: Option<u32>,
}

#[derive(Debug)]
pub(super) struct Limiter {
    limit: RateLimit,
    pub(super) bucket: Arc<Bucket>,
    /// `None` in a shard, which leaves the share to the first processor.
    demand: Option<Demand>,
}

impl Limiter {
    pub(super) fn new(limit: &RateLimit, now: Instant) -> Limiter {
        let bucket = Arc::new(Bucket::full(limit, now));
        Limiter { limit: limit.clone(), bucket, demand: Some(Demand::default()) }
    }

    /// From now on it takes its credit from the bucket of the first processor.
    pub(super) fn follow(&mut self, bucket: Arc<Bucket>) {
        self.bucket = bucket;
        self.demand = None;
    }

    /// Changes the limit, and keeps the credit.
    pub(super) fn update(&mut self, limit: &RateLimit, now: Instant) {
        let before = core::mem::replace(&mut self.limit, limit.clone());
        let Some(demand) = &mut self.demand else { return };
        self.bucket.refill(&before, now);
        if limit.scope == Scope::Node {
            *demand = Demand::default();
        }
        self.reshare(now);
    }

    /// Lets a request pass, or returns the seconds to wait.
    pub(super) fn admit(&mut self, now: Instant) -> Result<(), u32> {
        self.count_arrival(now);
        self.bucket.take(&self.limit, now)
    }

    /// Whether its share depends on the arrivals.
    pub(super) fn is_for_cluster(&self) -> bool {
        self.limit.scope == Scope::Cluster
    }

    /// Counts a request towards the demand of this node.
    pub(super) fn count_arrival(&mut self, now: Instant) {
        let is_counted = self.is_for_cluster();
        let Some(demand) = self.demand.as_mut().filter(|_| is_counted) else { return };
        demand.count_request();
        if !demand.is_active() {
            demand.activate(now);
            self.reshare(now);
        }
    }

    /// Whether other nodes must be told about its demand.
    pub(super) fn is_reporting(&self) -> bool {
        self.demand.as_ref().is_some_and(Demand::is_active)
    }

    /// Measures the demand for a report, if there is to be one.
    pub(super) fn report(&mut self, now: Instant) -> Option<u64> {
        let demand = self.demand.as_mut().filter(|it| it.is_active())?.measure(now);
        self.reshare(now);
        Some(demand)
    }

    pub(super) fn handle_report(&mut self, from: NodeId, reported: u64, now: Instant) {
        if self.is_for_cluster()
            && let Some(demand) = &mut self.demand
        {
            demand.handle_report(from, reported, now);
            self.reshare(now);
        }
    }

    pub(super) fn status(&self, now: Instant) -> LimiterStatus {
        let bucket = Arc::new(Bucket::clone(&self.bucket));
        let mut copy = Limiter { limit: self.limit.clone(), bucket, demand: self.demand.clone() };
        copy.reshare(now);
        LimiterStatus {
            scope: copy.limit.scope,
            per_second: copy.limit.per_second,
            share_millionths: (copy.bucket.share() * 1_000_000 / WHOLE_SHARE) as u32,
            available: copy.bucket.available(),
            retry_after_seconds: copy.admit(now).err(),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<(Limiter, Bucket)>() + self.demand.as_ref().map_or(0, Demand::heap_bytes)
    }

    pub(super) fn check_invariants(&self) {
        // A shard may refill the bucket by the previous limit.
        if Arc::strong_count(&self.bucket) == 1 {
            self.bucket.check_invariants(&self.limit);
        }
        self.demand.iter().for_each(Demand::check_invariants);
    }

    /// Follows the known demand.
    fn reshare(&mut self, now: Instant) {
        let Some(demand) = &mut self.demand else { return };
        demand.forget_silent(now);
        let share = demand.share(self.limit.per_second);
        self.bucket.set_share(&self.limit, share, demand.known_until(), now);
    }
}
