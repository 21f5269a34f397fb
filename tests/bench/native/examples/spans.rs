//! The cost of a span on the host: ours, `fastrace` and the OpenTelemetry SDK, in alternating rounds. Each
//! library reads its usual clock, and none exports. Prints a flat JSON object.
#![forbid(unsafe_code)]

use std::alloc::System;

use base::{Duration, Instant, Prng};
use fastrace::collector::{Config, Reporter, SpanContext, SpanRecord};
use fastrace::local::LocalSpan;
use opentelemetry::KeyValue;
use opentelemetry::trace::{Span, Tracer, TracerProvider};
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider};
use pktgen::span_cost::{CASES, SPANS, SpanCost, medians, time};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use trace::Histogram;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const ROUNDS: usize = 1_001;
const ATTRIBUTES: [(&str, &str); 4] =
    [("a", "value"), ("b", "value"), ("c", "value"), ("d", "value")];

struct Discard;

impl Reporter for Discard {
    fn report(&mut self, _: Vec<SpanRecord>) {}
}

/// The clock of a node: the time-stamp counter, scaled with 32 fractional bits.
fn clock() -> impl Fn() -> Instant + Copy {
    #[allow(clippy::disallowed_methods, reason = "it calibrates the clock")]
    let (started, origin) = (std::time::Instant::now(), safe_arch::read_timestamp_counter());
    let cycles = move || u128::from(safe_arch::read_timestamp_counter().saturating_sub(origin));
    std::thread::sleep(std::time::Duration::from_millis(200));
    let scale = ((started.elapsed().as_nanos() << 32) / cycles()) as u64;
    move || Instant::from_nanos(((cycles() * u128::from(scale)) >> 32) as u64)
}

/// Local spans, the fastest kind: sampled, with attributes, and not sampled.
fn of_fastrace(now: impl Fn() -> Instant + Copy) -> [u64; 3] {
    let within = |is_sampled, measure: &dyn Fn() -> u64| {
        let root = fastrace::Span::root("root", SpanContext::random().sampled(is_sampled));
        let _parent = root.set_local_parent();
        measure()
    };
    let plain = || time(now, || drop(LocalSpan::enter_with_local_parent("work")));
    let annotated = || {
        time(now, || {
            drop(LocalSpan::enter_with_local_parent("work").with_properties(|| ATTRIBUTES))
        })
    };
    let times = [within(true, &plain), within(true, &annotated), within(false, &plain)];
    fastrace::flush();
    times
}

fn of_sdk([on, off]: &[SdkTracer; 2], now: impl Fn() -> Instant + Copy) -> [u64; 3] {
    let annotated = || {
        on.start("work").set_attributes(ATTRIBUTES.map(|(key, value)| KeyValue::new(key, value)))
    };
    [
        time(now, || on.start("work").end()),
        time(now, annotated),
        time(now, || off.start("work").end()),
    ]
}

/// The largest error of p99.9 in percent, for 20 samples of a Pareto distribution with shape 1.1.
fn histogram_error() -> f64 {
    let error = |seed| {
        let (mut prng, mut histogram) = (Prng::new(seed), Histogram::default());
        let draw = |_| (1e5 / (prng.next_u64() as f64 / u64::MAX as f64).powf(1.0 / 1.1)) as u64;
        let mut values: Vec<u64> = (0..1_000_000).map(draw).collect();
        values.iter().for_each(|nanos| histogram.record(Duration::from_nanos(*nanos), None));
        let exact = *values.select_nth_unstable(998_999).1 as f64;
        100.0
            * (histogram.quantile(999).expect("it has values").as_nanos() as f64 / exact - 1.0)
                .abs()
    };
    (0..20).map(error).fold(0.0, f64::max)
}

fn main() {
    let (now, mut cost) = (clock(), SpanCost::default());
    fastrace::set_reporter(Discard, Config::default());
    let sdk = [Sampler::AlwaysOn, Sampler::AlwaysOff]
        .map(|sampler| SdkTracerProvider::builder().with_sampler(sampler).build().tracer("bench"));
    let (mut ours, mut allocations, mut fast, mut official) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let region = Region::new(ALLOCATOR);
        let (round, change) = (cost.round(now), region.change());
        allocations.push([(change.allocations + change.reallocations) as u64]);
        ours.push(round);
        fast.push(of_fastrace(now));
        official.push(of_sdk(&sdk, now));
    }
    let mut figures = serde_json::Map::new();
    for (library, times) in [
        ("span", &medians(&mut ours)[..]),
        ("fastrace", &medians(&mut fast)),
        ("sdk", &medians(&mut official)),
    ] {
        for (case, nanos) in CASES.iter().zip(times) {
            figures.insert(format!("{library}_{case}_ns"), (*nanos as f64 / SPANS as f64).into());
        }
    }
    figures.insert("allocations_per_round".into(), medians(&mut allocations)[0].into());
    figures.insert("p999_error_percent".into(), histogram_error().into());
    println!("{}", serde_json::Value::Object(figures));
}
