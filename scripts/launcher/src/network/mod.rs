//! The network between the machines: our switch, a bridge of the kernel, or Open vSwitch.

mod bridge;
mod namespace;
mod ovs;
pub mod resolver;
pub(crate) mod switch;

use std::os::fd::OwnedFd;

use api::description::Net;
use base::NodeId;
use gateway::{Port, Station};
use net::addresses::{GATEWAY_IP, GATEWAY_MAC, cluster_ip, cluster_mac};
use vswitch::control::Request;

use crate::Local;
use crate::host::process::{self, Role};
pub use bridge::Bridge;
pub use namespace::run;
pub use switch::GATEWAY_PORT;

/// The addresses of the gateway.
pub const GATEWAY: Station = Station { mac: GATEWAY_MAC.0, ip: GATEWAY_IP };

/// The addresses of a node on the cluster's network.
pub fn station(node: u16) -> Option<Station> {
    NodeId::new(node).map(|node| Station { mac: cluster_mac(node).0, ip: cluster_ip(node) })
}

/// The network between the nodes, as encoded in MAC addresses.
pub const CLUSTER: u8 = 0;
/// The network to the clients.
pub const CLIENTS: u8 = 1;

/// The MAC address of a node's NIC on a network.
pub fn mac(network: u8, node: u16) -> String {
    let [high, low] = node.to_be_bytes();
    format!("02:77:{network:02x}:00:{high:02x}:{low:02x}")
}

/// Starts the network unless it is already running.
///
/// # Errors
/// If it cannot be started.
pub fn start(cluster: &Local) -> anyhow::Result<()> {
    anyhow::ensure!(
        switch::stranded(cluster).is_empty(),
        "the switch has stopped, and running nodes have lost it; restart them with '{}'",
        cluster.command("up")
    );
    match cluster.description.net {
        Net::Switch | Net::Socket => switch::start(cluster).map(drop),
        Net::Bridge => bridge::start(cluster),
        Net::Ovs => ovs::start(cluster),
    }
}

/// Opens the gateway's port on the running network.
pub(crate) fn gateway_port(cluster: &Local) -> anyhow::Result<Port> {
    match cluster.description.net {
        Net::Switch | Net::Socket => switch::gateway_port(cluster).map(Port::Stream),
        Net::Bridge => bridge::gateway_port(cluster).map(Port::Tap),
        Net::Ovs => ovs::gateway_port(cluster).map(Port::Tap),
    }
}

/// Adds a port for a new node to the running network.
///
/// # Errors
/// If the switch reports an error.
pub fn add_port(cluster: &Local, node: u16) -> anyhow::Result<()> {
    match cluster.description.net {
        Net::Switch | Net::Socket => switch::add_port(cluster, node),
        Net::Bridge => Ok(()),
        Net::Ovs => ovs::add_port(cluster, node),
    }
}

/// Removes the port of a removed node.
pub fn remove_port(cluster: &Local, node: u16) {
    // Errors are ignored: the switch or the port may not exist.
    if cluster.description.net == Net::Ovs {
        let _ = ovs::remove_port(cluster, node);
    } else if cluster.description.net.is_own_switch() {
        let _ = command(cluster, &Request::RemovePort { name: node.to_string() });
    }
}

/// Stops the network.
///
/// # Errors
/// If a process does not exit.
pub fn stop(cluster: &Local) -> anyhow::Result<()> {
    if let Some(pid) = cluster.running().get(&Role::Switch) {
        process::terminate(&[*pid])?;
    }
    match cluster.description.net {
        Net::Ovs => ovs::stop(cluster)?,
        Net::Bridge => namespace::leave(cluster),
        Net::Switch | Net::Socket => {}
    }
    Ok(())
}

/// The open queues of a TAP device for a node, if the cluster uses a bridge.
///
/// # Errors
/// If it cannot be created.
pub fn taps(cluster: &Local, node: u16, queues: usize) -> anyhow::Result<Vec<OwnedFd>> {
    match cluster.description.net {
        Net::Bridge => bridge::taps(cluster, node, queues),
        Net::Switch | Net::Socket | Net::Ovs => Ok(Vec::new()),
    }
}

/// Sends a command to our switch.
///
/// # Errors
/// If the cluster has another network, or the switch reports an error.
pub fn command(cluster: &Local, request: &Request) -> anyhow::Result<serde_json::Value> {
    let other = match cluster.description.net {
        Net::Switch | Net::Socket => None,
        Net::Bridge => Some("--net bridge"),
        Net::Ovs => Some("--net ovs"),
    };
    if let Some(other) = other {
        anyhow::bail!(
            "{other} does not support this command; use a cluster with --net switch or --net socket"
        );
    }
    match request {
        Request::Partition { groups } if switch::is_legacy(cluster) => {
            switch::partition_by_links(cluster, groups)
        }
        _ => switch::request(cluster, request),
    }
}
