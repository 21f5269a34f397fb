//! The proxies that are compared. Each is the only node of a cluster, so the machine, the switch and the
//! gateway are the same for all of them, and only the guest differs.

use std::fs;

use anyhow::{Context, Result};
use api::description::Description;
use api::folder::Relative;
use harness::http::{Generator, Pace};
use hostkit::image;
use launcher::creation::Options;
use launcher::host::process::{self, Role};
use launcher::machines::launch::{self, Started};
use launcher::machines::machine;
use launcher::{Local, disks, layout, network, supervisor};
use nix::unistd::Pid;
use serde_json::json;

use super::grpc;
use crate::checkout;
use crate::figures::Figures;
use crate::machines::{self, LINUX_PARAMETERS, Testbed};

pub(super) const SERVICE: &str = "orders";

/// A guest with a proxy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Guest {
    Node,
    Nginx,
    Haproxy,
}

impl Guest {
    pub(super) const ALL: [Guest; 3] = [Guest::Node, Guest::Nginx, Guest::Haproxy];

    pub(super) fn name(self) -> &'static str {
        ["node", "nginx", "haproxy"][self as usize]
    }

    /// Creates its cluster, which may connect to the backend.
    pub(super) fn prepare(self, options: Options, backend: u16) -> Result<Testbed> {
        let name = [machines::NAME, machines::OTHER, machines::THIRD][self as usize];
        let mut cluster = machines::prepare(name, &Options { nodes: Some(1), ..options })?;
        cluster.allow_ports(&[backend])?;
        Ok(cluster)
    }
}

/// Builds the Linux guests unless they exist, and returns the versions of their proxies.
pub fn make_guests() -> Result<String> {
    let root = image::root()?;
    checkout::script("scripts/peers/proxies", &[])?;
    let version =
        |name| fs::read_to_string(root.join(format!("target/peers/proxies/{name}.version")));
    Ok(format!("nginx {}, HAProxy {}", version("nginx")?.trim(), version("haproxy")?.trim()))
}

/// Builds the Linux guests unless they exist, and describes them in a condition with this name.
pub(super) fn provide_guests(figures: &mut Figures, condition: &str) -> Result<()> {
    let versions = make_guests()?;
    figures.condition(
        condition,
        format!("{versions}; Debian's cloud kernel without mitigations; see scripts/peers"),
    );
    Ok(())
}

/// The server behind a proxy. Clients speak the same protocol.
#[derive(Clone, Copy)]
pub(super) enum Upstream<'a> {
    Http(u16),
    Grpc(&'a grpc::Server),
}

impl Upstream<'_> {
    pub(super) fn port(self) -> u16 {
        match self {
            Upstream::Http(port) => port,
            Upstream::Grpc(server) => server.port,
        }
    }

    fn protocol(self) -> &'static str {
        match self {
            Upstream::Http(_) => "http",
            Upstream::Grpc(_) => "grpc",
        }
    }

    fn answers_through(self, port: u16) -> bool {
        match self {
            Upstream::Http(_) => Generator::connect(port, 1, "GET", SERVICE)
                .and_then(|mut generator| generator.run(Pace::Closed, |it| it.sent == 0))
                .is_ok_and(|tally| tally.failures == 0),
            Upstream::Grpc(server) => server.call(port, grpc::CHANNELS).is_ok(),
        }
    }
}

/// A running proxy.
pub(super) struct Proxy {
    pub(super) port: u16,
    pub(super) machine: Pid,
    /// The switch and the gateway.
    pub(super) network: Vec<Pid>,
}

impl Proxy {
    /// Boots a guest in its cluster, and waits until it forwards a request.
    pub(super) fn start(guest: Guest, cluster: &Testbed, upstream: Upstream) -> Result<Proxy> {
        let mut children = Vec::new();
        if guest == Guest::Node {
            machines::start(cluster)?;
            let policy = json!({ "protocol": upstream.protocol() });
            cluster.mesh(1).put(&format!("services/{SERVICE}"), policy)?;
            cluster.mesh(1).register(SERVICE, "a", upstream.port())?;
        } else {
            children.push(start_linux(guest, &cluster.local, upstream)?);
        }
        let port = cluster.mesh_port(1);
        machines::wait_until(&format!("{} forwards a request", guest.name()), || {
            launch::check_machines(&cluster.local, &mut children)?;
            let has_booted = || cluster.serial_log(1).is_ok_and(|log| log.contains("linux: "));
            Ok((guest == Guest::Node || has_booted()) && upstream.answers_through(port))
        })?;
        let mut running = cluster.local.running();
        let machine = running.remove(&Role::Node(1)).context("the machine has stopped")?;
        Ok(Proxy { port, machine, network: running.into_values().collect() })
    }

    /// Opens so many connections to it.
    pub(super) fn connect(&self, count: usize) -> Result<Generator> {
        Generator::connect(self.port, count, "GET", SERVICE)
    }
}

fn start_linux(guest: Guest, cluster: &Local, upstream: Upstream) -> Result<Started> {
    let peers = image::root()?.join("target/peers");
    let image = peers.join("linux/kernel");
    let cluster = cluster.with(Description { image, ..cluster.description.clone() });
    fs::create_dir_all(cluster.join(Relative::node_folder(1)))?;
    network::start(&cluster)?;
    supervisor::reload(&cluster, Some(1))?;
    let mut command = machine::command(&cluster, 1, &[], disks::prepare(&cluster, 1)?, None);
    let (port, protocol) = (upstream.port(), upstream.protocol());
    // The last `-append` counts.
    command.arg("-append").arg(format!("{LINUX_PARAMETERS} backend={port} protocol={protocol}"));
    command.arg("-no-reboot").arg("-initrd").arg(peers.join("proxies").join(guest.name()));
    let child = process::start(&mut command, &cluster.join(layout::qemu_log(1)))?;
    Ok(Started { node: 1, child })
}
