//! QEMU commands that `scripts/cluster` does not provide.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::Context;
pub use launcher::host::qmp::Monitor;
use launcher::layout;
use serde_json::json;

use crate::{Cluster, TIMEOUT, wait};

/// What a debugger sends to stop the machine.
const INTERRUPT: u8 = 3;

/// Sets the link of a node's cluster NIC up or down.
///
/// # Errors
/// If QEMU refuses the command or does not respond.
pub fn set_link(cluster: &Cluster, node: u16, is_up: bool) -> anyhow::Result<()> {
    println!("qmp: the link of node {node} is up: {is_up}");
    let arguments = json!({ "name": "cluster", "up": is_up });
    monitor(cluster, node)?.execute("set_link", arguments).map(drop)
}

/// QEMU's stub for debuggers, which can hold single processors of a node.
pub struct Debugger {
    monitor: Monitor,
    stub: UnixStream,
}

impl Debugger {
    /// Connects to the stub of a node, which goes on running.
    ///
    /// # Errors
    /// If QEMU refuses.
    pub fn attach(cluster: &Cluster, node: u16) -> anyhow::Result<Debugger> {
        println!("qmp: a debugger can hold the workers of node {node}");
        let folder = tempfile::tempdir()?;
        let socket = folder.path().join("debugger");
        let line = format!("gdbserver unix:{},server=on,wait=off", socket.display());
        let mut monitor = monitor(cluster, node)?;
        monitor.execute("human-monitor-command", json!({ "command-line": line }))?;
        let mut debugger = Debugger { monitor, stub: UnixStream::connect(socket)? };
        debugger.stub.set_nonblocking(true)?;
        // The machine stops for a new debugger.
        debugger.tell(&[], false)?;
        debugger.tell(&packet("c"), true)?;
        Ok(debugger)
    }

    /// Runs `work` while only the first processor executes. The others stand still wherever they are.
    ///
    /// # Errors
    /// If QEMU does not obey, or `work` fails.
    pub fn with_first_processor_alone<T>(
        &mut self,
        work: impl FnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        self.tell(&[INTERRUPT], false)?;
        self.tell(&packet("vCont;c:1"), true)?;
        let result = work();
        self.tell(&[INTERRUPT], false)?;
        self.tell(&packet("c"), true)?;
        result
    }

    fn tell(&mut self, bytes: &[u8], is_running: bool) -> anyhow::Result<()> {
        // QEMU would block if its replies piled up.
        while self.stub.read(&mut [0; 256]).is_ok_and(|count| count > 0) {}
        self.stub.write_all(bytes)?;
        wait::poll("QEMU obeys the debugger", TIMEOUT, Duration::from_millis(1), || {
            Ok(self.monitor.execute("query-status", json!({}))?["running"] == is_running)
        })
    }
}

/// A packet of GDB's remote protocol, after the acknowledgement of the previous reply.
fn packet(command: &str) -> Vec<u8> {
    format!("+${command}#{:02x}", command.bytes().fold(0, u8::wrapping_add)).into()
}

/// The time for which the host has run the first processor of a node. The node's own count would include the
/// time in which other threads have the host's cores.
///
/// # Errors
/// If QEMU does not name its thread.
pub fn first_processor_time(cluster: &Cluster, node: u16) -> anyhow::Result<Duration> {
    let thread =
        monitor(cluster, node)?.execute("query-cpus-fast", json!({}))?[0]["thread-id"].take();
    let counts = std::fs::read_to_string(format!("/proc/{thread}/schedstat"))?;
    Ok(Duration::from_nanos(counts.split(' ').next().unwrap_or_default().parse()?))
}

/// How often the emulator has dropped all translated code of a node, because its cache was full. It is 0 with
/// KVM.
///
/// # Errors
/// If QEMU does not tell.
pub fn cache_flushes(cluster: &Cluster, node: u16) -> anyhow::Result<u64> {
    let mut monitor = monitor(cluster, node)?;
    if monitor.execute("query-kvm", json!({}))?["enabled"] == true {
        return Ok(0);
    }
    let report = monitor.execute("human-monitor-command", json!({ "command-line": "info jit" }))?;
    let mut lines = report.as_str().unwrap_or_default().lines();
    let count = lines.find_map(|line| line.strip_prefix("TB flush count"));
    Ok(count.with_context(|| format!("no count of flushes in {report}"))?.trim().parse()?)
}

/// Connects to the monitor of a node.
///
/// # Errors
/// If QEMU does not answer.
pub fn monitor(cluster: &Cluster, node: u16) -> anyhow::Result<Monitor> {
    Monitor::connect(&cluster.folder().join(layout::qmp_socket(node).to_string()))
}
