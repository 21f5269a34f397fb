//! Raft on virtual machines: elections, failures, planned stops, and restarts with a long log.

use super::figures::{Figures, Target, percentile};
use super::{load, machines};
use launcher::cluster::launch;
use launcher::cluster::state::Description;
use launcher::interrupt;

/// The number of repetitions.
struct Plan {
    small_failovers: usize,
    large_failovers: usize,
    stops: usize,
    /// Log entries before the restart.
    entries: u64,
}

const FULL: Plan = Plan { small_failovers: 30, large_failovers: 50, stops: 20, entries: 1_000_000 };
const QUICK: Plan = Plan { small_failovers: 3, large_failovers: 3, stops: 3, entries: 50_000 };

const SMALL: u16 = 3;
const LARGE: u16 = 32;

/// All figures of `scripts/bench raft`.
///
/// # Errors
/// If a measurement fails. All machines are stopped.
pub fn measure(is_quick: bool) -> anyhow::Result<Figures> {
    let plan = if is_quick { QUICK } else { FULL };
    machines::measured(|figures| measure_all(&plan, figures))
}

fn measure_all(plan: &Plan, figures: &mut Figures) -> anyhow::Result<()> {
    let (small, _) = machines::timed_start(SMALL)?;
    figures.condition("accelerator", format!("{:?}", small.accel).to_lowercase());
    figures.condition("network", format!("{:?}", small.net).to_lowercase());
    planned_stops(plan, &small, figures)?;
    let mut failovers = machines::failovers(&small, plan.small_failovers)?;
    let spans = &mut failovers.spans_ms;
    figures.condition("failovers of 3 nodes", spans.len());
    figures.add("failover_3_p50_ms", percentile(spans, 50.0), "ms", Some(Target::AtMost(100.0)));
    figures.add("failover_3_p99_ms", percentile(spans, 99.0), "ms", Some(Target::AtMost(250.0)));
    restart(plan, &small, figures)?;
    let (large, _) = machines::timed_start(LARGE)?;
    let mut failovers = machines::failovers(&large, plan.large_failovers)?;
    let (spans, elections) = (&mut failovers.spans_ms, &mut failovers.elections_ms);
    figures.condition("failovers of 32 nodes", spans.len());
    figures.add("failover_32_p50_ms", percentile(spans, 50.0), "ms", Some(Target::AtMost(250.0)));
    figures.add("failover_32_p99_ms", percentile(spans, 99.0), "ms", Some(Target::AtMost(500.0)));
    figures.add(
        "election_32_p50_ms",
        percentile(elections, 50.0),
        "ms",
        Some(Target::AtMost(30.0)),
    );
    figures.add(
        "election_32_p99_ms",
        percentile(elections, 99.0),
        "ms",
        Some(Target::AtMost(100.0)),
    );
    Ok(())
}

/// Shuts the leader down while a client writes through another node.
fn planned_stops(
    plan: &Plan,
    description: &Description,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let mut gaps = Vec::new();
    for _ in 0..plan.stops {
        interrupt::check()?;
        let leader = machines::leader(description)?;
        let other = leader % description.founders + 1;
        let stop = || launch::stop_node(leader);
        let gap = load::longest_gap(description.resp_port(other), stop)?;
        gaps.push(gap.as_secs_f64() * 1_000.0);
        machines::restart(description, leader)?;
    }
    figures.condition("planned stops of 3 nodes", gaps.len());
    figures.add(
        "planned_stop_gap_p50_ms",
        percentile(&mut gaps, 50.0),
        "ms",
        Some(Target::AtMost(50.0)),
    );
    figures.add("planned_stop_gap_max_ms", percentile(&mut gaps, 100.0), "ms", None);
    Ok(())
}

/// Kills all nodes after many writes, and starts them together.
fn restart(plan: &Plan, description: &Description, figures: &mut Figures) -> anyhow::Result<()> {
    let leader = machines::leader(description)?;
    load::fill(description.resp_port(leader), plan.entries)?;
    figures.condition("entries before the restart", plan.entries);
    launch::kill_nodes(description.node_numbers())?;
    let first_s = machines::start_again(description)?;
    figures.add("restart_s", first_s, "s", Some(Target::AtMost(3.0)));
    Ok(())
}
