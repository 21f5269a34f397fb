//! Starts and stops machines.

use std::fs;
use std::os::fd::AsRawFd;
use std::process::Child;
use std::time::Duration;

use api::description::Description;
use api::folder::Relative;
use api::patience::Patience;
use api::readiness::READY_TIMEOUT;
use api::transport::redis;
use hostkit::progress::Progress;
use hostkit::{clock, interrupt, script};
use nix::fcntl::{FcntlArg, FdFlag, fcntl};

use crate::host::process::{self, Role};
use crate::machines::{machine, memory, paused};
use crate::ports::{self, etcd_ports, optional};
use crate::secrets::{self, anchors, link_keys, token};
use crate::state::{booted, moved, upgrade_record};
use crate::{Local, console, disks, layout, network, serial_log, supervisor};

/// Timeout of one request to a node.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// A machine that this process has started.
#[derive(Debug)]
pub struct Started {
    /// The number of the machine's node.
    pub node: u16,
    /// The process of the machine.
    pub child: Child,
}

/// Starts the machine of a node.
///
/// # Errors
/// If it is already running, or cannot be started.
pub fn start_node(cluster: &Local, node: u16) -> anyhow::Result<Started> {
    let running = cluster.running();
    anyhow::ensure!(!running.contains_key(&Role::Node(node)), "node {node} is already running");
    fs::create_dir_all(cluster.join(Relative::node_folder(node)))?;
    let configured = cluster;
    let cluster = &upgrade_record::for_node(configured, node)?;
    moved::ensure_image(cluster)?;
    let format = disks::prepare(cluster, node)?;
    // It may not exist.
    let _ = fs::remove_file(cluster.join(layout::start_failure(node)));
    ports::check(cluster, node).map_err(|error| record_failure(cluster, node, error))?;
    optional::claim(cluster, node)?;
    etcd_ports::claim(cluster, node, &running)?;
    supervisor::reload(cluster, Some(node))?;
    let taps = network::taps(cluster, node, machine::queue_pairs(&cluster.description).into())?;
    for tap in &taps {
        // QEMU inherits it.
        fcntl(tap, FcntlArg::F_SETFD(FdFlag::empty()))?;
    }
    // The member that a joining node contacts, preferably one that is running.
    let is_there = |other: &u16| running.contains_key(&Role::Node(*other));
    let others = || cluster.nodes().filter(|other| *other != node);
    let contact = others().find(is_there).or_else(|| others().next());
    let tap_numbers = Vec::from_iter(taps.iter().map(AsRawFd::as_raw_fd));
    token::ensure(cluster.folder.path())?;
    link_keys::ensure(cluster.folder.path(), &cluster.description, node)?;
    let memory_mib = memory::machine_mib(cluster);
    memory::announce(cluster.description.memory_mib, memory_mib);
    let sized = &cluster.with(Description { memory_mib, ..cluster.description.clone() });
    let mut command = machine::command(sized, node, &tap_numbers, format, contact);
    serial_log::record_start(cluster, node)?;
    booted::record(cluster, node);
    upgrade_record::remove_unused_images(configured);
    let child = process::start(&mut command, &cluster.join(layout::qemu_log(node)))?;
    Ok(Started { node, child })
}

/// Starts the network and the supervisor, unless they are running.
///
/// # Errors
/// If one cannot be started.
pub fn start_network(cluster: &Local) -> anyhow::Result<()> {
    // A machine listens on the sockets in its folder.
    for node in cluster.nodes() {
        fs::create_dir_all(cluster.join(Relative::node_folder(node)))?;
    }
    network::start(cluster)?;
    supervisor::reload(cluster, None)
}

/// Starts the network and all stopped machines.
///
/// # Errors
/// If one cannot be started.
pub fn start_all(cluster: &Local) -> anyhow::Result<Vec<Started>> {
    start_network(cluster)?;
    let running = cluster.running();
    let stopped = cluster.nodes().filter(|node| !running.contains_key(&Role::Node(*node)));
    let mut children = Vec::new();
    for node in stopped {
        interrupt::check()?;
        children.push(start_node(cluster, node)?);
    }
    Ok(children)
}

/// Whether a node answers a linearizable read on its Redis port, for which it needs a majority.
pub(crate) fn serves(cluster: &Local, node: u16, timeout: Duration) -> bool {
    let read = || {
        let command: &[&str] = &["GET", "coterie:ready"];
        let credentials = secrets::current_credentials(cluster);
        let replies =
            redis::replies(credentials, cluster.description.resp(node), &[command], timeout);
        replies.map_err(|error| error.to_string())
    };
    let mut result = read();
    if result.as_ref().is_err_and(|it| it.contains(redis::LOCKED_REPLY)) && anchors::renew(cluster)
    {
        result = read();
    }
    match result {
        // The owner has taken the token's rights, and needs running nodes to get them back.
        Err(error) if error.starts_with("NOAUTH") || error.starts_with("NOPERM") => {
            let credentials = secrets::current_credentials(cluster);
            let reply = credentials.attempt(cluster.http(node), "/healthz", None, timeout).reply();
            reply.is_ok_and(|reply| reply.status == 200)
        }
        result => result.is_ok(),
    }
}

/// Waits until these nodes serve.
///
/// # Errors
/// On a timeout or interrupt, or if a machine exits.
pub fn wait_until_serving(
    cluster: &Local,
    nodes: &[u16],
    children: &mut [Started],
) -> anyhow::Result<()> {
    let mut progress = Progress::new();
    let mut checked = clock::now();
    let mut patience = Patience::new(READY_TIMEOUT);
    let mut waiting = nodes.to_vec();
    while let Some(next) = waiting.first().copied() {
        interrupt::check()?;
        check_machines(cluster, children)?;
        // One node at a time, to leave the processor to the machines.
        if serves(cluster, next, REQUEST_TIMEOUT) {
            waiting.remove(0);
        } else if clock::now() - checked >= REQUEST_TIMEOUT {
            // A paused machine does not answer at all.
            paused::check(cluster, next)?;
            checked = clock::now();
        } else {
            std::thread::sleep(Duration::from_millis(20));
        }
        let served = nodes.len() - waiting.len();
        progress.show(&format!("{served} of {} nodes are ready", nodes.len()));
        anyhow::ensure!(
            !patience.has_run_out(cluster, waiting.iter().copied()),
            "node {next} is not ready after {} s; see '{}'",
            READY_TIMEOUT.as_secs(),
            cluster.command(&format!("logs {next}"))
        );
    }
    Ok(())
}

/// Checks that these machines are still running. One that was too small for its data is started again with
/// more memory.
///
/// # Errors
/// If one has exited, with the last line of its log.
pub fn check_machines(cluster: &Local, children: &mut [Started]) -> anyhow::Result<()> {
    for Started { node, child } in children {
        if let Some(status) = child.try_wait()? {
            let line = last_log_line(cluster, *node);
            if memory::enlarge_for(cluster, *node, &line) {
                *child = start_node(cluster, *node)?.child;
                continue;
            }
            return Err(record_failure(
                cluster,
                *node,
                anyhow::anyhow!("node {node} stopped ({status}): {line}"),
            ));
        }
    }
    Ok(())
}

/// Keeps the reason why a node did not start, for `status`.
fn record_failure(cluster: &Local, node: u16, error: anyhow::Error) -> anyhow::Error {
    // The reason may well be a full disk.
    let _ = fs::write(cluster.join(layout::start_failure(node)), format!("{error:#}"));
    error
}

/// The last line of a node's log, or of QEMU's if the node has printed nothing since its start.
pub fn last_log_line(cluster: &Local, node: u16) -> String {
    let last = |text: Option<String>| {
        let text = text.unwrap_or_default();
        text.lines().rev().map(str::trim).find(|line| !line.is_empty()).map(String::from)
    };
    let qemu = fs::read_to_string(cluster.join(layout::qemu_log(node))).ok();
    let line = last(serial_log::since_start(cluster, node)).or_else(|| last(qemu));
    line.map_or_else(
        || "its log is empty".into(),
        |line| script::from_node(&line, &cluster.command("")),
    )
}

/// Kills machines, like a power failure.
///
/// # Errors
/// If one does not exit.
pub fn kill_nodes(cluster: &Local, nodes: impl IntoIterator<Item = u16>) -> anyhow::Result<()> {
    let running = cluster.running();
    let pids: Vec<_> =
        nodes.into_iter().filter_map(|node| running.get(&Role::Node(node)).copied()).collect();
    process::kill(&pids)
}

/// Shuts a node down, and kills its machine if it does not react.
///
/// # Errors
/// If the node is not running, or its machine does not exit.
pub fn stop_node(cluster: &Local, node: u16) -> anyhow::Result<()> {
    let running = cluster.running();
    let Some(pid) = running.get(&Role::Node(node)).copied() else {
        anyhow::bail!("node {node} is not running");
    };
    let answer = console::run(&cluster.join(layout::serial_socket(node)), "poweroff");
    let has_accepted = answer.is_ok_and(|answer| answer.is_success());
    if has_accepted && process::wait_until_gone(&[pid], Duration::from_secs(5)) {
        return Ok(());
    }
    eprintln!("node {node} does not react to 'poweroff'; killing its machine");
    process::terminate(&[pid])
}

/// Stops all machines and the network of a cluster.
///
/// # Errors
/// If a process does not exit.
pub fn stop_all(cluster: &Local) -> anyhow::Result<()> {
    // First, because it would restart the switch.
    supervisor::stop(cluster)?;
    let running = cluster.running();
    let machines: Vec<_> =
        running.iter().filter(|(role, _)| role.is_node()).map(|(_, pid)| *pid).collect();
    // Killing is safe: acknowledged writes are on the disks.
    process::kill(&machines)?;
    network::stop(cluster)?;
    for node in cluster.nodes() {
        for socket in layout::sockets(node) {
            // Killed machines leave their sockets behind.
            let _ = fs::remove_file(cluster.join(socket));
        }
    }
    Ok(())
}
