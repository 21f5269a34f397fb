//! QEMU commands that `scripts/cluster` does not provide.

use harness::Cluster;
pub use launcher::cluster::qmp::Monitor;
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

/// Lets the disk of a node complete so many writes per second; 0 ends the limit.
///
/// # Errors
/// If QEMU refuses the command or does not respond.
pub fn limit_disk(cluster: &Cluster, node: u16, writes_per_second: u32) -> anyhow::Result<()> {
    println!("qmp: the disk of node {node} is limited to {writes_per_second} writes per second");
    let path = cluster.folder().join(format!("node-{node}/qmp.sock"));
    let arguments = json!({
        "device": "disk", "iops_wr": writes_per_second,
        "iops": 0, "iops_rd": 0, "bps": 0, "bps_rd": 0, "bps_wr": 0,
    });
    Monitor::connect(&path)?.execute("block_set_io_throttle", arguments).map(drop)
}
