//! QEMU commands that `scripts/cluster` does not provide.

use crate::Cluster;
pub use launcher::host::qmp::Monitor;
use serde_json::json;

/// Sets the link of a node's cluster NIC up or down.
///
/// # Errors
/// If QEMU refuses the command or does not respond.
pub fn set_link(cluster: &Cluster, node: u16, is_up: bool) -> anyhow::Result<()> {
    println!("qmp: the link of node {node} is up: {is_up}");
    let path = cluster.folder().join(format!("node-{node}/qmp.sock"));
    let arguments = json!({ "name": "cluster", "up": is_up });
    Monitor::connect(&path)?.execute("set_link", arguments).map(drop)
}
