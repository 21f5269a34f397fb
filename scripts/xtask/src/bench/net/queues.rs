//! Compares two processors with a queue pair each with a single processor, on the same switch.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;

use super::rig::{Backend, Guest, Rig, SMP_IMAGE, mac};
use super::{FULL, Plan, QUICK, median, number, sent_into_switch};
use crate::bench::conditions;
use crate::bench::figures::{Figures, Target};
use crate::bench::meter::processor_time;
use launcher::{image, interrupt, script};

const PAIRS: usize = 2;
/// The number of flows, which are distributed among the queue pairs.
const FLOWS: f64 = 64.0;
/// A frame rate that busy hosts can sustain.
const PACED_RATE: u64 = 20_000;
/// The duration of the idle measurement: processor time has a resolution of 10 ms.
const IDLE_SECONDS: u64 = 5;

/// All figures of `scripts/bench net --smp`.
///
/// # Errors
/// If the image is missing, or a measurement fails. All machines are stopped.
pub(in crate::bench) fn measure(is_quick: bool) -> anyhow::Result<Figures> {
    interrupt::watch()?;
    let root = image::root()?;
    let is_built = root.join("target").join(SMP_IMAGE).exists();
    let build = script::call("image");
    ensure!(is_built, "the SMP image is missing; build it with '{build} --smp'");
    let plan = if is_quick { QUICK } else { FULL };
    let mut figures = Figures::default();
    conditions::note(&mut figures);
    figures.condition("accelerator", "tcg, a thread for each processor of a machine");
    let network = "vhost-user, our switch (one thread), split rings of 256, no offloads";
    figures.condition("network", network);
    figures.condition("frames", "64 bytes with their checksum, bursts of 32, 64 flows");
    figures.condition("rounds", format!("{} of {} s, medians", plan.rounds, plan.seconds));
    rates(1, ["idle_percent_1", "pps_64_sent_1", "pps_64_delivered_1"], &plan, &mut figures)?;
    let names = ["idle_percent_2", "pps_64_sent_2", "pps_64_delivered_2"];
    let rig = rates(PAIRS, names, &plan, &mut figures)?;
    spread(&rig, &plan, &mut figures)?;
    steered(&rig, &plan, &mut figures)?;
    Ok(figures)
}

/// Measures idle processor use, sent and delivered packets of machines with this number of processors.
/// Returns the running machines.
fn rates(
    processors: usize,
    [idle, sent, delivered]: [&'static str; 3],
    plan: &Plan,
    figures: &mut Figures,
) -> anyhow::Result<Rig> {
    let rig = Rig::with_guests(2, Guest::Several(processors), Backend::VhostUser)?;
    // The switch learns both addresses first, so that no frame is flooded.
    rig.measure(1, &format!("echo {} count=10", mac(2)))?;
    figures.add(idle, idle_percent(&rig)?, "%", None);
    let command = format!("generate {} seconds={} flows={FLOWS}", mac(2), plan.seconds);
    let rate = median(plan, |_| number(&rig.measure(1, &command)?, "delivered_pps"))?;
    figures.add(delivered, rate, "1/s", None);
    let words = format!(" flows={FLOWS}");
    let rate = median(plan, |_| sent_into_switch(&rig, plan, &words))?;
    figures.add(sent, rate, "1/s", None);
    Ok(rig)
}

/// The processor use of an idle machine, in percent of one core.
fn idle_percent(rig: &Rig) -> anyhow::Result<f64> {
    // After receiving frames a machine polls for a while.
    std::thread::sleep(Duration::from_millis(500));
    let before = processor_time(rig.machine(2)?)?;
    std::thread::sleep(Duration::from_secs(IDLE_SECONDS));
    let used = (processor_time(rig.machine(2)?)? - before).as_secs_f64();
    Ok(used / IDLE_SECONDS as f64 * 100.0)
}

/// Checks that flows are distributed among both queue pairs, and that each uses only one.
fn spread(rig: &Rig, plan: &Plan, figures: &mut Figures) -> anyhow::Result<()> {
    figures.condition("paced run", format!("{FLOWS} flows, {PACED_RATE} frames a second"));
    rig.ask(2, "flowsink")?;
    let (to, seconds) = (mac(2), plan.seconds);
    let command = format!("generate {to} seconds={seconds} flows={FLOWS} rate={PACED_RATE}");
    let result = rig.measure(1, &command)?;
    figures.add("paced_sent", number(&result, "sent")?, "", None);
    figures.add("paced_lost", number(&result, "lost")?, "", Some(Target::AtMost(0.0)));
    figures.add("paced_reordered", number(&result, "reordered")?, "", Some(Target::AtMost(0.0)));
    let [frames_0, frames_1] = each_pair(rig, "run_frames")?;
    figures.add("paced_frames_pair_0", frames_0, "", Some(Target::AtLeast(1.0)));
    figures.add("paced_frames_pair_1", frames_1, "", Some(Target::AtLeast(1.0)));
    // A flow on both pairs is counted twice.
    let flows: f64 = each_pair(rig, "flows")?.iter().sum();
    figures.add("paced_flows", flows, "", Some(Target::AtMost(FLOWS)));
    rig.ask(2, "sink")?;
    Ok(())
}

/// Checks that a TCP connection arrives at the queue pair of the processor that serves it.
fn steered(rig: &Rig, plan: &Plan, figures: &mut Figures) -> anyhow::Result<()> {
    let sink = rig.ask(2, "tcp sink")?;
    let address = sink["address"].as_str().unwrap_or_default();
    let result =
        rig.measure(1, &format!("tcp source {address} {} {}", sink["port"], plan.seconds))?;
    ensure!(result["delivered"] == result["sent"], "bytes were lost: {result}");
    ensure!(result["misplaced"] == 0, "bytes arrived in the wrong place: {result}");
    let [served, handed_over] = each_pair(rig, "foreign")?;
    figures.add("tcp_frames_pair_0", served, "", Some(Target::AtLeast(1.0)));
    figures.add("tcp_frames_pair_1", handed_over, "", None);
    Ok(())
}

/// A counter of each queue pair of the second machine.
fn each_pair(rig: &Rig, name: &str) -> anyhow::Result<[f64; PAIRS]> {
    let pairs = rig.ask(2, "pairs")?;
    let pairs = pairs.as_array().context("invalid answer to 'pairs'")?;
    let each = pairs.iter().map(|pair: &Value| number(pair, name));
    let each = each.collect::<anyhow::Result<Vec<_>>>()?;
    let count = each.len();
    each.try_into()
        .map_err(|_| anyhow::anyhow!("the machine uses {count} queue pairs instead of {PAIRS}"))
}
