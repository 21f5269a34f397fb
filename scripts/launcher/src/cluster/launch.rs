//! Starts and stops machines.

use std::fs;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Child;
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, FdFlag, fcntl};

use super::process::{self, Role};
use super::state::Description;
use super::{
    booted, client, console, disks, machine, mesh, moved, network, paused, ports, serial_log,
    supervisor, upgrade,
};
use crate::{clock, interrupt, script};

/// How long nodes may take until they serve.
pub(super) const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout of one request to a node.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Progress is reported after this time.
const QUIET_FOR: Duration = Duration::from_secs(2);

/// Starts the machine of a node.
///
/// # Errors
/// If it is already running, or cannot be started.
pub fn start_node(description: &Description, node: u16) -> anyhow::Result<Child> {
    let running = process::running(Path::new("."));
    anyhow::ensure!(!running.contains_key(&Role::Node(node)), "node {node} is already running");
    fs::create_dir_all(machine::node_folder(node))?;
    let configured = description;
    let description = &upgrade::for_node(configured, node)?;
    moved::ensure_image(description)?;
    let format = disks::prepare(description, node)?;
    // It may not exist.
    let _ = fs::remove_file(machine::start_failure(node));
    ports::check(description, node).map_err(|error| record_failure(node, error))?;
    mesh::port::claim(description, node)?;
    super::etcd_ports::claim(description, node, &running)?;
    supervisor::reload(Some(node))?;
    let tap = network::tap(description, node)?;
    if let Some(tap) = &tap {
        // QEMU inherits it.
        fcntl(tap, FcntlArg::F_SETFD(FdFlag::empty()))?;
    }
    // The member that a joining node contacts, preferably one that is running.
    let is_there = |other: &u16| running.contains_key(&Role::Node(*other));
    let others = || description.node_numbers().filter(|other| *other != node);
    let contact = others().find(is_there).or_else(|| others().next());
    let tap_number = tap.as_ref().map(AsRawFd::as_raw_fd);
    super::token::ensure(Path::new("."))?;
    super::link_keys::ensure(Path::new("."), description, node)?;
    let mut command = machine::command(description, node, tap_number, format, contact);
    serial_log::record_start(node)?;
    booted::record(node, &description.image);
    upgrade::remove_unused_images(configured);
    process::start(&mut command, &machine::node_folder(node).join("qemu.log"))
}

/// Starts the network and the supervisor, unless they are running.
///
/// # Errors
/// If one cannot be started.
pub fn start_network(description: &Description) -> anyhow::Result<()> {
    // A machine listens on the sockets in its folder.
    for node in description.node_numbers() {
        fs::create_dir_all(machine::node_folder(node))?;
    }
    network::start(description)?;
    supervisor::reload(None)
}

/// Starts the network and all stopped machines.
///
/// # Errors
/// If one cannot be started.
pub fn start_all(description: &Description) -> anyhow::Result<Vec<(u16, Child)>> {
    start_network(description)?;
    let running = process::running(Path::new("."));
    let stopped =
        description.node_numbers().filter(|node| !running.contains_key(&Role::Node(*node)));
    let mut children = Vec::new();
    for node in stopped {
        interrupt::check()?;
        children.push((node, start_node(description, node)?));
    }
    Ok(children)
}

/// Waits until these nodes serve.
///
/// # Errors
/// On a timeout or interrupt, or if a machine exits.
pub fn wait_until_serving(
    description: &Description,
    nodes: &[u16],
    children: &mut [(u16, Child)],
) -> anyhow::Result<()> {
    let mut progress = Progress::new();
    let mut checked = clock::now();
    let mut waiting = nodes.to_vec();
    while let Some(next) = waiting.first().copied() {
        interrupt::check()?;
        check_machines(children)?;
        // One node at a time, to leave the processor to the machines.
        if client::serves(description, next, REQUEST_TIMEOUT) {
            waiting.remove(0);
        } else if clock::now() - checked >= REQUEST_TIMEOUT {
            // A paused machine does not answer at all.
            paused::check(next)?;
            checked = clock::now();
        } else {
            std::thread::sleep(Duration::from_millis(20));
        }
        let served = nodes.len() - waiting.len();
        progress.show(&format!("{served} of {} nodes are ready", nodes.len()));
        anyhow::ensure!(
            progress.elapsed() < READY_TIMEOUT,
            "node {next} is not ready after {} s; see '{}'",
            READY_TIMEOUT.as_secs(),
            script::on_this_cluster(&format!("logs {next}"))
        );
    }
    Ok(())
}

/// Checks that these machines are still running.
///
/// # Errors
/// If one has exited, with the last line of its log.
pub fn check_machines(children: &mut [(u16, Child)]) -> anyhow::Result<()> {
    for (node, child) in children {
        if let Some(status) = child.try_wait()? {
            let line = last_log_line(*node);
            return Err(record_failure(
                *node,
                anyhow::anyhow!("node {node} stopped ({status}): {line}"),
            ));
        }
    }
    Ok(())
}

/// Keeps the reason why a node did not start, for `status`.
fn record_failure(node: u16, error: anyhow::Error) -> anyhow::Error {
    // The reason may well be a full disk.
    let _ = fs::write(machine::start_failure(node), format!("{error:#}"));
    error
}

/// The last line of a node's log, or of QEMU's if the node has printed nothing since its start.
pub fn last_log_line(node: u16) -> String {
    let last = |text: Option<String>| {
        let text = text.unwrap_or_default();
        text.lines().rev().map(str::trim).find(|line| !line.is_empty()).map(String::from)
    };
    let qemu = fs::read_to_string(machine::node_folder(node).join("qemu.log")).ok();
    let line = last(serial_log::since_start(node)).or_else(|| last(qemu));
    line.map_or_else(|| "its log is empty".into(), |line| script::from_node(&line))
}

/// Kills machines, like a power failure.
///
/// # Errors
/// If one does not exit.
pub fn kill_nodes(nodes: impl Iterator<Item = u16>) -> anyhow::Result<()> {
    let running = process::running(Path::new("."));
    let pids: Vec<_> = nodes.filter_map(|node| running.get(&Role::Node(node)).copied()).collect();
    process::end(&pids, false)
}

/// Shuts a node down, and kills its machine if it does not react.
///
/// # Errors
/// If the node is not running, or its machine does not exit.
pub fn stop_node(node: u16) -> anyhow::Result<()> {
    let running = process::running(Path::new("."));
    let Some(pid) = running.get(&Role::Node(node)).copied() else {
        anyhow::bail!("node {node} is not running");
    };
    let answer = console::run(&machine::serial_socket(node), "poweroff");
    let has_accepted = answer.is_ok_and(|answer| answer.status == 0);
    if has_accepted && process::wait_until_gone(&[pid], Duration::from_secs(5)) {
        return Ok(());
    }
    eprintln!("node {node} does not react to 'poweroff'; killing its machine");
    process::end(&[pid], true)
}

/// Stops all machines and the network of a cluster.
///
/// # Errors
/// If a process does not exit.
pub fn stop_all(description: &Description) -> anyhow::Result<()> {
    // First, because it would restart the switch.
    supervisor::stop()?;
    let running = process::running(Path::new("."));
    let machines: Vec<_> =
        running.iter().filter(|(role, _)| role.is_node()).map(|(_, pid)| *pid).collect();
    // Killing is safe: acknowledged writes are on the disks.
    process::end(&machines, false)?;
    network::stop(description)?;
    for node in description.node_numbers() {
        for socket in machine::sockets(node) {
            // Killed machines leave their sockets behind.
            let _ = fs::remove_file(socket);
        }
    }
    Ok(())
}

/// Reports progress on standard error when an operation takes more than two seconds.
pub struct Progress {
    started: Instant,
    shown: Option<String>,
}

impl Default for Progress {
    fn default() -> Progress {
        Progress::new()
    }
}

impl Progress {
    /// Starts the clock.
    pub fn new() -> Progress {
        Progress { started: clock::now(), shown: None }
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        clock::now() - self.started
    }

    /// Prints the text unless it was the last one, or it is too early.
    pub fn show(&mut self, text: &str) {
        if self.elapsed() >= QUIET_FOR && self.shown.as_deref() != Some(text) {
            eprintln!("... {} s: {text}", self.elapsed().as_secs());
            self.shown = Some(text.into());
        }
    }
}
