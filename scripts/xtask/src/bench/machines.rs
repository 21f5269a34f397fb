//! The cluster that is measured. It is created anew for each benchmark.

use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::figures::Figures;
use super::{conditions, load};
use launcher::cluster::state::{Description, Folder};
use launcher::cluster::up::{Options, create};
use launcher::cluster::{client, launch, status};
use launcher::{clock, image, interrupt};

/// The name of the cluster, which is reserved for benchmarks.
pub(super) const NAME: &str = "bench";
/// The number of nodes, and of connections in total, that are tried for the first write after a failure.
const PROBED_NODES: usize = 3;
const PROBES: usize = 96;
/// The longest time for anything to happen in [`wait_until`], and the pause between its polls.
const WAIT_MAX: Duration = Duration::from_secs(60);
pub(super) const POLL_EVERY: Duration = Duration::from_millis(20);

/// The name of a second cluster, for benchmarks that compare two.
pub(super) const OTHER: &str = "bench-other";
/// The same for a third.
pub(super) const THIRD: &str = "bench-third";

/// Stops and deletes the clusters of an earlier benchmark.
pub(super) fn forget() -> anyhow::Result<()> {
    forget_one(THIRD)?;
    forget_one(OTHER)?;
    forget_one(NAME)
}

fn forget_one(name: &str) -> anyhow::Result<()> {
    let mut folder = Folder::of(name)?;
    folder.lock()?;
    folder.enter()?;
    if let Some(description) = folder.load()? {
        launch::stop_all(&description)?;
    }
    folder.remove()
}

/// Runs `measure` and returns its figures with the test conditions. All machines are stopped in any case.
pub(super) fn measured(
    measure: impl FnOnce(&mut Figures) -> anyhow::Result<()>,
) -> anyhow::Result<Figures> {
    interrupt::watch()?;
    let mut figures = Figures::default();
    conditions::note(&mut figures);
    let result = measure(&mut figures);
    forget()?;
    result.map(|()| figures)
}

/// Creates a cluster with these options and changes to its folder.
pub(super) fn prepare(name: &str, options: &Options) -> anyhow::Result<Description> {
    let mut folder = Folder::of(name)?;
    folder.lock()?;
    let description = create(&folder, options)?;
    folder.enter()?;
    Ok(description)
}

/// Starts all machines of a cluster and waits until they serve clients.
pub(super) fn start(description: &Description) -> anyhow::Result<()> {
    let mut children = launch::start_all(description)?;
    let nodes: Vec<_> = description.node_numbers().collect();
    launch::wait_until_serving(description, &nodes, &mut children)
}

/// Creates a cluster, changes to its folder, and waits until it serves.
pub(super) fn boot(name: &str, options: &Options) -> anyhow::Result<Description> {
    let description = prepare(name, options)?;
    start(&description)?;
    Ok(description)
}

/// Runs `scripts/cluster` on the cluster with this name, and returns how long that took.
pub(super) fn command(name: &str, words: &[&str]) -> anyhow::Result<Duration> {
    let mut command = Command::new(image::root()?.join("scripts/cluster"));
    // A cluster that the command creates must be where `forget` looks for it.
    command.arg("--state").arg(Folder::of(name)?.path().with_file_name(""));
    let started = clock::now();
    let output = command.args(["--name", name]).args(words).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "'{}' failed: {}", words.join(" "), said.trim());
    Ok(clock::now() - started)
}

/// Boots a new cluster. Returns the time until the first acknowledged write, in seconds.
pub(super) fn timed_start(nodes: u16) -> anyhow::Result<(Description, f64)> {
    timed_start_with(&Options { nodes: Some(nodes), ..Options::default() })
}

/// The same with any options.
pub(super) fn timed_start_with(options: &Options) -> anyhow::Result<(Description, f64)> {
    forget()?;
    let description = prepare(NAME, options)?;
    let started = clock::now();
    let children = launch::start_all(&description)?;
    let first_s = first_write(&description, children, started)?;
    Ok((description, first_s))
}

/// Starts all nodes of a stopped cluster. Returns the time until the first acknowledged write, in seconds.
///
/// # Errors
/// If no write is acknowledged.
pub(super) fn start_again(description: &Description) -> anyhow::Result<f64> {
    let started = clock::now();
    let mut children = Vec::new();
    for node in description.node_numbers() {
        children.push((node, launch::start_node(description, node)?));
    }
    first_write(description, children, started)
}

/// The time from `started` to the first acknowledged write, in seconds. Then waits until all nodes serve.
fn first_write(
    description: &Description,
    mut children: Vec<(u16, Child)>,
    started: Instant,
) -> anyhow::Result<f64> {
    let all: Vec<_> = description.node_numbers().collect();
    let ports: Vec<_> = all.iter().take(3).map(|node| description.resp_port(*node)).collect();
    let first = load::first_write(&ports, Duration::from_millis(15), started)?;
    launch::wait_until_serving(description, &all, &mut children)?;
    Ok(first.as_secs_f64())
}

/// Times of leader failures, in milliseconds.
#[derive(Debug, Default)]
pub(super) struct Failovers {
    /// From killing the leader to the next acknowledged write.
    pub(super) spans_ms: Vec<f64>,
    /// From candidacy to leadership, as the winner reports it.
    pub(super) elections_ms: Vec<f64>,
}

/// Repeatedly kills the leader, waits for the next acknowledged write, and restarts the killed node.
///
/// # Errors
/// If the cluster does not recover.
pub(super) fn failovers(description: &Description, times: usize) -> anyhow::Result<Failovers> {
    let mut failovers = Failovers::default();
    for _ in 0..times {
        interrupt::check()?;
        let old = leader(description)?;
        let others: Vec<_> =
            description.node_numbers().filter(|node| *node != old).take(PROBED_NODES).collect();
        let ports: Vec<_> = others.iter().map(|node| description.resp_port(*node)).collect();
        let probe = load::Probe::new(&ports, PROBES / ports.len())?;
        let killed = clock::now();
        launch::kill_nodes([old].into_iter())?;
        let span = probe.first_accepted(killed)?;
        failovers.spans_ms.push(span.as_secs_f64() * 1_000.0);
        let new = leader(description)?;
        failovers.elections_ms.push(last_election_ms(description, new)?);
        restart(description, old)?;
    }
    Ok(failovers)
}

/// Restarts a node and waits until it has caught up.
///
/// # Errors
/// If it does not start or catch up.
pub(super) fn restart(description: &Description, node: u16) -> anyhow::Result<()> {
    let child = launch::start_node(description, node)?;
    launch::wait_until_serving(description, &[node], &mut [(node, child)])?;
    wait_until_caught_up(description)
}

/// The duration of the last election that this node won.
pub(super) fn last_election_ms(description: &Description, node: u16) -> anyhow::Result<f64> {
    let elections = client::elections(description.http_port(node))?;
    let won = |election: &&serde_json::Value| {
        election["candidate"] == node && election["outcome"] == "won"
    };
    let last = elections.as_array().into_iter().flatten().rev().find(won);
    last.and_then(|election| election["duration_ms"].as_f64())
        .context("the new leader has no record of its election")
}

/// The current leader.
///
/// # Errors
/// If there is none for ten seconds.
pub(super) fn leader(description: &Description) -> anyhow::Result<u16> {
    let deadline = clock::now() + Duration::from_secs(10);
    loop {
        if let Some(leader) = status::leader(&status::of(description)) {
            return Ok(leader);
        }
        ensure!(clock::now() < deadline, "no leader was elected within ten seconds");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// The Redis port of the current leader.
pub(super) fn leader_port(description: &Description) -> anyhow::Result<u16> {
    Ok(description.resp_port(leader(description)?))
}

/// Waits until all nodes have the same commit index.
fn wait_until_caught_up(description: &Description) -> anyhow::Result<()> {
    let deadline = clock::now() + Duration::from_secs(30);
    let ports: Vec<_> =
        description.node_numbers().map(|node| description.http_port(node)).collect();
    loop {
        let commits =
            ports.iter().map(|port| client::raft_status(*port).ok()?["commit_index"].as_u64());
        let commits: Option<Vec<_>> = commits.collect();
        if commits.is_some_and(|commits| commits.iter().all(|commit| *commit == commits[0])) {
            return Ok(());
        }
        ensure!(clock::now() < deadline, "a node has not caught up after 30 s");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until all nodes report that they are healthy.
pub(super) fn wait_until_healthy(description: &Description) -> anyhow::Result<()> {
    wait_until("all nodes are healthy", || {
        Ok(status::of(description).iter().all(|node| node.health.name == "healthy"))
    })
}

/// Polls until something has happened.
pub(super) fn wait_until(
    what: &str,
    mut holds: impl FnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let started = clock::now();
    while !holds()? {
        interrupt::check()?;
        ensure!(started.elapsed() < WAIT_MAX, "waited {} s until {what}", WAIT_MAX.as_secs());
        std::thread::sleep(POLL_EVERY);
    }
    Ok(())
}
