//! The speed of the simulator, with all checkers enabled.

use anyhow::{Context, Result};
use serde_json::Value;

use crate::figures::{Figures, Target};
use crate::{Arguments, checkout};

const SEEDS: &str = "0..2000";
const SEEDS_QUICK: &str = "0..100";

/// The figures taken from the program's output.
const FIGURES: [(&str, &str, Option<Target>); 6] = [
    ("sim_seconds_per_second_3_nodes", "s/s", Some(Target::AtLeast(1_000.0))),
    ("sim_seconds_per_core_second_3_nodes", "s/s", Some(Target::AtLeast(500.0))),
    ("sim_seconds_per_second", "s/s", None),
    ("seeds_per_second", "1/s", None),
    ("failures", "", Some(Target::AtMost(0.0))),
    ("longest_recovery_ms", "ms", None),
];

/// All figures of `scripts/bench sim`.
///
/// # Errors
/// If the simulator cannot be built, or its output is invalid.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let seeds = args.choose(SEEDS_QUICK, SEEDS);
    eprintln!(
        "building the simulator with link-time optimisation; this takes some minutes the first time"
    );
    let run = format!("run --profile swarm --package sim -- --keep-going --json --seeds {seeds}");
    let output = checkout::cargo(&run)?.output()?;
    // Failed seeds are reported in the figures.
    let printed: Value =
        serde_json::from_slice(&output.stdout).context("invalid output of the simulator")?;
    figures.condition(
        "sim",
        format!("seeds {seeds}, one run at a time on each core, all checkers on"),
    );
    figures.add_printed(&printed, &FIGURES).context("the simulator")
}
