//! Our switch. Machines listen and the switch connects to them, so that they outlive it.
//!
//! A running switch of release 7b64c7b, called legacy here, can neither connect to machines nor exempt the
//! gateway from partitions. It stays in use until its cluster is stopped.

use std::fs::File;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use nix::fcntl::{Flock, FlockArg};
use serde_json::Value;
use vswitch::client::Client;
use vswitch::control::Request;
use vswitch::fabric::MacAddress;

use super::{CLUSTER, GATEWAY, mac};
use crate::cluster::machine::{nic_socket, port_socket};
use crate::cluster::process::{self, Role};
use crate::cluster::state::{Description, Net};
use crate::program::Daemon;

/// Its log.
pub const LOG: &str = "switch.log";
/// The name of the gateway's port. The others have the numbers of their nodes.
pub const GATEWAY_PORT: &str = "gateway";
const GATEWAY_SOCKET: &str = "gateway.sock";
const CONTROL_SOCKET: &str = "switch.sock";

fn port_kind(net: Net) -> &'static str {
    if net.shares_memory() { "vhost-user" } else { "stream" }
}

/// Starts the switch unless it is running. Returns a connection that lasts as long as the switch.
///
/// # Errors
/// If it cannot be started.
pub fn start(description: &Description) -> anyhow::Result<UnixStream> {
    // A command and the supervisor may both find it missing.
    let _lock =
        Flock::lock(File::open(".")?, FlockArg::LockExclusive).map_err(|(_, error)| error)?;
    if let Ok(connection) = UnixStream::connect(CONTROL_SOCKET) {
        return Ok(connection);
    }
    let mut command = Daemon::Switch.command();
    command.args(["--control", CONTROL_SOCKET]);
    for node in description.node_numbers() {
        let (kind, socket) = (port_kind(description.net), port_socket(node));
        let port = format!("{node}={kind}:{},mac={}", socket.display(), mac(CLUSTER, node));
        command.args(["--port", &port]);
    }
    process::start_server("switch", &mut command, LOG, CONTROL_SOCKET)
}

pub(super) fn request(request: &Request) -> anyhow::Result<Value> {
    Client::connect(Path::new(CONTROL_SOCKET))?.request(request)
}

/// The ports; none if the switch is not running.
fn ports() -> Vec<Value> {
    let reply = request(&Request::Ports).unwrap_or_default();
    reply["ports"].as_array().cloned().unwrap_or_default()
}

/// Whether a legacy switch is running.
pub fn is_legacy() -> bool {
    ports().iter().any(|port| port["exempt"].is_null())
}

/// The port is pinned, so that no other machine can use this address.
fn add_pinned(name: &str, kind: &str, path: PathBuf, mac: String) -> anyhow::Result<()> {
    let (name, kind) = (name.into(), kind.into());
    request(&Request::AddPort { name, kind, path, mac: Some(mac) }).map(drop)
}

pub(super) fn add_port(description: &Description, node: u16) -> anyhow::Result<()> {
    add_pinned(&node.to_string(), port_kind(description.net), port_socket(node), mac(CLUSTER, node))
}

/// Connects to the gateway's port, which is created if necessary.
pub(super) fn gateway_port() -> anyhow::Result<UnixStream> {
    if !ports().iter().any(|port| port["name"] == GATEWAY_PORT) {
        let mac = MacAddress(GATEWAY.mac).to_string();
        add_pinned(GATEWAY_PORT, "stream", GATEWAY_SOCKET.into(), mac)?;
    }
    if !is_legacy() {
        request(&Request::Exempt { port: GATEWAY_PORT.into() })?;
    }
    Ok(UnixStream::connect(GATEWAY_SOCKET)?)
}

/// Connects the switch to the machine of a node, if that listens for it.
///
/// # Errors
/// If one of them does not answer.
pub fn plug(description: &Description, node: u16) -> anyhow::Result<()> {
    if description.net.is_own_switch() && !is_legacy() {
        request(&Request::Connect { port: node.to_string(), path: nic_socket(node) })?;
    }
    Ok(())
}

/// The running nodes that have lost a legacy switch. Their machines cannot connect to another one.
pub fn stranded(description: &Description) -> Vec<u16> {
    if !description.net.is_own_switch() {
        return Vec::new();
    }
    let (running, ports) = (process::running(Path::new(".")), ports());
    let is_stranded = |node: &u16| {
        let (name, socket) = (node.to_string(), nic_socket(*node));
        let listens = |pid| process::has_argument(pid, &socket.to_string_lossy());
        let is_unplugged = !running.contains_key(&Role::Switch)
            || ports.iter().any(|port| port["name"] == name && port["plugged"] == false);
        is_unplugged && running.get(&Role::Node(*node)).is_some_and(|pid| !listens(*pid))
    };
    description.node_numbers().filter(is_stranded).collect()
}

/// Partitions the nodes of a legacy switch by links that lose every frame, which spares the gateway.
pub(super) fn partition_by_links(
    description: &Description,
    groups: &[Vec<String>],
) -> anyhow::Result<Value> {
    // This lets the switch validate the groups.
    request(&Request::Partition { groups: groups.to_vec() })?;
    let side = |node: u16| groups.iter().position(|group| group.contains(&node.to_string()));
    for from in description.node_numbers() {
        for to in description.node_numbers().filter(|to| from < *to) {
            request(&Request::Link {
                from: from.to_string(),
                to: to.to_string(),
                loss_per_mille: if side(from) == side(to) { 0 } else { 1_000 },
                duplicate_per_mille: 0,
                delay_ms: 0,
                jitter_ms: 0,
                one_way: false,
            })?;
        }
    }
    request(&Request::Partition { groups: Vec::new() })
}
