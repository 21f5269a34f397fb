//! The headline figures of the network in several runs, each with new machines and a new switch: where the
//! host places their memory and threads matters more than what happens from one second to the next.

use anyhow::Result;
use harness::number;

use super::rig::{Backend, Pace, Rig, mac};
use super::{Plan, affinity, delivered, forwarding_costs};
use crate::figures::{Figures, median, percentile};
use crate::meter;

/// The results of a run.
struct Run {
    delivered_per_second: f64,
    others_percent: f64,
    round_trip_us: f64,
    /// Median and 99th percentile per forwarded frame, if the host has a processor to spare.
    apart_ns: Option<[f64; 2]>,
}

/// Adds the median of each figure, and its worst value.
pub(super) fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    figures.condition("runs", format!("{} on new machines: medians, min and max", plan.runs));
    let runs = (0..plan.runs).map(|_| run(plan)).collect::<Result<Vec<_>>>()?;
    let all = |of: fn(&Run) -> f64| runs.iter().map(of).collect::<Vec<_>>();
    let rates = all(|run| run.delivered_per_second);
    figures.add("pps_64_delivered", median(&rates), "1/s").at_least(1e6);
    figures.add("pps_64_delivered_min", percentile(&rates, 0.0), "1/s").at_least(1e6);
    figures.add("pps_64_delivered_max", percentile(&rates, 100.0), "1/s");
    figures.add("other_processes_percent", percentile(&all(|run| run.others_percent), 100.0), "%");
    let trips = all(|run| run.round_trip_us);
    figures.add("rtt_us_p50_max", percentile(&trips, 100.0), "us").at_most(15.0);

    let (p50, p99): (Vec<_>, Vec<_>) =
        runs.iter().filter_map(|run| run.apart_ns).map(|[p50, p99]| (p50, p99)).unzip();
    if !p50.is_empty() {
        figures.condition("apart", "the forwarder has a processor, sender and switch the rest");
        figures.add("packet_ns_p50_apart", median(&p50), "ns").at_most(300.0);
        figures.add("packet_ns_p50_apart_max", percentile(&p50, 100.0), "ns").at_most(300.0);
        figures.add("packet_ns_p99_apart", median(&p99), "ns").at_most(1e3);
        figures.add("packet_ns_p99_apart_max", percentile(&p99, 100.0), "ns").at_most(1e3);
    }
    Ok(())
}

fn run(plan: &Plan) -> Result<Run> {
    let rig = Rig::with_machines(2, Pace::Free, Backend::VhostUser)?;
    rig.learn_addresses()?;
    let own @ [sender, receiver, switch] = [rig.machine(1)?, rig.machine(2)?, rig.switch()?];
    let (delivered_per_second, others_percent) =
        meter::with_others(&own, || delivered(&rig, plan))?;
    let echo = rig.measure(1, &format!("echo {} count={}", mac(2), plan.echoes))?;
    let round_trip_us = number(&echo, "rtt_ns_p50")? / 1e3;
    let is_apart = affinity::give_processor(receiver, &[sender, switch])?;
    let apart_ns = is_apart.then(|| forwarding_costs(&rig, plan.seconds)).transpose()?;
    Ok(Run { delivered_per_second, others_percent, round_trip_us, apart_ns })
}
