//! QEMU commands that `scripts/cluster` does not provide, through the QEMU Machine Protocol (a JSON object
//! per line).

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use serde_json::{Value, json};

use crate::cluster::Cluster;

const ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// Sets the link of a node's cluster card up or down.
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

/// A connection to QEMU, which serves one at a time.
pub struct Monitor(BufReader<UnixStream>);

impl Monitor {
    /// Connects to this socket.
    ///
    /// # Errors
    /// If QEMU does not respond.
    pub fn connect(path: &Path) -> anyhow::Result<Monitor> {
        let socket = UnixStream::connect(path).context("QEMU does not take orders")?;
        socket.set_read_timeout(Some(ANSWERS_WITHIN))?;
        let mut monitor = Monitor(BufReader::new(socket));
        monitor.execute("qmp_capabilities", json!({}))?;
        Ok(monitor)
    }

    /// Executes a command, and returns its result.
    ///
    /// # Errors
    /// If QEMU refuses it or does not respond.
    pub fn execute(&mut self, command: &str, arguments: Value) -> anyhow::Result<Value> {
        let order = json!({ "execute": command, "arguments": arguments });
        self.0.get_mut().write_all(format!("{order}\n").as_bytes())?;
        loop {
            let mut line = String::new();
            anyhow::ensure!(self.0.read_line(&mut line)? > 0, "QEMU hung up");
            let mut message: Value = serde_json::from_str(&line)?;
            anyhow::ensure!(message.get("error").is_none(), "QEMU refuses: {message}");
            // Skips the greeting and events.
            if let Some(result) = message.get_mut("return") {
                return Ok(result.take());
            }
        }
    }
}
