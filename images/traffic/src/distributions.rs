//! Latencies of the node as summaries and histograms.

use alloc::string::String;
use core::fmt::Display;

use histogram::Durations;
use telemetry::{Page, Seconds};

use crate::Latencies;

/// Adds the samples of a summary: median, 99th percentile, sum and count.
pub fn summary(page: &mut Page, name: &str, labels: &str, latencies: &Latencies) {
    for (quantile, per_mille) in [("0.5", 500), ("0.99", 990)] {
        let Some(nanos) = latencies.quantiles().percentile_ns(per_mille) else { continue };
        page.sample(name, &with(labels, "quantile", quantile), Seconds(nanos));
    }
    totals(page, name, labels, latencies.sum_ns(), latencies.count());
}

/// Adds the samples of a histogram: its buckets, sum and count.
pub fn histogram(page: &mut Page, name: &str, labels: &str, latencies: &Latencies) {
    buckets(page, name, labels, &mut latencies.cumulative(), latencies.count());
    totals(page, name, labels, latencies.sum_ns(), latencies.count());
}

/// Adds the samples of a histogram that reaches to several seconds.
pub fn durations(page: &mut Page, name: &str, labels: &str, durations: &Durations) {
    buckets(page, name, labels, &mut durations.cumulative(), durations.count());
    totals(page, name, labels, durations.sum_ns(), durations.count());
}

fn buckets(
    page: &mut Page,
    name: &str,
    labels: &str,
    cumulative: &mut dyn Iterator<Item = (u64, u64)>,
    total: u64,
) {
    let bucket = alloc::format!("{name}_bucket");
    for (bound, count) in cumulative {
        page.sample(&bucket, &with(labels, "le", Seconds(bound)), count);
    }
    page.sample(&bucket, &with(labels, "le", "+Inf"), total);
}

fn totals(page: &mut Page, name: &str, labels: &str, sum_ns: u64, count: u64) {
    page.sample(&alloc::format!("{name}_sum"), labels, Seconds(sum_ns));
    page.sample(&alloc::format!("{name}_count"), labels, count);
}

/// Adds a label to others.
fn with(labels: &str, name: &str, value: impl Display) -> String {
    let separator = if labels.is_empty() { "" } else { "," };
    alloc::format!("{labels}{separator}{name}=\"{value}\"")
}
