//! A soak test in the simulator: checks that memory use does not grow. Runs the program in `tests/sim`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use harness::number;
use serde_json::Value;

use crate::figures::Figures;
use crate::{Arguments, checkout};

const FULL: u64 = 10_000_000;
const QUICK: u64 = 1_000_000;

/// All figures of `scripts/bench soak`.
///
/// # Errors
/// If the program cannot be built, or fails.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let commands = args.choose(QUICK, FULL);
    figures.condition(
        "soak",
        format!("3 nodes and their disks in one process, {commands} SETs of 512 bytes"),
    );
    eprintln!("building tests/sim; the full soak test then takes about ten minutes");
    let mut cargo = checkout::cargo(&format!("run --release -p sim --bin soak -- {commands}"))?;
    let mut soak = cargo.stdout(Stdio::piped()).spawn()?;
    let output = soak.stdout.take().context("no output of the soak test")?;
    let mut parts = Vec::new();
    for line in BufReader::new(output).lines() {
        let part: Value =
            serde_json::from_str(&line?).context("invalid output of the soak test")?;
        eprintln!("{} commands, {} MiB", part["commands"], mebibytes(&part, "resident_bytes")?);
        parts.push(part);
    }
    ensure!(soak.wait()?.success(), "the soak test failed");
    report(&parts, figures)
}

/// The first tenth fills keys, caches and rings; from then on nothing may grow.
fn report(parts: &[Value], figures: &mut Figures) -> Result<()> {
    let settled = parts.get(parts.len() / 10..).context("the soak test has no results")?;
    let (first, second) = settled.split_at(settled.len() / 2);
    let most = |parts: &[Value], name: &str| -> Result<f64> {
        let all: Result<Vec<f64>> = parts.iter().map(|part| mebibytes(part, name)).collect();
        Ok(all?.into_iter().fold(0.0, f64::max))
    };
    let (before, after) = (most(first, "resident_bytes")?, most(second, "resident_bytes")?);
    let last = parts.last().context("the soak test has no results")?;
    figures.add("soak_commands", number(last, "commands")?, "");
    figures.add("soak_refused", number(last, "refused")?, "");
    figures.add("soak_resident_mib", after, "MiB");
    figures.add("soak_growth", after / before, "x").at_most(1.05);
    figures.add("soak_node_data_mib", most(second, "machine_bytes")?, "MiB");
    figures.add("soak_node_cache_mib", most(second, "cached_bytes")?, "MiB");
    figures.add("soak_snapshots", number(last, "snapshots")?, "");
    Ok(())
}

fn mebibytes(part: &Value, name: &str) -> Result<f64> {
    Ok(number(part, name)? / f64::from(1 << 20))
}
