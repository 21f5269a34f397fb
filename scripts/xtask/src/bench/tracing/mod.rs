//! What tracing costs, and how accurate it is.

mod accuracy;
mod export;

use std::path::PathBuf;

use anyhow::Context;

use super::figures::Target::AtMost;
use super::figures::{Figures, Target, percentile};
use super::{core, instructions, load, machines, net};
use launcher::cluster::client;
use launcher::cluster::state::Description;
use launcher::cluster::up::Options;
use launcher::{clock, interrupt};

/// The figures of `tests/bench/examples/spans.rs`.
const NATIVE: [(&str, &str, Option<Target>); 15] = [
    ("span_sampled_ns", "ns", Some(AtMost(25.0))),
    ("span_attributes_ns", "ns", Some(AtMost(40.0))),
    ("span_unsampled_ns", "ns", Some(AtMost(3.0))),
    ("span_recorded_ns", "ns", Some(AtMost(25.0))),
    ("span_batched_ns", "ns", None),
    ("span_clock_ns", "ns", None),
    ("span_storing_ns", "ns", None),
    ("fastrace_sampled_ns", "ns", None),
    ("fastrace_attributes_ns", "ns", None),
    ("fastrace_unsampled_ns", "ns", None),
    ("sdk_sampled_ns", "ns", None),
    ("sdk_attributes_ns", "ns", None),
    ("sdk_unsampled_ns", "ns", None),
    ("allocations_per_round", "", Some(AtMost(0.0))),
    ("p999_error_percent", "%", Some(AtMost(1.0))),
];
const IN_GUEST: [&str; 7] = [
    "guest_sampled_ns",
    "guest_attributes_ns",
    "guest_unsampled_ns",
    "guest_recorded_ns",
    "guest_batched_ns",
    "guest_clock_ns",
    "guest_storing_ns",
];

/// All figures of `scripts/bench trace`.
///
/// # Errors
/// If a program cannot be built, a node does not start, or a request fails. All machines are stopped.
pub fn measure(is_quick: bool, against: Option<PathBuf>) -> anyhow::Result<Figures> {
    machines::measured(|figures| {
        figures.condition(
            "spans",
            "1,000 in a row; medians of 1,001 rounds on the host, of 101 in a guest",
        );
        figures.add_printed(&core::run(&["--example", "spans"])?, &NATIVE)?;
        let guest = net::ask_guest("spans")?;
        for name in IN_GUEST {
            let case = name.split('_').nth(1).unwrap_or_default();
            figures.add(
                name,
                guest[case].as_f64().context("no result from the guest")?,
                "ns",
                None,
            );
        }
        instructions::measure_tracing(figures, is_quick)?;
        machines::forget()?;
        let description = machines::boot(machines::NAME, &Options::default())?;
        throughput(figures, &description, if is_quick { 2 } else { 40 })?;
        accuracy::measure(figures, &description, if is_quick { 20 } else { 500 })?;
        export::measure(figures, if is_quick { 2 } else { 20 })?;
        if let Some(other) = against {
            let more = description.image.metadata()?.len() as f64 - other.metadata()?.len() as f64;
            figures.add("image_more_kib", more / 1024.0, "KiB", Some(AtMost(150.0)));
        }
        Ok(())
    })
}

/// Measures with 1 % sampled and with tracing off, in turns on the same nodes. Returns the medians of both,
/// and that of their ratio in each pair.
pub(super) fn alternate(
    description: &Description,
    pairs: usize,
    mut measure: impl FnMut() -> anyhow::Result<f64>,
) -> anyhow::Result<[f64; 3]> {
    let mut samples: [Vec<f64>; 3] = Default::default();
    measure()?;
    for pair in 0..pairs {
        interrupt::check()?;
        for side in [pair % 2, 1 - pair % 2] {
            set_sampling(description, ["1%", "off"][side])?;
            samples[side].push(measure()?);
        }
        samples[2].push(samples[0][pair] / samples[1][pair]);
    }
    Ok(samples.map(|mut samples| percentile(&mut samples, 50.0)))
}

fn set_sampling(description: &Description, sampling: &str) -> anyhow::Result<()> {
    let mut ports = description.node_numbers().map(|node| description.http_port(node));
    ports.try_for_each(|port| client::put(port, "/v1/tracing/sampling", sampling))
}

fn throughput(
    figures: &mut Figures,
    description: &Description,
    pairs: usize,
) -> anyhow::Result<()> {
    eprintln!("measuring writes per second");
    figures.condition(
        "writes",
        format!("3 nodes, {pairs} pairs of 8,000 SETs, 8 connections, 8 in flight on each"),
    );
    let mut clients = load::connect(machines::leader_port(description)?, 8)?;
    let [on, off, ratio] = alternate(description, pairs, || {
        let started = clock::now();
        let count = load::execute(&mut clients, 8_000, 8, |number| {
            redis::Cmd::set(number % 1_000, "0123456789abcdef")
        })?;
        Ok(count as f64 / started.elapsed().as_secs_f64())
    })?;
    figures.add("sets_per_second_traced", on, "/s", None);
    figures.add("sets_per_second_untraced", off, "/s", None);
    figures.add("tracing_slower_percent", 100.0 * (1.0 - ratio), "%", None);
    Ok(())
}
