//! Open vSwitch with DPDK: either an external one, given by its database socket, or one that is started for
//! the cluster in its own folder and network namespace.
//!
//! A node's port is of the type `dpdkvhostuserclient` (ovs-vswitchd.conf.db(5)): the machine listens, and the
//! switch can reconnect at any time.

mod names;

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
use names::{Identity, Inventory, OWNER, device_name};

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
    // Another cluster may take the same name at the same time.
    claim_bridge(description).or_else(|_| claim_bridge(description))?;
    for node in description.node_numbers() {
        add_port(description, node)?;
    }
    Ok(())
}

/// Creates the cluster's bridge unless it exists, and marks it. Fails if it is another's by now.
fn claim_bridge(description: &Description) -> anyhow::Result<()> {
    let (folder, inventory) = (socket_folder(description)?, inventory(description)?);
    let bridge = inventory.bridge_for(&identity(description, &folder));
    let mark = format!("external_ids:{OWNER}=\"{}\"", description.id);
    let add: &[&str] = if inventory.has(&bridge) { &[] } else { &["add-br", &bridge] };
    let set =
        ["--", "set", "bridge", &bridge, "datapath_type=netdev", "fail_mode=standalone", &mark];
    control(description, &[add, &set].concat())
}

/// Stops the cluster's own switch, or removes what belongs to the cluster from an external one.
pub(super) fn stop(description: &Description) -> anyhow::Result<()> {
    if let Some(database) = &description.ovs_db {
        return if database.exists() { leave(description) } else { Ok(()) };
    }
    let running = process::running(Path::new("."));
    for role in [Role::OvsSwitch, Role::OvsDatabase] {
        if let Some(pid) = running.get(&role) {
            process::end(&[*pid], true)?;
        }
    }
    namespace::leave(description);
    // The next start creates these files again.
    let _ = std::fs::remove_dir_all(FOLDER);
    Ok(())
}

fn leave(description: &Description) -> anyhow::Result<()> {
    let (folder, inventory) = (socket_folder(description)?, inventory(description)?);
    let (cluster, gateway) = (identity(description, &folder), gateway_name(description));
    // A release may have put ports on the bridge of another cluster.
    let ports = inventory.ports_of(&cluster).chain([gateway.as_str()]);
    let mut words: Vec<_> =
        ports.flat_map(|port| ["--", "--if-exists", "del-port", port]).collect();
    words.extend(
        inventory.bridge_of(&cluster).into_iter().flat_map(|bridge| ["--", "del-br", bridge]),
    );
    control(description, &words)
}

pub(super) fn add_port(description: &Description, node: u16) -> anyhow::Result<()> {
    let (folder, inventory) = (socket_folder(description)?, inventory(description)?);
    let (cluster, socket) = (identity(description, &folder), folder.join(port_socket(node)));
    let bridge = inventory.bridge_for(&cluster);
    match inventory.port_of(&socket) {
        Some((on, port)) if on == bridge => return check_port(description, port),
        Some((_, port)) => control(description, &["del-port", port])?,
        None => {}
    }
    let port = inventory.free_port(&cluster, &bridge, node);
    // Quoted, because commas and spaces have a meaning.
    let path = format!("options:vhost-server-path={}", serde_json::to_string(&socket)?);
    let words = ["add-port", &bridge, &port, "--", "set", "interface", &port];
    control(description, &[&words[..], &["type=dpdkvhostuserclient", &path]].concat())?;
    check_port(description, &port)
}

/// Adding a port succeeds even if the switch cannot open its device.
fn check_port(description: &Description, port: &str) -> anyhow::Result<()> {
    let error = query(description, &["--bare", "--columns=error", "list", "interface", port])?;
    anyhow::ensure!(
        error.trim().is_empty(),
        "Open vSwitch cannot set up port {port}: {}; it needs DPDK (other_config:dpdk-init=true) and enough \
         memory, and its log has the details",
        error.trim()
    );
    Ok(())
}

/// Creates a TAP device in the switch's namespace, and makes it a port.
pub(super) fn gateway_port(description: &Description) -> anyhow::Result<File> {
    let name = gateway_name(description);
    // The port of an earlier gateway refers to a device that is gone.
    control(description, &["--if-exists", "del-port", &name])?;
    let tap = match description.ovs_db {
        Some(_) => gateway_tap(&name)?,
        None => namespace::within(&namespace::name(description), || gateway_tap(&name))?,
    };
    let folder = socket_folder(description)?;
    let bridge = inventory(description)?.bridge_for(&identity(description, &folder));
    control(description, &["add-port", &bridge, &name])?;
    // Adding succeeds even if the switch cannot open the device.
    control(description, &["wait-until", "interface", &name, "ofport>0"])?;
    Ok(tap)
}

pub(super) fn remove_port(description: &Description, node: u16) -> anyhow::Result<()> {
    let socket = socket_folder(description)?.join(port_socket(node));
    match inventory(description)?.port_of(&socket) {
        Some((_, port)) => control(description, &["--if-exists", "del-port", port]),
        None => Ok(()),
    }
}

/// Unlike the name of the cluster, its ID is still unique when it is cut short.
fn gateway_name(description: &Description) -> String {
    device_name(&format!("cotgw{}", description.id))
}

fn identity<'a>(description: &'a Description, folder: &'a Path) -> Identity<'a> {
    Identity { name: &description.name, id: &description.id, folder }
}

/// An external switch has another working directory and needs absolute paths.
fn socket_folder(description: &Description) -> anyhow::Result<PathBuf> {
    Ok(if description.ovs_db.is_some() { std::env::current_dir()? } else { PathBuf::new() })
}

fn inventory(description: &Description) -> anyhow::Result<Inventory> {
    let words: Vec<_> = names::LIST.split_whitespace().collect();
    Inventory::parse(&query(description, &words)?).context("cannot read the tables of Open vSwitch")
}

fn control(description: &Description, words: &[&str]) -> anyhow::Result<()> {
    query(description, words).map(drop)
}

fn query(description: &Description, words: &[&str]) -> anyhow::Result<String> {
    let own = Path::new(DATABASE_SOCKET);
    let database = std::path::absolute(description.ovs_db.as_deref().unwrap_or(own))?;
    let mut command = Command::new("ovs-vsctl");
    command.arg(format!("--db=unix:{}", database.display()));
    command.args(["--retry", "--timeout", TIMEOUT_S]).args(words);
    let log =
        if description.ovs_db.is_some() { "its log" } else { "ovs/log in the cluster's folder" };
    namespace::output(&mut command)
        .with_context(|| format!("cannot configure Open vSwitch; for details see {log}"))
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
