//! Starts, stops and pauses the machine of one node.

use std::io::{Write, stdout};
use std::time::Duration;

use super::state::{Accel, Description, Folder, Reads};
use super::{change, client, disks, is_running, launch, machine, network, paused, qmp, starts};
use crate::interrupt;

/// How long to wait until a node answers. After that it is assumed to be reading its disk.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts a node, and waits until it answers.
///
/// # Errors
/// If it is running, its disk is unusable, or its machine exits.
pub fn start(folder: Folder, node: &str) -> anyhow::Result<()> {
    let (_folder, description) = change(folder)?;
    let node = description.parse_node(node)?;
    interrupt::watch()?;
    if let Some(problem) = disks::problem(&description, node)?.filter(|_| !is_running(node)) {
        anyhow::bail!(problem.explain(&description, node));
    }
    network::start(&description)?;
    let mut children = [(node, launch::start_node(&description, node)?)];
    // It can only serve if a majority is running, so it is enough that it answers.
    let deadline = crate::clock::now() + START_TIMEOUT;
    while crate::clock::now() < deadline {
        if let Err(interrupted) = interrupt::check() {
            launch::kill_nodes([node].into_iter())?;
            return Err(interrupted);
        }
        launch::check_machines(&mut children)?;
        paused::check(node)?;
        if client::raft_status(description.http(node)).is_ok() {
            disks::record_formatted(&description)?;
            break;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    writeln!(stdout(), "started node {node}")?;
    Ok(())
}

/// Shuts a node down.
///
/// # Errors
/// If it is not running.
pub fn stop(folder: Folder, node: &str) -> anyhow::Result<()> {
    end(folder, node, launch::stop_node, "stopped")
}

/// Kills a node's machine, like a power failure.
///
/// # Errors
/// If it is not running.
pub fn kill(folder: Folder, node: &str) -> anyhow::Result<()> {
    end(folder, node, |node| launch::kill_nodes([node].into_iter()), "killed")
}

fn end(
    folder: Folder,
    node: &str,
    how: fn(u16) -> anyhow::Result<()>,
    done: &str,
) -> anyhow::Result<()> {
    let (_folder, description) = change(folder)?;
    let node = description.parse_node(node)?;
    anyhow::ensure!(is_running(node), "node {node} is not running");
    how(node)?;
    starts::record(&description, node);
    Ok(writeln!(stdout(), "{done} node {node}")?)
}

/// Pauses a node's machine.
///
/// # Errors
/// If it is not running, or could serve stale reads afterwards.
pub fn pause(description: &Description, node: &str) -> anyhow::Result<()> {
    anyhow::ensure!(
        description.reads == Reads::Index || description.accel == Accel::Kvm,
        "cannot pause a node of a cluster with reads by lease: without KVM its clock would stop as well, and \
         it could serve stale data afterwards"
    );
    control(description, node, "stop", "paused")
}

/// Resumes a paused machine.
///
/// # Errors
/// If it is not running.
pub fn resume(description: &Description, node: &str) -> anyhow::Result<()> {
    control(description, node, "cont", "resumed")
}

/// Runs a QMP command on a node's machine.
fn control(description: &Description, node: &str, command: &str, done: &str) -> anyhow::Result<()> {
    let node = description.parse_node(node)?;
    anyhow::ensure!(is_running(node), "node {node} is not running");
    paused::thaw(node)?;
    qmp::execute(&machine::qmp_socket(node), command)?;
    writeln!(stdout(), "{done} node {node}")?;
    Ok(())
}
