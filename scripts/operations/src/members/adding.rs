//! `add`: a new member for a running cluster.

use std::io::{Write, stdout};
use std::time::Duration;

use api::description::{NODES_MAX, NUMBER_MAX};
use api::folder::Relative;
use api::membership::{self, Membership};
use api::{Cluster, client, status};
use hostkit::interrupt;
use hostkit::progress::Progress;
use launcher::machines::launch::{self, Started};
use launcher::machines::paused;
use launcher::ports::etcd_ports;
use launcher::settings::append;
use launcher::{Local, disks, network, secrets, state};
use serde_json::Value;

use crate::ledger::handover;
use crate::members::removal;
use crate::{links, report};

/// How long a joining node may make no progress.
const NO_PROGRESS_MAX: Duration = Duration::from_secs(120);

/// How long a cluster whose nodes are running may be without a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);

/// Adds a node with these further settings, and prints its status.
///
/// # Errors
/// If the node does not become a member. It is removed again.
pub fn run(cluster: &mut Local, settings: &str, is_json: bool) -> anyhow::Result<()> {
    let node = add(cluster, settings)?;
    let status = status::of_one(cluster, node);
    match is_json {
        true => writeln!(stdout(), "{}", report::node_to_json(cluster, &status))?,
        false => write!(stdout(), "{}", report::to_table(cluster, &[status]))?,
    }
    Ok(())
}

/// Adds a node with these further settings, waits until it is a voting member, and returns its number.
///
/// # Errors
/// If the node does not become a member. It is removed again.
pub fn add(cluster: &mut Local, settings: &str) -> anyhow::Result<u16> {
    let _lock = cluster.lock()?;
    interrupt::watch()?;
    anyhow::ensure!(
        cluster.nodes().any(|node| cluster.is_running(node)),
        "no node is running; start the cluster with '{}' first",
        cluster.command("up")
    );
    check_majority(cluster)?;
    removal::catch_up(cluster)?;
    if let Some(problem) = disks::problem(cluster, cluster.description.next_node)? {
        anyhow::bail!(problem.explain(cluster, cluster.description.next_node));
    }
    anyhow::ensure!(
        cluster.description.nodes.len() < usize::from(NODES_MAX),
        "cluster '{}' already has the maximum of {NODES_MAX} nodes",
        cluster.description.name
    );
    cluster.description.links =
        links::for_new_node(cluster.description.links, &status::of(cluster));
    let node = cluster.description.next_node;
    anyhow::ensure!(
        node <= NUMBER_MAX,
        "all {NUMBER_MAX} node numbers have been used; numbers are never reused"
    );
    etcd_ports::check_new(cluster, node)?;
    // Saved first, so that the number is not reused even if the rest fails.
    cluster.description.nodes.insert(node);
    cluster.description.next_node += 1;
    secrets::invite(cluster.folder.path(), &mut cluster.description, node);
    append::extend(&mut cluster.description.append, node, settings);
    state::save(&cluster.folder, &cluster.description)?;
    if let Err(error) = boot(cluster, node) {
        removal::take_back(cluster, node)?;
        return Err(error);
    }
    disks::record_formatted(cluster)?;
    handover::await_seat(cluster, node);
    crate::settings::inherit_witnesses(cluster, node);
    Ok(node)
}

/// Checks that the cluster could admit a node, before a number is used up.
fn check_majority(cluster: &Local) -> anyhow::Result<()> {
    let mut progress = Progress::new();
    loop {
        let nodes = status::of(cluster);
        let voters = Membership::of(cluster, &nodes).map(|membership| membership.voters);
        let is_running = |node| nodes.iter().any(|it| it.node == node && it.is_running());
        let may_serve = voters.is_none_or(|voters| membership::is_majority(&voters, is_running));
        if may_serve && status::serves(cluster, &nodes) {
            return Ok(());
        }
        anyhow::ensure!(
            may_serve && progress.elapsed() < ELECTION_TIMEOUT,
            "no node is added: the cluster has no majority that could admit it; see '{}'",
            cluster.command("status")
        );
        progress.show("waiting for a leader");
        interrupt::check()?;
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn boot(cluster: &Local, node: u16) -> anyhow::Result<()> {
    std::fs::create_dir_all(cluster.join(Relative::node_folder(node)))?;
    network::start(cluster)?;
    // A switch that was just started already has the port.
    network::remove_port(cluster, node);
    network::add_port(cluster, node)?;
    let machine = launch::start_node(cluster, node)?;
    wait_until_voting(cluster, machine)
}

fn wait_until_voting(cluster: &Local, machine: Started) -> anyhow::Result<()> {
    let node = machine.node;
    let mut children = [machine];
    let mut progress = Progress::new();
    let mut last = String::new();
    let mut changed_at = progress.elapsed();
    loop {
        interrupt::check()?;
        launch::check_machines(cluster, &mut children)?;
        let raft = client::raft_status(cluster, node).ok();
        if raft.is_none() {
            paused::check(cluster, node)?;
        }
        let membership = raft.as_ref().and_then(|raft| raft["membership"].as_str());
        if membership == Some("voter") {
            break;
        }
        let text = describe(node, raft.as_ref());
        progress.show(&text);
        if text != last {
            last = text;
            changed_at = progress.elapsed();
        }
        anyhow::ensure!(
            progress.elapsed() - changed_at < NO_PROGRESS_MAX,
            "node {node} did not become a voting member: no progress for {} s ({last})",
            NO_PROGRESS_MAX.as_secs()
        );
        std::thread::sleep(Duration::from_millis(50));
    }
    launch::wait_until_serving(cluster, &[node], &mut children)
}

/// The progress of a joining node.
fn describe(node: u16, raft: Option<&Value>) -> String {
    let Some(raft) = raft else { return format!("node {node} is booting") };
    if let Some(snapshot) = raft["snapshot"].as_str() {
        return format!("node {node}: {snapshot}");
    }
    match (raft["membership"].as_str(), raft["joining"].as_str()) {
        (_, Some(reason)) => format!("node {node} is trying to join: {reason}"),
        (Some("learner"), None) => {
            format!("node {node} is catching up: {} log entries", raft["last_index"])
        }
        (_, None) => format!("node {node} is joining"),
    }
}
