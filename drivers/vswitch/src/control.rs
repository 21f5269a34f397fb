//! Commands over a Unix socket: one JSON object per line, answered by one line each.
//!
//! ```text
//! {"op":"ports"}                                    {"ok":true,"waits":…,"naps":…,"ports":[{"name":"1",…}]}
//! {"op":"macs"}                                     {"ok":true,"macs":[{"mac":…,"port":…,"heard_ms_ago":…}]}
//! {"op":"add_port","name":"4","kind":"vhost-user","path":"/run/4.sock","mac":"02:77:00:00:00:04"}
//! {"op":"connect","port":"4","path":"/run/vm.sock"} connects to a machine that listens
//! {"op":"exempt","port":"4"}                        partitions do not apply to this port
//! {"op":"unpin","port":"4"}                         removes the pinned address
//! {"op":"remove_port","name":"4"}
//! {"op":"partition","groups":[["1","2"],["3"]]}     ports in no group form another one
//! {"op":"link","from":"1","to":"2","loss_per_mille":50,"delay_ms":20,"jitter_ms":5,"duplicate_per_mille":10,
//!  "one_way":false}
//! {"op":"heal"}
//! {"op":"capture","port":"1","file":"/tmp/1.pcap"}  a file or a named pipe
//! {"op":"capture_stop","port":"1"}                  {"ok":true,"capture":{"written":…,"dropped":…,…}}
//! {"op":"shutdown"}
//! ```
//!
//! A command that fails changes nothing and is answered with `{"ok":false,"error":"…"}`.

mod captures;
mod server;

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use server::{ControlSocket, Job};

use crate::capture::{Capture, Report};
use crate::fabric::LinkFault;
use crate::port::{Port, PortKind};
use crate::statistics::Statistics;
use crate::switch::{PortConfig, Switch};

/// A command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum Request {
    /// Lists the ports with their counters.
    Ports,
    /// Lists the learnt addresses.
    Macs,
    /// Adds a port.
    AddPort {
        /// Its name.
        name: String,
        /// `vhost-user` or `stream`.
        kind: String,
        /// The socket on which it listens.
        path: PathBuf,
        /// The pinned address: no other may send from this port, and this one from no other.
        #[serde(default)]
        mac: Option<String>,
    },
    /// Connects a port to a machine that listens, unless it has a machine already.
    Connect {
        /// Which port.
        port: String,
        /// The machine's socket.
        path: PathBuf,
    },
    /// Exempts a port from all partitions.
    Exempt {
        /// Which port.
        port: String,
    },
    /// Removes the pinned address of a port.
    Unpin {
        /// Which port.
        port: String,
    },
    /// Removes a port.
    RemovePort {
        /// Its name.
        name: String,
    },
    /// Partitions the ports.
    Partition {
        /// Groups of port names.
        groups: Vec<Vec<String>>,
    },
    /// Injects faults between two ports.
    Link {
        /// The sending port.
        from: String,
        /// The receiving port.
        to: String,
        /// How many of 1000 frames are lost.
        #[serde(default)]
        loss_per_mille: u16,
        /// How many of 1000 frames are duplicated.
        #[serde(default)]
        duplicate_per_mille: u16,
        /// The delay of every frame.
        #[serde(default)]
        delay_ms: u32,
        /// The maximum additional random delay.
        #[serde(default)]
        jitter_ms: u32,
        /// Only in this direction.
        #[serde(default)]
        one_way: bool,
    },
    /// Removes all faults.
    Heal,
    /// Captures the frames of a port to a file.
    Capture {
        /// Which port.
        port: String,
        /// Which file.
        file: PathBuf,
    },
    /// Stops a capture.
    CaptureStop {
        /// Which port.
        port: String,
    },
    /// Stops the switch.
    Shutdown,
}

/// A way to work on a switch, from its own thread or from another.
pub trait Access {
    /// Runs a job in the forwarding thread. No frames pass meanwhile, so it must not block.
    ///
    /// # Errors
    /// If the job fails, or the switch has ended.
    fn with<R: Send + 'static>(
        &mut self,
        job: impl FnOnce(&mut Switch) -> anyhow::Result<R> + Send + 'static,
    ) -> anyhow::Result<R>;
}

impl Access for Switch {
    fn with<R>(&mut self, job: impl FnOnce(&mut Switch) -> anyhow::Result<R>) -> anyhow::Result<R> {
        job(self)
    }
}

/// Executes a command, given as text.
pub fn execute(line: &str, switch: &mut impl Access) -> Value {
    let request = serde_json::from_str(line).map_err(anyhow::Error::from);
    match request.and_then(|request: Request| perform(request, switch)) {
        Ok(reply) => reply,
        Err(error) => json!({ "ok": false, "error": error.to_string() }),
    }
}

fn perform(request: Request, switch: &mut impl Access) -> anyhow::Result<Value> {
    match request {
        Request::Ports => return ports(switch),
        Request::Macs => return macs(switch),
        Request::Capture { port, file } => captures::start(&port, &file, switch)?,
        Request::CaptureStop { port } => {
            return Ok(json!({ "ok": true, "capture": captures::stop(&port, switch)? }));
        }
        request => switch.with(|switch| configure(request, switch))?,
    }
    Ok(json!({ "ok": true }))
}

/// Executes the commands that only change the switch's state.
fn configure(request: Request, switch: &mut Switch) -> anyhow::Result<()> {
    match request {
        Request::Ports | Request::Macs | Request::Capture { .. } | Request::CaptureStop { .. } => {}
        Request::AddPort { name, kind, path, mac } => {
            let kind = parse_kind(&kind)?;
            let station = mac.map(|mac| mac.parse()).transpose()?;
            switch.add_port(&PortConfig { name, kind, path, station })?
        }
        Request::Connect { port, path } => switch.connect(&port, &path)?,
        Request::Exempt { port } => {
            let port = switch.find(&port)?;
            switch.faults_mut().exempt(port);
        }
        Request::Unpin { port } => switch.unpin(&port)?,
        Request::RemovePort { name } => switch.remove_port(&name)?,
        Request::Partition { groups } => partition(&groups, switch)?,
        Request::Link {
            from,
            to,
            loss_per_mille,
            duplicate_per_mille,
            delay_ms,
            jitter_ms,
            one_way,
        } => {
            anyhow::ensure!(
                loss_per_mille <= 1_000 && duplicate_per_mille <= 1_000,
                "loss_per_mille and duplicate_per_mille must be at most 1000"
            );
            let (from, to) = (switch.find(&from)?, switch.find(&to)?);
            let fault = LinkFault {
                loss_per_mille,
                duplicate_per_mille,
                delay: Duration::from_millis(delay_ms.into()),
                jitter: Duration::from_millis(jitter_ms.into()),
            };
            switch.faults_mut().set_link(from, to, fault);
            if !one_way {
                switch.faults_mut().set_link(to, from, fault);
            }
        }
        Request::Heal => switch.faults_mut().heal(),
        Request::Shutdown => switch.stop(),
    }
    Ok(())
}

/// The kind of port of that name.
///
/// # Errors
/// If there is none.
pub fn parse_kind(kind: &str) -> anyhow::Result<PortKind> {
    let kinds = [PortKind::VhostUser, PortKind::Stream];
    let found = kinds.into_iter().find(|known| known.name() == kind);
    found.ok_or_else(|| anyhow::anyhow!("unknown port kind '{kind}': use vhost-user or stream"))
}

fn partition(groups: &[Vec<String>], switch: &mut Switch) -> anyhow::Result<()> {
    let mut found = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
    for group in groups {
        let ports = group.iter().map(|name| switch.find(name)).collect::<Result<Vec<_>, _>>()?;
        for (port, name) in ports.iter().zip(group) {
            anyhow::ensure!(seen.insert(*port), "port '{name}' is in more than one group");
        }
        found.push(ports);
    }
    switch.faults_mut().partition(&found);
    Ok(())
}

/// A port in the answer to [`Request::Ports`].
#[derive(Serialize)]
struct PortView {
    name: String,
    kind: &'static str,
    mac: Option<String>,
    plugged: bool,
    exempt: bool,
    last_fault: Option<String>,
    captured_frames: Option<u64>,
    capture: Option<Report>,
    statistics: Statistics,
}

fn view(port: &Port, exempt: bool) -> PortView {
    let capture = port.capture.as_ref().map(Capture::report);
    let running = capture.as_ref().filter(|report| report.ended.is_none());
    PortView {
        name: port.name.clone(),
        kind: port.kind.name(),
        mac: port.station.map(|station| station.to_string()),
        plugged: port.is_plugged(),
        exempt,
        last_fault: port.last_fault.clone(),
        captured_frames: running.map(|report| report.written + report.waiting),
        capture,
        statistics: port.statistics,
    }
}

fn ports(switch: &mut impl Access) -> anyhow::Result<Value> {
    let ((waits, naps), ports) = switch.with(|switch| {
        let ports = switch.ports().map(|port| view(port, switch.is_exempt(&port.name)));
        Ok((switch.rests(), ports.collect::<Vec<_>>()))
    })?;
    Ok(json!({ "ok": true, "waits": waits, "naps": naps, "ports": ports }))
}

fn macs(switch: &mut impl Access) -> anyhow::Result<Value> {
    let addresses = switch.with(|switch| {
        Ok(switch
            .addresses()
            .map(|(mac, port, heard)| (mac, port.to_owned(), heard))
            .collect::<Vec<_>>())
    })?;
    let address = |(mac, port, heard): (String, String, Duration)| {
        let heard = u64::try_from(heard.as_millis()).unwrap_or(u64::MAX);
        json!({ "mac": mac, "port": port, "heard_ms_ago": heard })
    };
    Ok(json!({ "ok": true, "macs": addresses.into_iter().map(address).collect::<Vec<_>>() }))
}
