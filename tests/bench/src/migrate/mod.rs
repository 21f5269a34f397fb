//! `scripts/bench migrate`: what clients notice when containers move between virtual machines.

mod clients;
mod drain;
mod failures;
mod gaps;
mod operator;
mod verdict;

use anyhow::Result;

use crate::catalogue::{Measure, run_parts};
use crate::figures::{Figures, Target, percentile};
use crate::{Arguments, checkout};

/// The target of what must not happen.
const NONE: Option<Target> = Some(Target::AtMost(0.0));

pub const PARTS: [(&str, Measure); 4] = [
    ("gaps", gaps::measure),
    ("mixed", gaps::measure_mixed),
    ("failures", failures::measure),
    ("drain", drain::measure),
];

/// The figures of `scripts/bench migrate`, for this image or else the ordinary one. A part that fails is
/// noted in the figures, and the others still run.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    checkout::build_guests()?;
    run_parts(figures, args, &PARTS)
}

/// The number of migrations in each part that counts them.
fn migrations(args: &Arguments) -> usize {
    args.migrations.map_or(args.choose(40, 1_000), usize::from)
}

/// Adds the median, the 99th percentile and the maximum of times, if there are any.
fn add_spread(
    figures: &mut Figures,
    name: &str,
    samples_ms: Vec<f64>,
    targets_ms: Option<[f64; 2]>,
) {
    figures.add(&format!("{name}_samples"), samples_ms.len() as f64, "");
    if samples_ms.is_empty() {
        return;
    }
    for (index, (rank, percent)) in
        [("p50", 50.0), ("p99", 99.0), ("max", 100.0)].iter().enumerate()
    {
        let target = targets_ms.and_then(|it| it.get(index).copied()).map(Target::AtMost);
        figures
            .add(&format!("{name}_{rank}_ms"), percentile(&samples_ms, *percent), "ms")
            .target(target);
    }
}

/// Tells a person who waits how far a part has come.
fn show_progress(done: usize, all: usize) {
    if done.is_multiple_of(100) {
        eprintln!("... {done} of {all} migrations");
    }
}
