//! `add` and `remove`: membership changes of a running cluster.

use std::io::{Write, stdout};
use std::process::Child;
use std::time::Duration;

use anyhow::Context;
use serde_json::Value;

use super::containers::{Patience, drain};
use super::state::{Description, Folder};
use super::up::NODES_MAX;
use super::{append, change, client, console, disks, is_running, launch, machine, network, status};
use crate::{interrupt, script};

/// The highest node number: it is the last byte of the node's IP address.
pub(super) const NUMBER_MAX: u16 = 254;
/// How long a joining node may make no progress.
const NO_PROGRESS_MAX: Duration = Duration::from_secs(120);

/// Adds a node and prints its status.
pub(super) fn add(folder: Folder, settings: &str, is_json: bool) -> anyhow::Result<()> {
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
    anyhow::ensure!(
        description.nodes.len() < usize::from(NODES_MAX),
        "cluster '{}' already has the maximum of {NODES_MAX} nodes",
        description.name
    );
    let node = description.next_node;
    anyhow::ensure!(
        node <= NUMBER_MAX,
        "all {NUMBER_MAX} node numbers have been used; numbers are never reused"
    );
    // Saved first, so that the number is not reused even if the rest fails.
    description.nodes.insert(node);
    description.next_node += 1;
    append::extend(&mut description.append, node, settings);
    folder.save(&description)?;
    if let Err(error) = boot(&description, node) {
        roll_back(&folder, &mut description, node)?;
        return Err(error);
    }
    disks::note_formatted(&description)?;
    Ok((description, node))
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
        let raft = client::raft_status(description.http_port(node)).ok();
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

/// Removes the machine and the membership of a node that failed to join.
fn roll_back(folder: &Folder, description: &mut Description, node: u16) -> anyhow::Result<()> {
    launch::kill_nodes([node].into_iter())?;
    // If no other node answers, the user has to repeat the removal.
    match find_member(description, node).and_then(|asked| leave_cluster(asked, node)) {
        Ok(()) => forget(folder, description, node, true),
        Err(_) => {
            let remove = script::on_this_cluster(&format!("remove {node}"));
            eprintln!("node {node} may already be a member; remove it with '{remove}'");
            Ok(())
        }
    }
}

/// Removes a node from the cluster, and its machine.
pub(super) fn remove(
    folder: Folder,
    node: &str,
    keeps_disk: bool,
    patience: Patience,
) -> anyhow::Result<()> {
    let (folder, mut description) = change(folder)?;
    let node = description.parse_node(node)?;
    interrupt::watch()?;
    let asked = find_member(&description, node)?;
    drain::and_then(&description, asked, node, patience, &|| leave_cluster(asked, node))?;
    // The node is no longer a member, so the rest is done even after an interrupt.
    if is_running(node) {
        launch::stop_node(node)?;
    }
    let disk = disks::path(&description, node);
    forget(&folder, &mut description, node, !keeps_disk)?;
    match keeps_disk {
        true => writeln!(stdout(), "removed node {node}; its disk is kept: {}", disk.display())?,
        false => writeln!(stdout(), "removed node {node} and its disk")?,
    }
    Ok(())
}

/// Asks a member to remove a node from the membership, if it is in that.
fn leave_cluster(asked: u16, node: u16) -> anyhow::Result<()> {
    let mut membership = membership(asked, node)?;
    if membership.is_none() && is_running(node) {
        // It may be joining; killing it ends that.
        launch::kill_nodes([node].into_iter())?;
        membership = self::membership(asked, node)?;
    }
    if matches!(membership.as_deref(), None | Some("retired")) {
        return Ok(());
    }
    let answer = console::run(&machine::serial_socket(asked), &format!("raft remove {node}"))?;
    let text = answer.output.trim();
    anyhow::ensure!(answer.status == 0, "{}", text.strip_prefix("error: ").unwrap_or(text));
    Ok(())
}

/// A running member other than `leaving`, preferably the leader.
fn find_member(description: &Description, leaving: u16) -> anyhow::Result<u16> {
    let statuses = status::of(description);
    let leader = status::leader(&statuses).filter(|leader| *leader != leaving);
    let votes = |status: &&status::NodeStatus| {
        status.raft.as_ref().is_some_and(|raft| raft["membership"] == "voter")
    };
    let mut others = statuses.iter().filter(votes).map(|status| status.node);
    let other = others.find(|node| *node != leaving);
    leader.filter(|leader| is_running(*leader)).or(other).with_context(|| {
        format!(
            "no other member is running; start one first. To delete the whole cluster, run '{}'",
            script::on_this_cluster("down --wipe")
        )
    })
}

/// The membership of a node according to another; `None` if it is unknown.
fn membership(asked: u16, node: u16) -> anyhow::Result<Option<String>> {
    let answer = console::run(&machine::serial_socket(asked), "raft nodes --json")?;
    anyhow::ensure!(answer.status == 0, "node {asked}: {}", answer.output.trim());
    let nodes: Value = serde_json::from_str(&answer.output)?;
    let mut nodes = nodes.as_array().into_iter().flatten();
    let found = nodes.find(|known| known["id"] == node);
    Ok(found.and_then(|known| known["membership"].as_str()).map(String::from))
}

/// Removes the files and the record of a node that is no longer a member and whose machine is off.
fn forget(
    folder: &Folder,
    description: &mut Description,
    node: u16,
    deletes_disk: bool,
) -> anyhow::Result<()> {
    network::remove_port(description, node);
    let disk = disks::path(description, node);
    if deletes_disk {
        // It may not exist.
        let _ = std::fs::remove_file(&disk);
    }
    description.nodes.remove(&node);
    folder.save(description)?;
    disks::forget(node)?;
    let folder = machine::node_folder(node);
    if !disk.starts_with(&folder) || deletes_disk {
        // This includes its logs.
        let _ = std::fs::remove_dir_all(folder);
    }
    Ok(())
}
