//! A router on the first processor, and its copies in shards. They share the retry budgets and the credit of
//! the rate limits, and only the first keeps the counters and the demand.

use alloc::sync::Arc;
use alloc::vec::Vec;

use base::Instant;

use super::bucket::Bucket;
use super::budget::RetryBudget;
use super::{Router, RuleId};

/// What all shards use of one rule.
pub(crate) struct Quota {
    budget: Arc<RetryBudget>,
    bucket: Option<Arc<Bucket>>,
}

/// The further tries that a copy has counted for a rule.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Repeats {
    retries: u8,
    hedges: u8,
    refused: u8,
}

impl Router {
    /// One for each rule, for a copy that has the same table.
    pub(crate) fn share(&mut self) -> Vec<Quota> {
        self.create_default_state();
        let quotas = self.states.iter().map(|state| Quota {
            budget: state.budget.clone(),
            bucket: state.limiter.as_ref().map(|it| it.bucket.clone()),
        });
        quotas.collect()
    }

    /// Makes this router a copy.
    pub(crate) fn follow(&mut self, quotas: Vec<Quota>) {
        self.create_default_state();
        for (state, Quota { budget, bucket }) in self.states.iter_mut().zip(quotas) {
            state.budget = budget;
            if let Some((limiter, bucket)) = state.limiter.as_mut().zip(bucket) {
                limiter.follow(bucket);
            }
        }
    }

    /// Whether the first processor has to [count](Router::count_arrival) the requests of a rule.
    pub(crate) fn measures_demand(&mut self, rule: RuleId) -> bool {
        self.state(rule).and_then(|it| it.limiter.as_ref()).is_some_and(|it| it.is_for_cluster())
    }

    /// A request of a rule has arrived at a copy.
    pub(crate) fn count_arrival(&mut self, rule: RuleId, now: Instant) {
        let Some(limiter) = self.state(rule).and_then(|it| it.limiter.as_mut()) else { return };
        limiter.count_arrival(now);
        if limiter.is_reporting() {
            self.report_at.get_or_insert(now);
        }
    }

    /// What the last [`Router::admit_attempt`] of a copy has counted.
    pub(crate) fn take_repeats(&mut self, rule: RuleId) -> Option<Repeats> {
        let counters = core::mem::take(&mut self.state(rule)?.counters);
        let [retries, hedges, refused] =
            [counters.retries, counters.hedges, counters.retries_refused].map(|it| it as u8);
        Some(Repeats { retries, hedges, refused })
    }

    pub(crate) fn add_repeats(&mut self, rule: RuleId, repeats: Repeats) {
        if let Some(state) = self.state(rule) {
            state.counters.retries += u64::from(repeats.retries);
            state.counters.hedges += u64::from(repeats.hedges);
            state.counters.retries_refused += u64::from(repeats.refused);
        }
    }
}
