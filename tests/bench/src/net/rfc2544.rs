//! Zero-loss rate and latency for the frame sizes of RFC 2544, through our switch.

use anyhow::{Context, Result, ensure};
use harness::number;
use serde_json::Value;

use super::Plan;
use super::rig::{Backend, Pace, Rig, mac};
use crate::figures::Figures;

/// The frame sizes in bytes.
const SIZES: [u64; 7] = [64, 128, 256, 512, 1024, 1280, 1518];

/// The duration of a trial. The RFC demands a minute, which would take hours.
const FULL_MS: u64 = 2_000;
const QUICK_MS: u64 = 100;

/// Runs the packet generator's RFC 2544 test.
pub(super) fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    let millis = if plan.is_searching { FULL_MS } else { QUICK_MS };
    figures.condition(
        "rfc2544",
        format!(
            "trials of {millis} ms (the RFC: 60 s); latencies there and back, at 90 % of the rate"
        ),
    );
    let rig = Rig::with_machines(2, Pace::Free, Backend::VhostUser)?;
    rig.learn_addresses()?;
    let table = rig.measure(1, &format!("rfc2544 {} ms={millis}", mac(2)))?;
    let rows = table.as_array().context("invalid answer to 'rfc2544'")?;
    ensure!(rows.len() == SIZES.len(), "missing frame sizes: {table}");
    for (row, size) in rows.iter().zip(SIZES) {
        ensure!(row["size"] == size, "unexpected frame sizes: {table}");
        add(row, size, figures)?;
    }
    Ok(())
}

fn add(row: &Value, size: u64, figures: &mut Figures) -> Result<()> {
    let [pps, gbit, p50, p99] =
        &["pps", "gbit", "us_p50", "us_p99"].map(|it| format!("rfc2544_{size}_{it}"));
    figures.add(pps, number(row, "zero_loss_pps")?, "1/s");
    figures.add(gbit, number(row, "mbit_per_second")? / 1e3, "Gbit/s");
    // On a busy host there may be no zero-loss rate, and then there is no latency.
    for (name, field) in [(p50, "rtt_ns_p50"), (p99, "rtt_ns_p99")] {
        if let Some(nanos) = row[field].as_f64() {
            figures.add(name, nanos / 1e3, "us");
        }
    }
    Ok(())
}
