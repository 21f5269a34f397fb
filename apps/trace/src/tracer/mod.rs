//! Starts and ends spans.
//!
//! ```text
//! start ─► slab ─► end ─┬─► sampled or triggered ─► poll_kept ─► store
//!                       └─► flight recorder ─► keep_recorded ──────┘
//! ```
//!
//! Starting and ending only fill a slot. Spans are encoded later, when the caller has sent its replies.

mod keeping;
mod operation;
mod record;
mod slab;

use alloc::collections::VecDeque;
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::num::{NonZeroU64, NonZeroU128};

use base::limits::TRACE_SPAN_MAX_BYTES;
use base::{Duration, Instant, Prng};

use crate::otlp::Source;
use crate::{
    Annotation, ClusterClock, Histogram, Outcome, Policy, Randomness, Relation, Ring,
    SamplingDecision, SpanContext, SpanError, SpanId, SpanKind, SpanStore, TraceId,
};
pub use operation::{Interest, Operation, OperationId, Template};
pub use record::{Kept, Subject};
use record::{Record, State, Trigger};
pub use slab::SpanHandle;
use slab::{Slab, Slot};

/// A request is slow if it takes this many times as long as usual …
const SLOW_FACTOR: u64 = 4;
/// … and triggers its trace at this many times, unless that is still short.
const TRIGGER_FACTOR: u64 = 10;
const TRIGGER_LATENCY_MIN: Duration = Duration::from_millis(10);

/// The sizes of a [`Tracer`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// The number of spans that can be live at once.
    pub live_spans: usize,
    /// The number of operations that get a histogram of their own.
    pub histograms: usize,
    /// The memory of the flight recorder. With 0 it is off: requests that cannot be sampled are not even
    /// timed.
    pub recorder_bytes: usize,
    /// The memory for finished spans.
    pub store_bytes: usize,
}

impl Capacity {
    /// The memory of a tracer with these sizes.
    pub fn bytes(&self) -> usize {
        let histograms = self.histograms * Histogram::USUAL_BYTES;
        self.live_spans * (size_of::<Slot>() + 4)
            + histograms
            + self.recorder_bytes
            + self.store_bytes
    }
}

/// What a [`Tracer`] could not do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Losses {
    /// Sampled spans for which no slot was free.
    pub slab_full: u64,
    /// Other requests for which no slot was free, and that are therefore not in the flight recorder.
    pub not_recorded: u64,
    /// Triggers above the rate limit.
    pub triggers_suppressed: u64,
}

/// The spans of one node; see the module documentation.
///
/// The time is passed as a function where it may not be needed, because reading a clock costs more than
/// everything else.
#[derive(Debug)]
pub struct Tracer {
    /// The cluster's time.
    pub clock: ClusterClock,
    /// The finished spans that are kept.
    pub store: SpanStore,
    source: Rc<Source>,
    capacity: Capacity,
    policy: Policy,
    prng: Prng,
    last_span_id: u64,
    operations: Vec<Operation>,
    slab: Slab,
    /// The slots that wait for [`Tracer::poll_kept`].
    ended: VecDeque<u16>,
    recorder: Ring<Record>,
    /// When the last child was written to the recorder.
    child_recorded: Option<Instant>,
    /// Requests that started before this have seen a failover.
    failover: Instant,
    scratch: Vec<u8>,
    losses: Losses,
}

impl Tracer {
    /// Creates a tracer. `seed` determines its IDs, so it must differ between nodes and between starts.
    pub fn new(
        source: Source,
        clock: ClusterClock,
        capacity: Capacity,
        policy: Policy,
        seed: u64,
    ) -> Tracer {
        let mut prng = Prng::new(seed);
        let mut tracer = Tracer {
            clock,
            store: SpanStore::new(capacity.store_bytes),
            source: Rc::new(source),
            capacity,
            policy,
            last_span_id: prng.next_u64(),
            prng,
            operations: Vec::new(),
            slab: Slab::new(capacity.live_spans),
            ended: VecDeque::with_capacity(capacity.live_spans),
            recorder: Ring::with_bytes(capacity.recorder_bytes),
            child_recorded: None,
            failover: Instant::ORIGIN,
            scratch: Vec::with_capacity(TRACE_SPAN_MAX_BYTES / 2),
            losses: Losses::default(),
        };
        tracer.operation(
            "other",
            Template { kind: SpanKind::Server, interest: Interest::Normal, attributes: &[] },
        );
        tracer
    }

    /// Interns an operation. Beyond 255 names, it returns [`OperationId::OTHER`].
    pub fn operation(&mut self, name: &str, template: Template) -> OperationId {
        let known = self.operations.iter().position(|operation| operation.name == name);
        let Ok(index) = u8::try_from(known.unwrap_or(self.operations.len())) else {
            return OperationId::OTHER;
        };
        if known.is_none() {
            let mut operation = Operation::new(name, template, self.policy);
            operation.histogram =
                (usize::from(index) <= self.capacity.histograms).then(Histogram::default);
            self.operations.reserve_exact(1);
            self.operations.push(operation);
        }
        OperationId(index)
    }

    /// Changes how new traces are sampled.
    pub fn set_policy(&mut self, policy: Policy) {
        self.policy = policy;
        self.operations
            .iter_mut()
            .for_each(|operation| operation.sampler = operation.template.sampler(policy));
    }

    /// Starts a request with a new trace.
    #[inline(always)]
    pub fn start_root(
        &mut self,
        operation: OperationId,
        now: impl FnOnce() -> Instant,
    ) -> SpanHandle {
        let sampler = &mut self.operations[usize::from(operation.0)].sampler;
        let low = self.prng.next_u64();
        let randomness = Randomness::from_bits(low);
        if self.capacity.recorder_bytes == 0 && sampler.always_rejects(randomness) {
            return SpanHandle::NONE;
        }
        let now = now();
        let thresholds = sampler.start_root(now);
        let (decision, span_id) = (thresholds.decide(randomness), self.next_span_id());
        let bits = u128::from(span_id.0.get() ^ low.rotate_left(32)) << 64 | u128::from(low);
        let context = SpanContext {
            trace_id: TraceId(NonZeroU128::new(bits).unwrap_or(NonZeroU128::MIN)),
            span_id,
            has_random_id: true,
            explicit_randomness: None,
            decision,
            threshold: (decision == SamplingDecision::Sampled).then_some(thresholds.normal()),
        };
        let Some(slot) = self.slab.insert(&context, operation, now) else {
            return self.overflow(decision, operation, now);
        };
        slot.thresholds = thresholds;
        slot.handle
    }

    /// Starts a request that continues the trace of a client.
    pub fn start_remote(
        &mut self,
        operation: OperationId,
        parent: &SpanContext,
        now: Instant,
    ) -> SpanHandle {
        let context = self.operations[usize::from(operation.0)].sampler.start_child(
            parent,
            &mut self.prng,
            now,
        );
        let Some(slot) = self.slab.insert(&context, operation, now) else {
            return self.overflow(context.decision, operation, now);
        };
        slot.record.parent = Some(parent.span_id);
        slot.handle
    }

    /// Starts a span within a request. It shares the fate of its parent.
    #[inline(always)]
    pub fn start_child(
        &mut self,
        operation: OperationId,
        parent: &SpanContext,
        relation: Relation,
        now: impl FnOnce() -> Instant,
    ) -> SpanHandle {
        if self.capacity.recorder_bytes == 0 && !parent.is_sampled() {
            return SpanHandle::NONE;
        }
        let context = SpanContext { span_id: self.next_span_id(), ..*parent };
        let Some(slot) = self.slab.insert(&context, operation, now()) else {
            self.losses.slab_full += u64::from(parent.is_sampled());
            return SpanHandle::NONE;
        };
        (slot.record.parent, slot.record.relation) = (Some(parent.span_id), Some(relation));
        slot.handle
    }

    /// IDs only have to be unique. Adding an odd number visits all values.
    #[inline(always)]
    fn next_span_id(&mut self) -> SpanId {
        self.last_span_id = self.last_span_id.wrapping_add(0x9e37_79b9_7f4a_7c15);
        SpanId(NonZeroU64::MIN | self.last_span_id)
    }

    #[cold]
    fn overflow(
        &mut self,
        decision: SamplingDecision,
        operation: OperationId,
        now: Instant,
    ) -> SpanHandle {
        match decision {
            SamplingDecision::Sampled => self.losses.slab_full += 1,
            _ => self.losses.not_recorded += 1,
        }
        SpanHandle::without_slot(operation, now)
    }

    /// The context of a live span, for its children.
    #[inline]
    pub fn context(&self, span: SpanHandle) -> Option<SpanContext> {
        self.slab.get(span).map(Slot::context)
    }

    /// Adds an attribute or an event. Beyond [`base::limits::TRACE_ANNOTATIONS_MAX`], they are only counted.
    #[inline(always)]
    pub fn annotate(&mut self, span: SpanHandle, annotation: Annotation) {
        let Some(slot) = self.slab.get_mut(span) else { return };
        if let Some(place) = slot.annotations.get_mut(usize::from(slot.annotated)) {
            *place = annotation;
        }
        slot.annotated = slot.annotated.saturating_add(1);
    }

    /// The work that a live request has caused, and whether the request is sampled.
    #[inline(always)]
    pub fn subject_mut(&mut self, span: SpanHandle) -> Option<(&mut Subject, bool)> {
        let slot = self.slab.get_mut(span)?;
        Some((&mut slot.record.subject, slot.decision == SamplingDecision::Sampled))
    }

    /// Ends a span that has succeeded.
    #[inline(always)]
    pub fn end(&mut self, span: SpanHandle, now: impl FnOnce() -> Instant) {
        if span != SpanHandle::NONE {
            self.finish(span, None, now());
        }
    }

    /// Ends a span that has failed.
    pub fn fail(&mut self, span: SpanHandle, error: SpanError<'_>, now: Instant) {
        self.finish(span, Some(&error), now);
    }

    #[inline(always)]
    fn finish(&mut self, span: SpanHandle, error: Option<&SpanError<'_>>, now: Instant) {
        let Some(slot) = self.slab.get_mut(span) else {
            return self.finish_without_slot(span, error.is_some(), now);
        };
        slot.invalidate_handle();
        slot.record.end = now;
        let is_sampled = slot.decision == SamplingDecision::Sampled;
        let mut usual = None;
        let mut is_plain = error.is_none();
        if slot.record.relation.is_none() {
            let latency = now.since(slot.record.start);
            usual = time(&mut self.operations, slot.record.operation, latency);
            is_plain &= !is_slow(latency, usual, SLOW_FACTOR) && slot.record.start >= self.failover;
        } else if !is_sampled {
            self.child_recorded = Some(now);
        }
        if !is_plain {
            self.finish_unusual(span.index(), error, usual);
        } else if is_sampled {
            self.ended.push_back(span.index());
        } else {
            self.recorder.push(slot.record);
            self.slab.release(span.index());
        }
    }

    #[cold]
    fn finish_without_slot(&mut self, span: SpanHandle, has_failed: bool, now: Instant) {
        if let Some((id, latency)) = span.latency(now)
            && let Some(operation) = self.operations.get_mut(usize::from(id.0))
        {
            operation.errors += u64::from(has_failed);
            time(&mut self.operations, id, latency);
        }
    }

    /// Decides about a span that has failed, was slow, or has seen a failover.
    #[cold]
    fn finish_unusual(&mut self, index: u16, error: Option<&SpanError<'_>>, usual: Option<u64>) {
        let slot = self.slab.at(index);
        let Record { start, end, parent, relation, .. } = slot.record;
        let (latency, operation) =
            (end.since(start), &mut self.operations[usize::from(slot.record.operation.0)]);
        let is_far_slower =
            is_slow(latency, usual, TRIGGER_FACTOR) && latency >= TRIGGER_LATENCY_MIN;
        let (outcome, trigger) = match error {
            Some(_) => (Outcome::Error, Some(Trigger::Error)),
            None if start < self.failover => (Outcome::Slow, Some(Trigger::Failover)),
            None => (Outcome::Slow, is_far_slower.then_some(Trigger::Latency)),
        };
        let mut threshold = slot.threshold;
        if parent.is_none() {
            threshold = operation.sampler.end_root(
                slot.context().randomness(),
                slot.thresholds,
                outcome,
                end,
            );
        }
        operation.errors += u64::from(error.is_some() && relation.is_none());
        let is_sampled = threshold.is_some() || slot.decision == SamplingDecision::Sampled;
        if !is_sampled
            && trigger.is_some()
            && relation.is_none()
            && operation.template.interest != Interest::Routine
        {
            slot.trigger = trigger.filter(|_| operation.admit_trigger(end));
            self.losses.triggers_suppressed += u64::from(slot.trigger.is_none());
        }
        if is_sampled || slot.trigger.is_some() {
            // The error is only borrowed, so the span is stored now.
            let span = Slot { threshold, ..slot.clone() };
            slot.record.state = State::Kept;
            self.store_slot(&span, error.copied());
            self.ended.push_back(index);
        } else {
            let state = if error.is_some() { State::Failed } else { State::Succeeded };
            self.recorder.push(Record { state, ..slot.record });
            self.slab.release(index);
        }
    }

    /// Triggers the traces of the requests that are live now.
    pub fn handle_failover(&mut self, now: Instant) {
        self.failover = now;
    }

    /// The time of the last failover.
    pub fn last_failover(&self) -> Instant {
        self.failover
    }

    /// All operations.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// Where the spans come from.
    pub fn source(&self) -> &Source {
        &self.source
    }

    /// The number of live spans.
    pub fn live(&self) -> usize {
        self.slab.used() - self.ended.len()
    }

    /// The traces of the spans that are live or not stored yet. This is slow.
    pub fn open_traces(&self) -> impl Iterator<Item = TraceId> {
        self.slab.traces()
    }

    /// What was lost so far.
    pub fn losses(&self) -> Losses {
        self.losses
    }

    /// The time from which the flight recorder is complete; `None` if it has overwritten nothing.
    pub fn recorded_since(&self) -> Option<Instant> {
        self.recorder.oldest_if_full().map(|record| record.end)
    }
}

/// Counts the latency of a request, and returns the usual one in nanoseconds.
#[inline(always)]
fn time(operations: &mut [Operation], id: OperationId, latency: Duration) -> Option<u64> {
    let usual = operations[usize::from(id.0)].update_usual(latency);
    histogram(operations, id)?.record(latency, None);
    usual
}

#[inline(always)]
fn histogram(operations: &mut [Operation], id: OperationId) -> Option<&mut Histogram> {
    let id =
        if operations[usize::from(id.0)].histogram.is_some() { id } else { OperationId::OTHER };
    operations[usize::from(id.0)].histogram.as_mut()
}

#[inline(always)]
fn is_slow(latency: Duration, usual_nanos: Option<u64>, factor: u64) -> bool {
    usual_nanos.is_some_and(|usual| latency.as_nanos() / factor > usual)
}
