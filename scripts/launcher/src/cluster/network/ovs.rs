//! Open vSwitch with DPDK: either an external one, given by its database socket, or one that is started for
//! the cluster in its own folder and network namespace.
//!
//! A node's port is of the type `dpdkvhostuserclient` (ovs-vswitchd.conf.db(5)): the machine listens, and the
//! switch can reconnect at any time.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;

use super::bridge::gateway_tap;
use super::namespace;
use crate::cluster::machine::port_socket;
use crate::cluster::process::{self, Role};
use crate::cluster::state::Description;
use crate::cluster::supervisor;
use crate::{clock, interrupt};

/// The DPDK build of the switch and the database schema, as installed by Debian.
const SWITCH: &str = "/usr/lib/openvswitch-switch-dpdk/ovs-vswitchd-dpdk";
const SCHEMA: &str = "/usr/share/openvswitch/vswitch.ovsschema";

/// The files of the cluster's own switch.
const FOLDER: &str = "ovs";
const DATABASE: &str = "ovs/conf.db";
const DATABASE_SOCKET: &str = "ovs/db.sock";
const SWITCH_SOCKET: &str = "ovs/switch.ctl";
const LOG: &str = "ovs/log";

/// DPDK without huge pages and devices, and with enough memory, in MiB, for the switch's 262,144 buffers.
/// Each takes a page of 4 KiB. With less, the switch sometimes settles for fewer buffers, and sometimes gives
/// up on the port.
const MEMORY: &str = "--no-huge --legacy-mem --no-pci --no-telemetry -m 1280";
/// How long an idle polling thread may sleep, in microseconds. Otherwise it would use a whole core.
const SLEEP_US: u32 = 200;
/// The timeout of `ovs-vsctl`, in seconds.
const TIMEOUT_S: &str = "10";
/// The maximum length of a network device's name.
const DEVICE_NAME_MAX: usize = 15;

/// Starts the switch unless it is already running, with a port for each node.
pub(super) fn start(description: &Description) -> anyhow::Result<()> {
    match &description.ovs_db {
        Some(database) => anyhow::ensure!(
            database.exists(),
            "no Open vSwitch database socket at {}; omit --ovs-db to start a new switch",
            database.display()
        ),
        None => run_own(description)?,
    }
    let bridge = bridge(description);
    let words = ["--may-exist", "add-br", &bridge, "--", "set", "bridge", &bridge];
    control(
        description,
        &[&words[..], &["datapath_type=netdev", "fail_mode=standalone"]].concat(),
    )?;
    for node in description.node_numbers() {
        add_port(description, node)?;
    }
    Ok(())
}

/// Stops the cluster's own switch, or removes the bridge from an external one.
pub(super) fn stop(description: &Description) -> anyhow::Result<()> {
    if let Some(database) = &description.ovs_db {
        if !database.exists() {
            return Ok(());
        }
        return control(description, &["--if-exists", "del-br", &bridge(description)]);
    }
    let running = process::running(Path::new("."));
    for role in [Role::OvsSwitch, Role::OvsDatabase] {
        if let Some(pid) = running.get(&role) {
            process::end(&[*pid], true)?;
        }
    }
    namespace::remove(&namespace::name(description));
    // The next start creates these files again.
    let _ = std::fs::remove_dir_all(FOLDER);
    Ok(())
}

pub(super) fn add_port(description: &Description, node: u16) -> anyhow::Result<()> {
    let (bridge, port) = (bridge(description), port(description, node));
    let socket = socket(description, node)?;
    let path = format!("options:vhost-server-path={}", socket.display());
    let words = ["--may-exist", "add-port", &bridge, &port, "--", "set", "interface", &port];
    control(description, &[&words[..], &["type=dpdkvhostuserclient", &path]].concat())
}

/// Creates a TAP device in the switch's namespace, and makes it a port.
pub(super) fn gateway_port(description: &Description) -> anyhow::Result<File> {
    // Unlike the name of the cluster, its ID is still unique when it is cut short.
    let name: String = format!("cotgw{}", description.id).chars().take(DEVICE_NAME_MAX).collect();
    // The port of an earlier gateway refers to a device that is gone.
    control(description, &["--if-exists", "del-port", &name])?;
    let tap = match description.ovs_db {
        Some(_) => gateway_tap(&name)?,
        None => namespace::within(&namespace::name(description), || gateway_tap(&name))?,
    };
    control(description, &["add-port", &bridge(description), &name])?;
    // Adding succeeds even if the switch cannot open the device.
    control(description, &["wait-until", "interface", &name, "ofport>0"])?;
    Ok(tap)
}

pub(super) fn remove_port(description: &Description, node: u16) -> anyhow::Result<()> {
    let (bridge, port) = (bridge(description), port(description, node));
    control(description, &["--if-exists", "del-port", &bridge, &port])
}

/// The name of the bridge, which is also the name of a network device.
fn bridge(description: &Description) -> String {
    format!("cot-{}", description.name).chars().take(DEVICE_NAME_MAX).collect()
}

fn port(description: &Description, node: u16) -> String {
    format!("{}-{node}", bridge(description))
}

/// An external switch has another working directory and needs an absolute path.
fn socket(description: &Description, node: u16) -> anyhow::Result<PathBuf> {
    let socket = port_socket(node);
    Ok(if description.ovs_db.is_some() { std::path::absolute(socket)? } else { socket })
}

fn control(description: &Description, words: &[&str]) -> anyhow::Result<()> {
    let own = Path::new(DATABASE_SOCKET);
    let database = std::path::absolute(description.ovs_db.as_deref().unwrap_or(own))?;
    let mut command = Command::new("ovs-vsctl");
    command.arg(format!("--db=unix:{}", database.display()));
    command.args(["--retry", "--timeout", TIMEOUT_S]).args(words);
    namespace::run(&mut command)
        .context("cannot configure Open vSwitch; for details see ovs/log in the cluster's folder")
}

fn run_own(description: &Description) -> anyhow::Result<()> {
    for file in [SWITCH, SCHEMA] {
        anyhow::ensure!(
            Path::new(file).exists(),
            "{file} not found; install Open vSwitch with DPDK: 'apt-get install openvswitch-switch-dpdk'"
        );
    }
    namespace::make(&namespace::name(description))?;
    let running = process::running(Path::new("."));
    if !running.contains_key(&Role::OvsDatabase) {
        // The new database lacks the port of a running gateway. The next supervisor adds it.
        supervisor::stop()?;
        // Files of an earlier run are not needed.
        let _ = std::fs::remove_dir_all(FOLDER);
        std::fs::create_dir(FOLDER)?;
        namespace::run(Command::new("ovsdb-tool").args(["create", DATABASE, SCHEMA]))?;
        let mut command = Command::new("ovsdb-server");
        command.args([DATABASE, "--remote=punix:db.sock", "--unixctl=db.ctl"]);
        run_until(&mut command, DATABASE_SOCKET)?;
        configure(description)?;
    }
    if !running.contains_key(&Role::OvsSwitch) {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespace::name(description), SWITCH]);
        run_until(command.args(["unix:db.sock", "--unixctl=switch.ctl"]), SWITCH_SOCKET)?;
    }
    Ok(())
}

/// Starts one of Open vSwitch's programs and waits for its socket. Its relative paths start at `OVS_RUNDIR`.
fn run_until(command: &mut Command, socket: &str) -> anyhow::Result<()> {
    let mut child =
        process::start(command.env("OVS_RUNDIR", std::path::absolute(FOLDER)?), Path::new(LOG))?;
    let deadline = clock::now() + Duration::from_secs(10);
    while !Path::new(socket).exists() {
        interrupt::check()?;
        let is_late = clock::now() >= deadline;
        if is_late || child.try_wait()?.is_some() {
            let log = std::fs::read_to_string(LOG).unwrap_or_default();
            let last = log.lines().last().unwrap_or("its log is empty");
            anyhow::bail!("Open vSwitch failed to start: {last}");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

/// Writes the switch's initial configuration into its database.
fn configure(description: &Description) -> anyhow::Result<()> {
    let memory =
        format!("other_config:dpdk-extra={MEMORY} --file-prefix=coterie-{}", description.name);
    let sleep = format!("other_config:pmd-maxsleep={SLEEP_US}");
    let start =
        ["--no-wait", "init", "--", "set", "Open_vSwitch", ".", "other_config:dpdk-init=true"];
    control(description, &[&start[..], &[&memory, &sleep]].concat())
}
