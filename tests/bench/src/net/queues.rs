//! Compares two processors with a queue pair each with a single processor, on the same switch.

use std::time::Duration;

use anyhow::{Context, Result};
use harness::number;
use serde_json::Value;

use super::rig::{Backend, Guest, Rig, mac};
use super::{FULL, Plan, QUICK, median_of_rounds, sent_into_switch};
use crate::figures::Figures;
use crate::{Arguments, meter};

const PAIRS: usize = 2;
/// The number of flows, which are distributed among the queue pairs.
const FLOWS: f64 = 64.0;
/// A frame rate that busy hosts can sustain.
const PACED_RATE: u64 = 20_000;
/// The duration of the idle measurement: processor time has a resolution of 10 ms.
const IDLE_SECONDS: u64 = 5;

/// All figures of `scripts/bench net --smp`.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let plan = args.choose(QUICK, FULL);
    figures.condition("accelerator", "tcg, a thread for each processor of a machine");
    let network = "vhost-user, our switch (one thread), split rings of 256, no offloads";
    figures.condition("network", network);
    figures.condition("frames", "64 bytes with their checksum, bursts of 32, 64 flows");
    figures.condition("rounds", format!("{} of {} s, medians", plan.rounds, plan.seconds));
    rates(1, &plan, figures)?;
    let rig = rates(PAIRS, &plan, figures)?;
    spread(&rig, &plan, figures)?;
    steered(&rig, &plan, figures)
}

/// Measures idle processor use, sent and delivered packets of machines with this number of processors.
/// Returns the running machines.
fn rates(processors: usize, plan: &Plan, figures: &mut Figures) -> Result<Rig> {
    let rig = Rig::with_guests(2, Guest::Several(processors), Backend::VhostUser)?;
    rig.learn_addresses()?;
    figures.add(&format!("idle_percent_{processors}"), idle_percent(&rig)?, "%");
    let command = format!("generate {} seconds={} flows={FLOWS}", mac(2), plan.seconds);
    let rate = median_of_rounds(plan, |_| number(&rig.measure(1, &command)?, "delivered_pps"))?;
    figures.add(&format!("pps_64_delivered_{processors}"), rate, "1/s");
    let words = format!(" flows={FLOWS}");
    let rate = median_of_rounds(plan, |_| sent_into_switch(&rig, plan, &words))?;
    figures.add(&format!("pps_64_sent_{processors}"), rate, "1/s");
    Ok(rig)
}

/// The processor use of an idle machine, in percent of one core.
fn idle_percent(rig: &Rig) -> Result<f64> {
    // After receiving frames a machine polls for a while.
    std::thread::sleep(Duration::from_millis(500));
    meter::percent_of(&[rig.machine(2)?], Duration::from_secs(IDLE_SECONDS))
}

/// Checks that flows are distributed among both queue pairs, and that each uses only one.
fn spread(rig: &Rig, plan: &Plan, figures: &mut Figures) -> Result<()> {
    figures.condition("paced run", format!("{FLOWS} flows, {PACED_RATE} frames a second"));
    rig.ask(2, "flowsink")?;
    let (to, seconds) = (mac(2), plan.seconds);
    let command = format!("generate {to} seconds={seconds} flows={FLOWS} rate={PACED_RATE}");
    let result = rig.measure(1, &command)?;
    figures.add("paced_sent", number(&result, "sent")?, "");
    figures.add("paced_lost", number(&result, "lost")?, "").at_most(0.0);
    figures.add("paced_reordered", number(&result, "reordered")?, "").at_most(0.0);
    let [frames_0, frames_1] = each_pair(rig, "run_frames")?;
    figures.add("paced_frames_pair_0", frames_0, "").at_least(1.0);
    figures.add("paced_frames_pair_1", frames_1, "").at_least(1.0);
    // A flow on both pairs is counted twice.
    let flows: f64 = each_pair(rig, "flows")?.iter().sum();
    figures.add("paced_flows", flows, "").at_most(FLOWS);
    rig.ask(2, "sink")?;
    Ok(())
}

/// Checks that a TCP connection arrives at the queue pair of the processor that serves it.
fn steered(rig: &Rig, plan: &Plan, figures: &mut Figures) -> Result<()> {
    super::tcp::transfer(plan, rig, &rig.ask(2, "tcp sink")?)?;
    let [served, handed_over] = each_pair(rig, "foreign")?;
    figures.add("tcp_frames_pair_0", served, "").at_least(1.0);
    figures.add("tcp_frames_pair_1", handed_over, "");
    Ok(())
}

/// A counter of each queue pair of the second machine.
fn each_pair(rig: &Rig, name: &str) -> Result<[f64; PAIRS]> {
    let pairs = rig.ask(2, "pairs")?;
    let pairs = pairs.as_array().context("invalid answer to 'pairs'")?;
    let each = pairs.iter().map(|pair: &Value| number(pair, name));
    let each = each.collect::<Result<Vec<_>>>()?;
    let count = each.len();
    each.try_into()
        .map_err(|_| anyhow::anyhow!("the machine uses {count} queue pairs instead of {PAIRS}"))
}
