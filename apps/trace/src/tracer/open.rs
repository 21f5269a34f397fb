//! Spans that their owner holds while they last. They take no slot, so any number of them may last for days.

use base::Instant;

use super::ending::{SLOW_FACTOR, is_slow};
use super::record::{Record, State, Trigger};
use super::slab::Slot;
use super::{Description, Kept, OperationId, SpanHandle, Subject, Tracer};
use crate::{Relation, Sampler, SamplingDecision, SpanContext, SpanId, Thresholds, TraceId};

/// [`Tracer::keep_shared`] remembers so many traces, and keeps so many spans of each. A client may use one
/// trace ID for all of its requests.
const WANTED_TRACES_MAX: usize = 16;
const WANTED_SPANS_MAX: u8 = 128;

/// A span in progress. It ends with [`Tracer::close`].
#[derive(Clone, Copy, Debug)]
pub struct OpenSpan {
    /// What its children inherit.
    pub context: SpanContext,
    /// Whether other nodes or services record parts of its trace: see [`Tracer::keep_shared`].
    pub is_shared: bool,
    parent: Option<SpanId>,
    relation: Option<Relation>,
    operation: OperationId,
    start: Instant,
    thresholds: Thresholds,
}

/// A span that has ended and is kept. It waits for its [`Description`].
#[derive(Debug)]
#[must_use]
pub struct ClosedSpan(Slot);

impl OpenSpan {
    /// Starts a span within this one. The same `number` gives the same ID.
    #[inline]
    pub fn child(
        &self,
        operation: OperationId,
        number: u64,
        relation: Relation,
        start: Instant,
    ) -> OpenSpan {
        let context = self.child_context(number);
        let parent = Some(self.context.span_id);
        OpenSpan { context, parent, relation: Some(relation), operation, start, ..*self }
    }

    /// The context of that span.
    #[inline]
    pub fn child_context(&self, number: u64) -> SpanContext {
        SpanContext { span_id: self.context.span_id.derive(number), ..self.context }
    }

    /// Its parent, unless it is the root.
    pub fn parent(&self) -> Option<SpanId> {
        self.parent
    }
}

impl Tracer {
    /// Starts a request, with a new trace unless it has a parent.
    pub fn open(
        &mut self,
        operation: OperationId,
        parent: Option<&SpanContext>,
        start: Instant,
    ) -> OpenSpan {
        let (span_id, trace_id) = self.next_root_ids();
        let sampler = &mut self.operations[usize::from(operation.0)].sampler;
        let (context, thresholds) = match parent {
            Some(parent) => {
                (sampler.start_child(parent, &mut self.prng, start), Thresholds::ALWAYS)
            }
            None => {
                let thresholds = sampler.start_root(start);
                (super::root_context(trace_id, span_id, thresholds), thresholds)
            }
        };
        self.opened += 1;
        if let Some(listed) = &mut self.listed {
            listed.push(context.trace_id);
        }
        let parent = parent.map(|parent| parent.span_id);
        OpenSpan { context, is_shared: false, parent, relation: None, operation, start, thresholds }
    }

    /// Gives up a request, which the tracer of another processor will [adopt](Tracer::adopt).
    pub fn hand_over(&mut self) {
        self.opened -= 1;
    }

    /// Takes over a request that the tracer of another processor has opened, and counts it for the sampling
    /// of an operation. `is_requested` says whether its parent was sampled.
    pub fn adopt(
        &mut self,
        span: &mut OpenSpan,
        operation: OperationId,
        is_requested: bool,
        now: Instant,
    ) {
        let sampler = &mut self.operations[usize::from(operation.0)].sampler;
        if span.parent.is_none() {
            sampler.start_root(now);
        } else if is_requested {
            sampler.count_requested(now);
        }
        span.operation = operation;
        self.opened += 1;
    }

    /// The sampler of an operation. The tracer that hands requests over needs a recent copy of it.
    pub fn sampler_mut(&mut self, operation: OperationId) -> &mut Sampler {
        &mut self.operations[usize::from(operation.0)].sampler
    }

    /// Ends a span. If it is kept, it is returned, and so are the children that are made of it afterwards.
    pub fn close(
        &mut self,
        span: &mut OpenSpan,
        has_failed: bool,
        end: Instant,
    ) -> Option<ClosedSpan> {
        let OpenSpan { context, parent, relation, operation, start, thresholds, is_shared } = *span;
        let SpanContext { trace_id, span_id, decision, threshold, explicit_randomness, .. } =
            context;
        if relation.is_none() {
            self.opened -= 1;
            if let Some(listed) = &mut self.listed
                && let Some(index) = listed.iter().position(|other| *other == trace_id)
            {
                listed.swap_remove(index);
            }
        }
        let subject = if is_shared { Subject::SHARED } else { Subject::default() };
        let state = if has_failed { State::Failed } else { State::Succeeded };
        let record =
            Record { trace_id, span_id, parent, start, end, subject, operation, relation, state };
        let slot =
            || Slot { decision, threshold, explicit_randomness, thresholds, ..Slot::of(record) };
        let closed = self.select(&record, context.is_sampled(), &slot)?;
        span.context.decision = SamplingDecision::Sampled;
        Some(closed)
    }

    /// Ends a span that has a slot. If the span is kept, it is returned.
    pub fn close_handle(
        &mut self,
        span: SpanHandle,
        has_failed: bool,
        end: Instant,
    ) -> Option<ClosedSpan> {
        let Some(slot) = self.slab.get_mut(span) else {
            self.finish_without_slot(span, has_failed, end);
            return None;
        };
        slot.invalidate_handle();
        let state = if has_failed { State::Failed } else { State::Succeeded };
        let slot = Slot { record: Record { end, state, ..slot.record }, ..slot.clone() };
        self.slab.release(span.index());
        self.select(&slot.record, slot.decision == SamplingDecision::Sampled, &|| slot.clone())
    }

    /// Counts a span that has ended, and records it unless it is kept. Most never need their `slot`.
    #[inline]
    fn select(
        &mut self,
        record: &Record,
        is_sampled: bool,
        slot: &dyn Fn() -> Slot,
    ) -> Option<ClosedSpan> {
        let has_failed = record.state == State::Failed;
        if record.relation.is_none() {
            let latency = record.end.since(record.start);
            let usual = self.operations[usize::from(record.operation.0)].usual_nanos();
            self.uncounted.push(record.operation, latency, &mut self.operations);
            let is_unusual =
                has_failed || is_slow(latency, usual, SLOW_FACTOR) || record.start < self.failover;
            if is_unusual && let Some(kept) = self.judge(slot(), has_failed, usual) {
                return Some(ClosedSpan(kept));
            }
        } else if !is_sampled {
            self.child_recorded = self.child_recorded.max(Some(record.end));
        }
        if is_sampled {
            return Some(ClosedSpan(slot()));
        }
        if record.subject.kind == Subject::SHARED.kind && self.take_wanted(record.trace_id) {
            return Some(ClosedSpan(related(slot())));
        }
        self.recorder.push(record);
        None
    }

    /// Stores a span. If it is a request, the caller adds the spans of its subject.
    pub fn store_closed(
        &mut self,
        ClosedSpan(mut slot): ClosedSpan,
        description: &Description,
    ) -> Option<Kept> {
        self.store_slot(&slot, description.error(), Some(description));
        // Descendants only have a threshold that they have inherited at the start.
        slot.threshold = slot.threshold.filter(|_| slot.decision == SamplingDecision::Sampled);
        let is_news = slot.record.relation.is_none() && slot.trigger != Some(Trigger::Related);
        is_news.then(|| self.keep_descendants(&slot))
    }

    /// Keeps the [shared](OpenSpan::is_shared) spans of a trace, because another of them was kept: those in
    /// the flight recorder, and those that have yet to end.
    pub fn keep_shared(&mut self, trace_id: TraceId) {
        self.wanted.retain(|(other, _)| *other != trace_id);
        self.wanted.truncate(WANTED_TRACES_MAX - 1);
        self.wanted.insert(0, (trace_id, WANTED_SPANS_MAX));
        let mut age = 0;
        while let Some(&record) = self.recorder.get(age) {
            if record.trace_id == trace_id
                && record.subject.kind == Subject::SHARED.kind
                && record.state != State::Kept
                && self.take_wanted(trace_id)
            {
                self.store_record(age, &related(Slot::of(record)));
            }
            age += 1;
        }
    }

    fn take_wanted(&mut self, trace_id: TraceId) -> bool {
        let wanted = self.wanted.iter_mut().find(|(other, left)| *other == trace_id && *left > 0);
        wanted.map(|(_, left)| *left -= 1).is_some()
    }
}

fn related(slot: Slot) -> Slot {
    Slot { trigger: slot.record.relation.is_none().then_some(Trigger::Related), ..slot }
}
