//! `add`: a new member for a running cluster.

use std::io::{Write, stdout};
use std::process::Child;
use std::time::Duration;

use serde_json::Value;

use super::state::{Description, Folder};
use super::up::NODES_MAX;
use super::{
    append, change, client, disks, handover, is_running, launch, machine, membership, network,
    paused, removal, status,
};
use crate::{interrupt, script};

/// The highest node number: it is the last byte of the node's IP address.
pub const NUMBER_MAX: u16 = 254;
/// How long a joining node may make no progress.
const NO_PROGRESS_MAX: Duration = Duration::from_secs(120);

/// How long a cluster whose nodes are running may be without a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);

/// Adds a node and prints its status.
pub fn add(folder: Folder, settings: &str, is_json: bool) -> anyhow::Result<()> {
    let (description, node) = add_with(folder, settings)?;
    let status = status::of_one(&description, node);
    match is_json {
        true => {
            writeln!(stdout(), "{}", status::node_to_json(&description, &status))?;
        }
        false => write!(stdout(), "{}", status::to_table(&description, &[status]))?,
    }
    Ok(())
}

/// Adds a node, waits until it is a voting member, and returns its number.
///
/// # Errors
/// If it does not become a member. It is removed again.
pub fn add_one(folder: Folder) -> anyhow::Result<(Description, u16)> {
    add_with(folder, "")
}

fn add_with(folder: Folder, settings: &str) -> anyhow::Result<(Description, u16)> {
    let (folder, mut description) = change(folder)?;
    interrupt::watch()?;
    anyhow::ensure!(
        description.node_numbers().any(is_running),
        "no node is running; start the cluster with '{}' first",
        script::on_this_cluster("up")
    );
    check_majority(&description)?;
    removal::catch_up(&folder, &mut description)?;
    if let Some(problem) = disks::problem(&description, description.next_node)? {
        anyhow::bail!(problem.explain(&description, description.next_node));
    }
    anyhow::ensure!(
        description.nodes.len() < usize::from(NODES_MAX),
        "cluster '{}' already has the maximum of {NODES_MAX} nodes",
        description.name
    );
    description.links = description.links.among(&status::of(&description));
    let node = description.next_node;
    anyhow::ensure!(
        node <= NUMBER_MAX,
        "all {NUMBER_MAX} node numbers have been used; numbers are never reused"
    );
    super::etcd_ports::check_new(&description, node)?;
    // Saved first, so that the number is not reused even if the rest fails.
    description.nodes.insert(node);
    description.next_node += 1;
    handover::invite(&mut description, node);
    append::extend(&mut description.append, node, settings);
    folder.save(&description)?;
    if let Err(error) = boot(&description, node) {
        removal::take_back(&folder, &mut description, node)?;
        return Err(error);
    }
    disks::record_formatted(&description)?;
    handover::await_seat(&description, node);
    Ok((description, node))
}

/// Checks that the cluster could admit a node, before a number is used up.
fn check_majority(description: &Description) -> anyhow::Result<()> {
    let mut progress = launch::Progress::new();
    loop {
        let nodes = status::of(description);
        let voters =
            membership::Membership::of(description, &nodes).map(|membership| membership.voters);
        let is_running = |node| nodes.iter().any(|it| it.node == node && it.state == "running");
        let may_serve = voters.is_none_or(|voters| membership::is_majority(&voters, is_running));
        if may_serve && status::serves(description, &nodes) {
            return Ok(());
        }
        anyhow::ensure!(
            may_serve && progress.elapsed() < ELECTION_TIMEOUT,
            "no node is added: the cluster has no majority that could admit it; see '{}'",
            script::on_this_cluster("status")
        );
        progress.show("waiting for a leader");
        interrupt::check()?;
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn boot(description: &Description, node: u16) -> anyhow::Result<()> {
    std::fs::create_dir_all(machine::node_folder(node))?;
    network::start(description)?;
    // A switch that was just started already has the port.
    network::remove_port(description, node);
    network::add_port(description, node)?;
    let child = launch::start_node(description, node)?;
    wait_until_voting(description, node, child)
}

fn wait_until_voting(description: &Description, node: u16, child: Child) -> anyhow::Result<()> {
    let (mut children, mut progress) = ([(node, child)], launch::Progress::new());
    let (mut last, mut changed_at) = (String::new(), progress.elapsed());
    loop {
        interrupt::check()?;
        launch::check_machines(&mut children)?;
        let raft = client::raft_status(description.http(node)).ok();
        if raft.is_none() {
            paused::check(node)?;
        }
        let membership = raft.as_ref().and_then(|raft| raft["membership"].as_str());
        if membership == Some("voter") {
            break;
        }
        let text = describe(node, raft.as_ref());
        progress.show(&text);
        if text != last {
            (last, changed_at) = (text, progress.elapsed());
        }
        anyhow::ensure!(
            progress.elapsed() - changed_at < NO_PROGRESS_MAX,
            "node {node} did not become a voting member: no progress for {} s ({last})",
            NO_PROGRESS_MAX.as_secs()
        );
        std::thread::sleep(Duration::from_millis(50));
    }
    launch::wait_until_serving(description, &[node], &mut children)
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
