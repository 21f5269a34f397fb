//! Sampling that prefers errors and slow requests, and still allows unbiased estimates of totals.
//!
//! This is stratified sampling. Each [`Outcome`] has a threshold, and all are fixed when a trace starts. If
//! they disagree about the trace, the decision is deferred. When the root span ends, it gets the threshold of
//! its outcome: the probability with which a request like it is kept.
//!
//! Its descendants keep the threshold that they inherited. Those of a deferred trace have none, because the
//! descendants of traces that were sampled from the start already represent them.

mod rate;
mod threshold;

use core::num::NonZeroU32;

use base::{Instant, Prng, limits};

use crate::{SamplingDecision, SpanContext, SpanId};
use rate::AdaptiveThreshold;
pub use threshold::{Randomness, Threshold};

/// How new traces of an operation are sampled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// All requests have the same probability.
    Fixed(Threshold),
    /// About this many traces per second, and up to as many errors and as many slow requests.
    PerSecond(NonZeroU32),
}

impl Policy {
    /// Keeps every trace.
    pub const ALL: Policy = Policy::Fixed(Threshold::ALWAYS);
}

/// How a request ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It succeeded in the usual time.
    Normal,
    /// It succeeded, but took unusually long.
    Slow,
    /// It failed.
    Error,
}

/// The threshold for each [`Outcome`] at the start of a trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Thresholds {
    normal: Threshold,
    slow: Threshold,
    error: Threshold,
}

impl Thresholds {
    pub(crate) const ALWAYS: Thresholds = Thresholds::fixed(Threshold::ALWAYS);

    const fn fixed(threshold: Threshold) -> Thresholds {
        Thresholds { normal: threshold, slow: threshold, error: threshold }
    }

    /// The threshold of a trace that is sampled from its start.
    #[inline]
    pub fn normal(&self) -> Threshold {
        self.normal
    }

    /// The decision at the start of a trace with this random value.
    #[inline]
    pub fn decide(&self, randomness: Randomness) -> SamplingDecision {
        if self.normal.keeps(randomness) {
            SamplingDecision::Sampled
        } else if self.slow.min(self.error).keeps(randomness) {
            SamplingDecision::DeferredToServer
        } else {
            SamplingDecision::NotSampled
        }
    }
}

/// The sampler of one operation on one node. It does not allocate.
#[derive(Clone, Debug)]
pub struct Sampler {
    policy: Policy,
    all: AdaptiveThreshold,
    slow: AdaptiveThreshold,
    errors: AdaptiveThreshold,
    /// For requests whose caller has sampled the trace.
    requested: AdaptiveThreshold,
}

impl Sampler {
    /// A sampler that has seen no requests.
    pub fn new(policy: Policy, now: Instant) -> Sampler {
        let target = match policy {
            Policy::Fixed(_) => u32::MAX,
            Policy::PerSecond(target) => target.get(),
        };
        Sampler {
            policy,
            all: AdaptiveThreshold::new(target, now),
            slow: AdaptiveThreshold::new(target, now),
            errors: AdaptiveThreshold::new(target, now),
            requested: AdaptiveThreshold::new(limits::TRACE_REQUESTED_PER_SECOND, now),
        }
    }

    /// Takes over the rates that another sampler has seen, unless that has another policy.
    pub fn follow(&mut self, other: &Sampler) {
        if self.policy == other.policy {
            self.clone_from(other);
        }
    }

    /// Whether a trace with this random value is rejected, whenever it starts and however it ends.
    #[inline]
    pub(crate) fn always_rejects(&self, randomness: Randomness) -> bool {
        matches!(self.policy, Policy::Fixed(fixed) if !fixed.keeps(randomness))
    }

    /// Counts a new trace, and returns its thresholds.
    #[inline(always)]
    pub fn start_root(&mut self, now: Instant) -> Thresholds {
        if let Policy::Fixed(fixed) = self.policy {
            return Thresholds::fixed(fixed);
        }
        let normal = self.all.get(now);
        self.all.count(now);
        let (slow, error) = (self.slow.get(now).min(normal), self.errors.get(now).min(normal));
        Thresholds { normal, slow, error }
    }

    /// Counts a request whose caller has sampled the trace, and which a copy of this sampler has decided.
    pub(crate) fn count_requested(&mut self, now: Instant) {
        self.requested.count(now);
    }

    /// Returns the final threshold of the root span, or `None` if the trace is not kept. This never reverses
    /// a decision of [`Thresholds::decide`]. It need not be called for a normal outcome.
    pub fn end_root(
        &mut self,
        randomness: Randomness,
        thresholds: Thresholds,
        outcome: Outcome,
        now: Instant,
    ) -> Option<Threshold> {
        let threshold = match outcome {
            Outcome::Normal => thresholds.normal,
            Outcome::Slow => {
                self.slow.count(now);
                thresholds.slow
            }
            Outcome::Error => {
                self.errors.count(now);
                thresholds.error
            }
        };
        threshold.keeps(randomness).then_some(threshold)
    }

    /// Continues a client's trace with the client's decision. Above
    /// [`limits::TRACE_REQUESTED_PER_SECOND`], the threshold is raised. That is no hard limit, because the
    /// client chooses the random value.
    pub fn start_child(
        &mut self,
        parent: &SpanContext,
        prng: &mut Prng,
        now: Instant,
    ) -> SpanContext {
        let mut child = SpanContext { span_id: SpanId::random(prng), threshold: None, ..*parent };
        if parent.is_sampled() {
            let inherited = parent.consistent_threshold();
            let raised = inherited.unwrap_or(Threshold::ALWAYS).thin(self.requested.get(now));
            self.requested.count(now);
            if raised.keeps(parent.randomness()) {
                child.threshold = inherited.and(Some(raised));
            } else {
                child.decision = SamplingDecision::NotSampled;
            }
        }
        child
    }
}
