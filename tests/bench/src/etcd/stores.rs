//! The two clusters. They have the same machines, switch and gateway; only the guests and their sizes differ.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::description::Description;
use harness::etcd::{Client, Request};
use harness::{ELECTION_WITHIN, TIMEOUT, program, threads, wait};
use hostkit::image;
use launcher::creation::Options;
use launcher::disks::{self, Format};
use launcher::host::process::{self, Role};
use launcher::host::qmp;
use launcher::machines::launch::{self, Started};
use launcher::machines::machine;
use launcher::ports::etcd_ports;
use launcher::{layout, supervisor};
use nix::unistd::Pid;

use crate::machines::{self, LINUX_PARAMETERS, Testbed};

pub(super) const LINUX_MEMORY_MIB: u32 = 512;
/// The guests listen at the Redis port, which the gateway forwards whatever the image is.
const LINUX_PORT: u16 = 6379;
/// Linux boots, and etcd replays its log.
const READY_WITHIN: Duration = Duration::from_secs(300);

/// A file that `scripts/peers/etcd` has built.
pub(super) fn guest_file(name: &str) -> Result<PathBuf> {
    Ok(image::root()?.join("target/peers/etcd").join(name))
}

pub(super) struct Store {
    pub(super) cluster: Testbed,
    pub(super) is_etcd: bool,
}

impl Store {
    pub(super) fn coterie(image: &Path) -> Result<Store> {
        ensure!(image::knows_setting(image, etcd_ports::SETTING), "the image lacks etcd's API");
        let options = Options { image: Some(image.into()), ..Options::default() };
        Ok(Store { cluster: machines::boot(machines::NAME, &options)?, is_etcd: false })
    }

    /// The image only decides on the accelerator.
    pub(super) fn etcd(image: &Path) -> Result<Store> {
        let (image, memory_mib) = (Some(image.into()), Some(LINUX_MEMORY_MIB));
        let options = Options { image, memory_mib, ..Options::default() };
        let store = Store { cluster: machines::prepare(machines::OTHER, &options)?, is_etcd: true };
        launch::start_network(&store.cluster.local)?;
        let start = |node| {
            program::copy_disk(&guest_file("disk")?, &disks::path(&store.cluster.local, node))?;
            store.start_linux(node)
        };
        store
            .wait_until_ready(&mut store.cluster.nodes().map(start).collect::<Result<Vec<_>>>()?)?;
        // With any other mode, Linux would send no flushes.
        let log = store.cluster.serial_log(1)?;
        ensure!(log.contains("disk cache: write back"), "etcd's disks are not durable: {log}");
        Ok(store)
    }

    fn start_linux(&self, node: u16) -> Result<Started> {
        let local = &self.cluster.local;
        let guest =
            local.with(Description { image: guest_file("kernel")?, ..local.description.clone() });
        supervisor::reload(local, Some(node))?;
        let mut command = machine::command(&guest, node, &[], Format::Forbidden, None);
        // The last `-append` counts.
        command.arg("-append").arg(format!("{LINUX_PARAMETERS} node={node} port={LINUX_PORT}"));
        command.arg("-no-reboot").arg("-initrd").arg(guest_file("initrd")?);
        let child = process::start(&mut command, &local.join(layout::qemu_log(node)))?;
        Ok(Started { node, child })
    }

    /// A node that answers a linearizable read has caught up.
    fn wait_until_ready(&self, children: &mut [Started]) -> Result<()> {
        let read = |node| self.connect(node, TIMEOUT)?.call(&Request::get(b"ready"));
        wait::poll("all members serve", READY_WITHIN, Duration::from_millis(200), || {
            launch::check_machines(&self.cluster.local, children)?;
            Ok(self.cluster.nodes().all(|node| read(node).is_ok()))
        })
    }

    /// The clock source of each Linux guest. Go reads the time often, and only the TSC is fast.
    pub(super) fn clocks(&self) -> Result<String> {
        let clock = |node| {
            let log = self.cluster.serial_log(node)?;
            let name = log.lines().rev().find_map(|line| line.split_once("linux: clock "));
            Ok(name.map_or("unknown", |(_, name)| name.trim()).to_owned())
        };
        Ok(self.cluster.nodes().map(clock).collect::<Result<Vec<_>>>()?.join(", "))
    }

    pub(super) fn port(&self, node: u16) -> u16 {
        if self.is_etcd { self.cluster.resp_port(node) } else { self.cluster.etcd_port(node) }
    }

    fn connect(&self, node: u16, timeout: Duration) -> Result<Client> {
        Client::connect(self.port(node), timeout)
    }

    pub(super) fn leader(&self) -> Result<u16> {
        let leads = |node| self.connect(node, TIMEOUT)?.is_leader();
        wait::retry("a leader", ELECTION_WITHIN, || {
            self.cluster.nodes().find(|it| leads(*it).unwrap_or(false)).context("none is elected")
        })
    }

    pub(super) fn machine(&self, node: u16) -> Result<Pid> {
        let mut running = process::running(&self.cluster.folder());
        running.remove(&Role::Node(node)).context("the machine has stopped")
    }

    /// Lets the machines and their clocks run, or stops them.
    pub(super) fn set_running(&self, runs: bool) -> Result<()> {
        let command = if runs { "cont" } else { "stop" };
        threads::map(self.cluster.nodes(), |node| {
            qmp::execute(&self.cluster.local.join(layout::qmp_socket(node)), command)
        })?;
        if runs { self.wait_until_ready(&mut []) } else { Ok(()) }
    }

    /// Ends a machine if it still exists, and starts it with its disk.
    pub(super) fn restart(&self, node: u16) -> Result<()> {
        launch::kill_nodes(&self.cluster.local, [node])?;
        match self.is_etcd {
            true => self.wait_until_ready(&mut [self.start_linux(node)?]),
            false => machines::restart(&self.cluster, node),
        }
    }
}
