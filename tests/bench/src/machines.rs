//! The cluster that is measured. It is created anew for each benchmark.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use api::status;
use harness::{Cluster, TIMEOUT, wait};
use hostkit::{clock, interrupt};
use launcher::creation::{Options, create};
use launcher::machines::launch::{self, Started};
use launcher::{Local, state};

use crate::load;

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
/// The name of a third cluster.
pub(super) const THIRD: &str = "bench-third";

/// Linux without the protections that a node lacks too, and with the cheapest clock and page tables. A panic
/// ends the machine.
pub(super) const LINUX_PARAMETERS: &str = "console=ttyS0 quiet panic=-1 oops=panic sysctl.vm.panic_on_oom=1 \
    mitigations=off nokaslr no5lvl init_on_alloc=0 hardened_usercopy=off randomize_kstack_offset=off audit=0 \
    apparmor=0 tsc=reliable no_timer_check cryptomgr.notests ipv6.disable=1";

/// A cluster whose machines this process starts and kills itself, so that the time for starting
/// `scripts/cluster` is in no figure.
pub struct Testbed {
    /// The cluster as the launcher sees it. Its folder is not locked, so that commands can be run on it.
    pub local: Local,
    cluster: Cluster,
}

impl std::ops::Deref for Testbed {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Testbed {
    /// The numbers of its nodes.
    pub fn nodes(&self) -> impl Iterator<Item = u16> + use<> {
        self.local.nodes()
    }

    /// The sum of a metric over all nodes.
    pub fn total(&self, metric: &str) -> Result<f64> {
        self.nodes().map(|node| self.sample::<f64>(node, metric)).sum()
    }

    /// Opens ports of the host to nodes that have not started yet.
    pub fn allow_ports(&mut self, ports: &[u16]) -> Result<()> {
        self.local.description.allowed_ports.extend(ports);
        state::save(&self.local.folder, &self.local.description)
    }
}

/// Stops and deletes the clusters of an earlier benchmark.
pub(super) fn remove_all() -> Result<()> {
    remove(THIRD)?;
    remove(OTHER)?;
    remove(NAME)
}

fn remove(name: &str) -> Result<()> {
    let folder = state::in_checkout(name)?;
    let _lock = folder.lock()?;
    if let Some(description) = state::load(&folder)? {
        launch::stop_all(&Local::new(folder.clone(), description))?;
    }
    folder.remove()
}

/// Creates a cluster with these options. Its machines are small, unless the options say otherwise.
pub(super) fn prepare(name: &str, options: &Options) -> Result<Testbed> {
    let (memory_mib, disk_mib) = harness::small_machine(options);
    let (memory_mib, disk_mib) = (Some(memory_mib), Some(disk_mib));
    prepare_as_user(name, &Options { memory_mib, disk_mib, ..options.clone() })
}

/// Creates a cluster with these options, and the sizes that users get.
pub(super) fn prepare_as_user(name: &str, options: &Options) -> Result<Testbed> {
    let folder = state::in_checkout(name)?;
    let _lock = folder.lock()?;
    let description = create(&folder, options)?;
    let cluster = Cluster::for_benchmark(&description)?;
    Ok(Testbed { cluster, local: Local::new(folder, description) })
}

/// Starts all machines of a cluster and waits until they serve clients.
pub(super) fn start(cluster: &Testbed) -> Result<()> {
    let mut children = launch::start_all(&cluster.local)?;
    let nodes: Vec<_> = cluster.nodes().collect();
    launch::wait_until_serving(&cluster.local, &nodes, &mut children)
}

/// Creates a cluster, and waits until it serves.
pub(super) fn boot(name: &str, options: &Options) -> Result<Testbed> {
    let cluster = prepare(name, options)?;
    start(&cluster)?;
    Ok(cluster)
}

/// Boots a new cluster. Returns the time until the first acknowledged write, in seconds.
pub(super) fn timed_start(nodes: u16) -> Result<(Testbed, f64)> {
    timed_start_with(&Options { nodes: Some(nodes), ..Options::default() })
}

/// Boots a new cluster with any options, and times it like [`timed_start`].
pub(super) fn timed_start_with(options: &Options) -> Result<(Testbed, f64)> {
    remove_all()?;
    let cluster = prepare(NAME, options)?;
    let started = clock::now();
    let children = launch::start_all(&cluster.local)?;
    let first_s = first_write(&cluster, children, started)?;
    Ok((cluster, first_s))
}

/// Starts all nodes of a stopped cluster. Returns the time until the first acknowledged write, in seconds.
///
/// # Errors
/// If no write is acknowledged.
pub(super) fn start_again(cluster: &Testbed) -> Result<f64> {
    let started = clock::now();
    let mut children = Vec::new();
    for node in cluster.nodes() {
        children.push(launch::start_node(&cluster.local, node)?);
    }
    first_write(cluster, children, started)
}

/// The time from `started` to the first acknowledged write, in seconds. Then waits until all nodes serve.
fn first_write(cluster: &Testbed, mut children: Vec<Started>, started: Instant) -> Result<f64> {
    let all: Vec<_> = cluster.nodes().collect();
    let ports: Vec<_> = all.iter().take(3).map(|node| cluster.resp_port(*node)).collect();
    let first = load::first_write(&ports, Duration::from_millis(15), started)?;
    launch::wait_until_serving(&cluster.local, &all, &mut children)?;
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
pub(super) fn failovers(cluster: &Testbed, times: usize) -> Result<Failovers> {
    let mut failovers = Failovers::default();
    for _ in 0..times {
        interrupt::check()?;
        let old = leader(cluster)?;
        let others: Vec<_> =
            cluster.nodes().filter(|node| *node != old).take(PROBED_NODES).collect();
        let ports: Vec<_> = others.iter().map(|node| cluster.resp_port(*node)).collect();
        let probe = load::Probe::new(&ports, PROBES / ports.len())?;
        let killed = clock::now();
        launch::kill_nodes(&cluster.local, [old])?;
        let span = probe.first_accepted(killed)?;
        failovers.spans_ms.push(span.as_secs_f64() * 1_000.0);
        let new = leader(cluster)?;
        failovers.elections_ms.push(last_election_ms(cluster, new)?);
        restart(cluster, old)?;
    }
    Ok(failovers)
}

/// Restarts a node and waits until it has caught up.
///
/// # Errors
/// If it does not start or catch up.
pub(super) fn restart(cluster: &Testbed, node: u16) -> Result<()> {
    let started = launch::start_node(&cluster.local, node)?;
    launch::wait_until_serving(&cluster.local, &[node], &mut [started])?;
    wait_until_caught_up(cluster)
}

/// The duration of the last election that this node won.
pub(super) fn last_election_ms(cluster: &Testbed, node: u16) -> Result<f64> {
    let elections = cluster.json(node, "/v1/raft/elections")?;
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
pub(super) fn leader(cluster: &Testbed) -> Result<u16> {
    wait::retry("a leader", TIMEOUT, || {
        status::leader(&status::of(&cluster.local)).context("none is elected")
    })
}

/// The Redis port of the current leader.
pub(super) fn leader_port(cluster: &Testbed) -> Result<u16> {
    Ok(cluster.resp_port(leader(cluster)?))
}

/// Waits until all nodes have the same commit index.
fn wait_until_caught_up(cluster: &Testbed) -> Result<()> {
    let commit = |node| cluster.raft(node)?["commit_index"].as_u64().context("no commit index");
    wait::until("all nodes have caught up", Duration::from_secs(30), || {
        let commits = cluster.nodes().map(commit).collect::<Result<Vec<_>>>()?;
        Ok(commits.iter().all(|commit| *commit == commits[0]))
    })
}

/// Waits until all nodes report that they are healthy.
pub(super) fn wait_until_healthy(cluster: &Testbed) -> Result<()> {
    wait_until("all nodes are healthy", || {
        Ok(status::of(&cluster.local).iter().all(|node| node.health.name == "healthy"))
    })
}

/// Polls until something has happened.
pub(super) fn wait_until(what: &str, holds: impl FnMut() -> Result<bool>) -> Result<()> {
    wait::poll(what, WAIT_MAX, POLL_EVERY, holds)
}
