//! The supervisor: the host process of a running cluster. It runs the gateway, connects machines
//! to the switch, restarts a switch that has died, resumes machines after a full disk, and bounds the logs.
//!
//! It has no state of its own, so it can be restarted at any time. Commands start it when it is missing, and
//! tell it to read the cluster's description again. This module is their side; [`daemon`] is the process.

mod daemon;
mod monitor;

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::process::{self, Role};
use crate::program::Daemon;
pub use daemon::main;

const SOCKET: &str = "supervisor.sock";
const LOG: &str = "supervisor.log";
/// Its process ID. Those of releases that do not know the ports for etcd clients do not write it.
const PID: &str = "supervisor.pid";
/// It may have to wait for Open vSwitch.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Asks the supervisor to apply the saved description.
#[derive(Debug, Serialize, Deserialize)]
struct Reload {
    /// A node whose machine is about to start.
    starting: Option<u16>,
}

type Reply = Result<(), String>;

/// Starts the supervisor if necessary, and lets it apply the saved description. The network must be running.
/// The machine of the node `starting` is noticed at once, instead of at the next periodic check.
///
/// # Errors
/// If it does not start, or cannot connect the gateway to the network.
pub fn reload(starting: Option<u16>) -> anyhow::Result<()> {
    let socket = match UnixStream::connect(SOCKET) {
        Ok(socket) => socket,
        Err(_) => {
            process::start_server("supervisor", &mut Daemon::Supervisor.command(), LOG, SOCKET)?
        }
    };
    let reply: Reply =
        send(&socket, &Reload { starting }).and_then(|()| receive(&socket)).with_context(|| {
            format!("the supervisor does not answer; see {LOG} in the cluster's folder")
        })?;
    reply.map_err(anyhow::Error::msg)
}

/// Whether the supervisor is running.
pub(super) fn is_running() -> bool {
    process::running(Path::new(".")).contains_key(&Role::Supervisor)
}

/// Whether the supervisor has died while machines are running. An orderly end removes its socket.
pub(super) fn is_missed() -> bool {
    let has_machines = || process::running(Path::new(".")).keys().any(|role| role.is_node());
    Path::new(SOCKET).exists() && !is_running() && has_machines()
}

/// Ends the supervisor, if it is running.
///
/// # Errors
/// If it does not exit.
pub(super) fn stop() -> anyhow::Result<()> {
    let pid = process::running(Path::new(".")).remove(&Role::Supervisor);
    process::end(pid.as_slice(), false)?;
    // It may not exist.
    let _ = std::fs::remove_file(SOCKET);
    Ok(())
}

/// Ends a supervisor that would not open the ports for etcd clients.
///
/// # Errors
/// If it does not exit.
pub(super) fn stop_if_outdated() -> anyhow::Result<()> {
    let running = process::running(Path::new(".")).remove(&Role::Supervisor);
    let is_current = running.map(|pid| pid.to_string()) == std::fs::read_to_string(PID).ok();
    if is_current { Ok(()) } else { stop() }
}

fn send(mut socket: &UnixStream, message: &impl Serialize) -> anyhow::Result<()> {
    Ok(socket.write_all((serde_json::to_string(message)? + "\n").as_bytes())?)
}

fn receive<T: DeserializeOwned>(socket: &UnixStream) -> anyhow::Result<T> {
    socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
    let mut line = String::new();
    BufReader::new(socket).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}
