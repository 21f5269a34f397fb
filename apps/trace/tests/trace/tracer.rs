//! Live spans, the flight recorder and its triggers.

use base::limits::{TRACE_ANNOTATIONS_MAX, TRACE_LIVE_SPANS_MIN};
use base::{ClusterId, Duration, Instant, NodeId};
use trace::otlp::{self, Signal, Source};
use trace::{
    Annotation, Capacity, ClusterClock, Interest, OperationId, Policy, Relation, SamplingDecision,
    Span, SpanError, SpanKind, Template, Threshold, Trace, Tracer, keys,
};

const TEMPLATE: Template =
    Template { kind: SpanKind::Internal, interest: Interest::Normal, attributes: &[] };
const ERROR: SpanError<'_> =
    SpanError { kind: "OOM", message: "full", stack: &[0x20_1234, 0x20_5678] };
const RECORDS: usize = 100;

fn new(policy: Policy) -> (Tracer, OperationId) {
    let node = NodeId::new(1).unwrap();
    let capacity = Capacity {
        live_spans: TRACE_LIVE_SPANS_MIN,
        histograms: 2,
        recorder_bytes: 64 * RECORDS,
        store_bytes: 1 << 20,
    };
    let clock = ClusterClock::new(node, 0, Instant::ORIGIN);
    let mut tracer = Tracer::new(Source::of_node(ClusterId(1), node), clock, capacity, policy, 1);
    tracer.store.enable_export();
    let operation = tracer.operation("work", TEMPLATE);
    (tracer, operation)
}

fn unsampled() -> (Tracer, OperationId) {
    new(Policy::Fixed(Threshold::from_ratio(0, 1)))
}

fn at(millis: u64) -> impl Fn() -> Instant {
    move || Instant::from_millis(millis)
}

fn finished(tracer: &mut Tracer) -> Vec<u8> {
    while tracer.poll_kept().is_some() {}
    tracer.store.take_queued(usize::MAX).bytes
}

fn request(tracer: &mut Tracer, operation: OperationId, start: u64, end: u64) {
    let span = tracer.start_root(operation, at(start));
    tracer.end(span, at(end));
}

#[test]
fn a_stale_handle_does_nothing() {
    let (mut tracer, work) = new(Policy::ALL);
    let first = tracer.start_root(work, at(1));
    tracer.end(first, at(2));
    tracer.end(first, at(3));
    assert_eq!(Span::decode_all(&finished(&mut tracer)).len(), 1);
    let second = tracer.start_root(work, at(4));
    tracer.annotate(first, Annotation::Integer(&"stale", 1));
    tracer.fail(first, ERROR, at(5)());
    assert_eq!((tracer.live(), tracer.context(first)), (1, None));
    tracer.end(second, at(9));
    let batch = finished(&mut tracer);
    let [span] = &Span::decode_all(&batch)[..] else { panic!("one span has ended") };
    assert_eq!((span.duration.as_millis(), span.error(), span.integer("stale")), (5, None, None));
}

#[test]
fn requests_beyond_the_slab_are_counted_and_still_timed() {
    for excess in [0, 1, 20_000] {
        let (mut tracer, work) = new(Policy::ALL);
        let spans: Vec<_> = (0..TRACE_LIVE_SPANS_MIN + excess)
            .map(|_| tracer.start_root(work, at(1 << 30)))
            .collect();
        spans.iter().for_each(|span| tracer.end(*span, at((1 << 30) + 1)));
        assert_eq!(Span::decode_all(&finished(&mut tracer)).len(), TRACE_LIVE_SPANS_MIN);
        assert_eq!((tracer.losses().slab_full, tracer.live()), (excess as u64, 0));
        let histogram = tracer.operations()[1].histogram.as_ref().unwrap();
        assert_eq!(histogram.sum_nanos(), 1_000_000 * spans.len() as u128);
    }
}

#[test]
fn annotations_beyond_the_limit_are_counted() {
    for (excess, dropped) in [(0, None), (1, Some(1)), (200, Some(200))] {
        let (mut tracer, work) = new(Policy::ALL);
        let span = tracer.start_root(work, at(0));
        (0..TRACE_ANNOTATIONS_MAX + excess)
            .for_each(|_| tracer.annotate(span, Annotation::Event(&"step", at(1)())));
        tracer.end(span, at(2));
        let json: serde_json::Value =
            otlp::to_json(Signal::Traces, &finished(&mut tracer)).parse().unwrap();
        let span = &json["resourceSpans"][0]["scopeSpans"][0]["spans"][0];
        assert_eq!(span["events"].as_array().unwrap().len(), TRACE_ANNOTATIONS_MAX);
        assert_eq!(span["droppedAttributesCount"].as_u64(), dropped);
    }
}

#[test]
fn a_span_that_follows_does_not_extend_the_trace() {
    let (mut tracer, work) = new(Policy::ALL);
    let root = tracer.start_root(work, at(0));
    let later =
        tracer.start_child(work, &tracer.context(root).unwrap(), Relation::FollowsFrom, at(1));
    let its_child =
        tracer.start_child(work, &tracer.context(later).unwrap(), Relation::ChildOf, at(2));
    for (span, end) in [(root, 5), (its_child, 80), (later, 90)] {
        tracer.end(span, at(end));
    }
    let batch = finished(&mut tracer);
    let trace = Trace::assemble(&Span::decode_all(&batch));
    assert_eq!((trace.duration(), trace.rows[2].depth), (Duration::from_millis(5), 2));
}

#[test]
fn errors_trigger_ten_traces_per_second_without_a_threshold() {
    let (mut tracer, work) = unsampled();
    for (second, errors) in [(0, 10), (1, 11), (2, 5_000)] {
        for _ in 0..errors {
            let span = tracer.start_root(work, at(1_000 * second));
            tracer.fail(span, ERROR, at(1_000 * second)());
        }
        let batch = finished(&mut tracer);
        let spans = Span::decode_all(&batch);
        assert_eq!(
            (spans.len(), spans[0].threshold(), spans[0].text(keys::TRIGGER)),
            (10, None, Some("error"))
        );
        assert_eq!(
            (spans[0].error(), spans[0].stack_trace()),
            (Some(("OOM", "full")), Some("0x201234\n0x205678\n"))
        );
    }
    assert_eq!(
        (tracer.losses().triggers_suppressed, tracer.operations()[1].estimated_thousandths),
        (4_991, 0)
    );
}

#[test]
fn an_outlier_and_a_failover_trigger_their_traces() {
    let (mut tracer, work) = unsampled();
    (0..100).for_each(|_| request(&mut tracer, work, 0, 2));
    request(&mut tracer, work, 0, 15);
    request(&mut tracer, work, 0, 50);
    tracer.handle_failover(at(61)());
    request(&mut tracer, work, 60, 62);
    request(&mut tracer, work, 62, 64);
    let batch = finished(&mut tracer);
    let spans = Span::decode_all(&batch).into_iter();
    let found: Vec<_> =
        spans.map(|span| (span.end_unix_nanos() / 1_000_000, span.text(keys::TRIGGER))).collect();
    assert_eq!(found, [(50, Some("latency")), (62, Some("failover"))]);
}

#[test]
fn a_deferred_trace_is_kept_with_its_children_if_it_fails() {
    let (mut tracer, work) = new(Policy::PerSecond(1.try_into().unwrap()));
    (0..10_000).for_each(|_| request(&mut tracer, work, 0, 1));
    finished(&mut tracer);
    for fails in [false, true] {
        let root = tracer.start_root(work, at(2));
        let context = tracer.context(root).unwrap();
        assert_eq!(context.decision, SamplingDecision::DeferredToServer);
        let child = tracer.start_child(work, &context, Relation::ChildOf, at(2));
        tracer.end(child, at(3));
        if fails {
            tracer.fail(root, ERROR, at(3)())
        } else {
            tracer.end(root, at(3))
        }
        let thresholds: Vec<_> =
            Span::decode_all(&finished(&mut tracer)).iter().map(Span::threshold).collect();
        assert_eq!(thresholds, if fails { &[Some(Threshold::ALWAYS), None][..] } else { &[] });
    }
}

#[test]
fn thresholds_estimate_the_number_of_requests() {
    let (mut tracer, work) = new(Policy::PerSecond(20.try_into().unwrap()));
    for start in 0..300_000 {
        let span = tracer.start_root(work, at(start));
        match start % 100 {
            0..5 => tracer.fail(span, ERROR, at(start + 1)()),
            slot => tracer.end(span, at(start + if slot == 50 { 30 } else { 1 })),
        }
        tracer.poll_kept();
    }
    let operation = &tracer.operations()[1];
    assert!(operation.triggered > 2_000 && operation.sampled < 20_000);
    assert!(
        (operation.estimated_thousandths / 1_000).abs_diff(300_000) < 12_000,
        "{}",
        operation.estimated_thousandths
    );
}

#[test]
fn the_recorder_has_the_latest_requests_and_each_is_kept_once() {
    let (mut tracer, work) = unsampled();
    (0..250).for_each(|start| request(&mut tracer, work, start, start + 1));
    assert_eq!(tracer.recorded_since(), Some(at(151)()));
    let kept = (1..20).flat_map(|second| tracer.keep_recorded(None, 100, at(1_000 * second)()));
    assert!(kept.map(|kept| kept.start.as_millis()).eq((150..250).rev()));
}

#[test]
fn further_operations_share_one_histogram() {
    let (mut tracer, _) = unsampled();
    for name in 0..1_000 {
        let operation = tracer.operation(&name.to_string(), TEMPLATE);
        request(&mut tracer, operation, 0, 1);
    }
    assert!(tracer.poll_kept().is_none());
    let counts = tracer
        .operations()
        .iter()
        .filter_map(|operation| Some(operation.histogram.as_ref()?.count()));
    assert_eq!((counts.collect::<Vec<_>>(), tracer.operations().len()), (vec![999, 0, 1], 256));
}

#[test]
fn spans_that_end_together_are_each_counted_once() {
    let (mut tracer, work) = new(Policy::Fixed(Threshold::from_ratio(1, 10)));
    let operations = [work, tracer.operation("rest", TEMPLATE)];
    let spans: Vec<_> = (0..1_000)
        .map(|number| tracer.start_root(operations[number / 50 % 2], at(number as u64 / 20 % 2)))
        .collect();
    let sampled = spans.iter().filter(|span| tracer.context(**span).unwrap().is_sampled()).count();
    tracer.end_all(&spans.repeat(2), at(3)());
    assert_eq!((Span::decode_all(&finished(&mut tracer)).len(), tracer.live()), (sampled, 0));
    for histogram in tracer.operations()[1..].iter().flat_map(|operation| &operation.histogram) {
        assert_eq!((histogram.count(), histogram.sum_nanos()), (500, 1_250_000_000));
    }
}

#[test]
fn any_number_of_open_spans_leaves_all_slots_free() {
    let (mut tracer, work) = unsampled();
    let mut spans: Vec<_> = (0..100_000).map(|_| tracer.open(work, None, at(1)())).collect();
    let other = tracer.start_root(work, at(2));
    assert!(tracer.context(other).is_some() && tracer.live() == 100_001);
    assert!(spans.iter_mut().all(|span| tracer.close(span, false, at(3)()).is_none()));
    assert_eq!((tracer.live(), tracer.losses()), (1, trace::Losses::default()));
}

#[test]
fn a_shared_trace_keeps_recorded_and_later_spans_up_to_a_limit() {
    for (later, kept) in [(127, 127), (128, 127), (10_000, 127)] {
        let (mut tracer, work) = unsampled();
        let parent = tracer.open(work, None, at(1)()).context;
        let is_kept = |tracer: &mut Tracer, is_shared| {
            let mut span = tracer.open(work, Some(&parent), at(1)());
            span.is_shared = is_shared;
            tracer.close(&mut span, false, at(2)()).is_some()
        };
        assert!(!is_kept(&mut tracer, true) && !is_kept(&mut tracer, false));
        tracer.keep_shared(parent.trace_id);
        assert_eq!(tracer.store.added(), 1);
        assert_eq!((0..later).filter(|_| is_kept(&mut tracer, true)).count(), kept);
    }
}
