//! The part of a span that its children inherit.

use crate::{Randomness, SpanId, Threshold, TraceId};

/// Whether the spans of a trace are kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SamplingDecision {
    /// They are kept.
    Sampled,
    /// They are not kept.
    NotSampled,
    /// They are recorded, and the node that started the trace decides when it knows the outcome. W3C Trace
    /// Context cannot express this, so other systems see the trace as not sampled.
    DeferredToServer,
}

/// Identifies a span, and says how its trace is sampled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpanContext {
    /// The trace.
    pub trace_id: TraceId,
    /// The span.
    pub span_id: SpanId,
    /// Whether the creator of the trace ID promises that its low 56 bits are random (Trace Context level 2).
    pub has_random_id: bool,
    /// The random value of the trace, if it is not taken from the ID (`rv`).
    pub explicit_randomness: Option<Randomness>,
    /// Whether the span is kept.
    pub decision: SamplingDecision,
    /// The threshold by which it was sampled (`th`). A span without one is left out of estimated totals.
    pub threshold: Option<Threshold>,
}

impl SpanContext {
    /// The value that every sampler compares with its threshold.
    pub fn randomness(&self) -> Randomness {
        self.explicit_randomness.unwrap_or(Randomness::of(self.trace_id))
    }

    /// Whether the span is known to be kept.
    pub fn is_sampled(&self) -> bool {
        self.decision == SamplingDecision::Sampled
    }

    /// The threshold, unless it contradicts the decision. That happens when a sampler in between does not
    /// know about thresholds, and would distort estimated totals.
    pub(crate) fn consistent_threshold(&self) -> Option<Threshold> {
        self.threshold.filter(|threshold| self.is_sampled() && threshold.keeps(self.randomness()))
    }
}
