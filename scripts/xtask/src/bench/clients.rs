//! Client connections: bursts, large numbers, the first reply of a starting node, and throughput compared
//! with another image behind QEMU's user network.

use std::path::{Path, PathBuf};
use std::time::Duration;

use redis::Connection;

use super::crowd::{self, Crowd};
use super::figures::{Figures, Target, percentile};
use super::machines::{self, boot, leader_port};
use super::turns::Rates;
use super::{load, meter};
use launcher::clock;
use launcher::cluster::state::{Clients, Description};
use launcher::cluster::up::Options;
use launcher::cluster::{launch, process};

/// Bursts: the figure, the number of connections, and the target in milliseconds.
const BURSTS: [(&str, usize, f64); 2] =
    [("burst_100_connections_ms", 100, 100.0), ("burst_1000_connections_ms", 1_000, 1_000.0)];
/// The memory of the nodes that hold many connections, and the numbers of these.
const LARGE_MIB: u32 = 256;
const IDLE: usize = 10_000;
const ACTIVE: usize = 2_000;
/// The clients of the throughput test, the commands of one turn, and the number of different keys.
const CLIENTS: usize = 64;
const COMMANDS: usize = 8_000;
const KEYS: usize = 1_000;
/// Time for a node to close the connections of a measurement.
const SETTLE: Duration = Duration::from_secs(1);

struct Plan {
    repeats: usize,
    /// How long many connections are held.
    hold_s: u32,
    pairs: usize,
}

const FULL: Plan = Plan { repeats: 5, hold_s: 15, pairs: 8 };
const QUICK: Plan = Plan { repeats: 1, hold_s: 2, pairs: 2 };

/// All figures of `scripts/bench clients`.
///
/// # Errors
/// If a node does not start, or a command fails. All machines are stopped.
pub fn measure(is_quick: bool, against: Option<PathBuf>) -> anyhow::Result<Figures> {
    let plan = if is_quick { QUICK } else { FULL };
    let files = IDLE as u64 + 500;
    anyhow::ensure!(process::raise_file_limit()? >= files, "raise 'ulimit -Hn' to {files} or more");
    machines::measured(|figures| {
        machines::forget()?;
        let own = boot(machines::NAME, &Options::default())?;
        figures.condition("accelerator", format!("{:?}", own.accel).to_lowercase());
        figures.condition("cluster", format!("3 nodes of {} MiB", own.memory_mib));
        bursts(&plan, &own, figures)?;
        first_reply(&plan, &own, figures)?;
        machines::forget()?;
        throughput(&plan, against.as_deref(), figures)?;
        machines::forget()?;
        many(&plan, figures)
    })
}

/// The time from the first connection attempt to the last reply.
fn bursts(plan: &Plan, description: &Description, figures: &mut Figures) -> anyhow::Result<()> {
    figures
        .condition("bursts", format!("connect and GET at the leader, median of {}", plan.repeats));
    let (port, mut unanswered) = (leader_port(description)?, 0);
    for (name, connections, target_ms) in BURSTS {
        let mut spans_ms = Vec::new();
        for _ in 0..plan.repeats {
            std::thread::sleep(SETTLE);
            let started = clock::now();
            let crowd = Crowd::connect(port, connections)?;
            spans_ms.push(started.elapsed().as_secs_f64() * 1_000.0);
            unanswered += connections - crowd.len();
        }
        figures.add(name, percentile(&mut spans_ms, 50.0), "ms", Some(Target::AtMost(target_ms)));
    }
    figures.add("burst_connections_unanswered", unanswered as f64, "", Some(Target::AtMost(0.0)));
    Ok(())
}

/// The time from the start of a follower's machine to its first reply.
fn first_reply(
    plan: &Plan,
    description: &Description,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    figures.condition("starts", format!("GET at a restarted follower, median of {}", plan.repeats));
    let mut spans_s = Vec::new();
    for _ in 0..plan.repeats {
        let node = machines::leader(description)? % 3 + 1;
        launch::kill_nodes([node].into_iter())?;
        let started = clock::now();
        let mut children = [(node, launch::start_node(description, node)?)];
        while Crowd::connect(description.resp_port(node), 1)?.len() == 0 {
            launch::check_machines(&mut children)?;
            anyhow::ensure!(started.elapsed() < crowd::TIMEOUT, "node {node} does not answer");
            std::thread::sleep(Duration::from_millis(2));
        }
        spans_s.push(started.elapsed().as_secs_f64());
    }
    let median = percentile(&mut spans_s, 50.0);
    figures.add("start_to_first_reply_s", median, "s", Some(Target::AtMost(1.0)));
    Ok(())
}

/// Idle connections count if they still answer afterwards; active ones if they got every reply.
fn many(plan: &Plan, figures: &mut Figures) -> anyhow::Result<()> {
    figures.condition("many connections", format!("{LARGE_MIB} MiB, {} s each", plan.hold_s));
    let options = Options { memory_mib: Some(LARGE_MIB), ..Options::default() };
    let port = leader_port(&boot(machines::NAME, &options)?)?;
    let at_least = |count: usize| Some(Target::AtLeast(count as f64));

    let mut crowd = Crowd::connect(port, ACTIVE)?;
    let mut latencies_ms = crowd.ask_every_second(plan.hold_s)?;
    figures.add("active_connections", crowd.len() as f64, "", at_least(ACTIVE));
    anyhow::ensure!(!latencies_ms.is_empty(), "no GET was answered");
    figures.add("active_get_p50_ms", percentile(&mut latencies_ms, 50.0), "ms", None);
    // With more, the node does not keep up.
    let interval = Some(Target::AtMost(1_000.0));
    figures.add("active_get_p99_ms", percentile(&mut latencies_ms, 99.0), "ms", interval);
    drop(crowd);
    std::thread::sleep(SETTLE);

    let mut crowd = Crowd::connect(port, IDLE)?;
    let percent = meter::processor_percent(Duration::from_secs(plan.hold_s.into()))?;
    crowd.ask();
    figures.add("idle_connections", crowd.len() as f64, "", at_least(IDLE));
    figures.add("idle_connections_processor_percent", percent, "%", None);
    Ok(())
}

/// The other image runs as release 7b64c7b ran it, so the comparison includes the gateway.
fn throughput(plan: &Plan, against: Option<&Path>, figures: &mut Figures) -> anyhow::Result<()> {
    let load =
        format!("{CLIENTS} clients at the leader, no pipeline, median of {} turns", plan.pairs);
    figures.condition("throughput", load);
    let connect = |name, options| load::connect(leader_port(&boot(name, &options)?)?, CLIENTS);
    let mut clusters = vec![connect(machines::NAME, Options::default())?];
    if let Some(image) = against {
        figures.condition("other image", format!("{}, QEMU's user network", image.display()));
        let (image, clients) = (Some(image.to_owned()), Some(Clients::User));
        clusters.push(connect(machines::OTHER, Options { image, clients, ..Options::default() })?);
    }
    let set = |number: usize| redis::Cmd::set(number % KEYS, "0123456789abcdef");
    let names = ["sets_per_second", "other_sets_per_second", "more_sets_percent"];
    compare(plan, &mut clusters, set, names, figures)?;
    let get = |number: usize| redis::Cmd::get(number % KEYS);
    let names = ["gets_per_second", "other_gets_per_second", "more_gets_percent"];
    compare(plan, &mut clusters, get, names, figures)
}

/// Adds the median of each cluster, and that of the ratio in each pair.
fn compare(
    plan: &Plan,
    clusters: &mut [Vec<Connection>],
    command: fn(usize) -> redis::Cmd,
    names: [&'static str; 3],
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let rates = Rates::measure(clusters, plan.pairs, |clients| {
        load::execute(clients, COMMANDS, 1, command)
    })?;
    figures.add(names[0], rates.median(0), "1/s", None);
    if clusters.len() > 1 {
        figures.add(names[1], rates.median(1), "1/s", None);
        figures.add(names[2], rates.faster_percent(), "%", Some(Target::AtLeast(0.0)));
    }
    Ok(())
}
