//! Other networks, virtqueue formats and machine types than the defaults.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::qmp;
use harness::{Cluster, program, wait};

use super::hypervisors::paths::Namespace;
use super::{World, gateway, other_nodes, require, require_file, require_root};

/// Each bus with each backend, because QEMU signals link changes differently.
const VARIANTS: [&[&str]; 4] = [
    &[],
    &["--machine", "microvm"],
    &["--net", "socket"],
    &["--net", "socket", "--machine", "microvm"],
];
/// How long a node may take to notice a link change.
const NOTICED_WITHIN: Duration = Duration::from_secs(10);

/// Our switch over Unix sockets.
pub fn socket(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--net", "socket"])?;
    gateway::survives_its_switch(&cluster)?;
    survives_its_leader(&cluster)
}

/// Machines with virtio-mmio devices.
pub fn microvm(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--machine", "microvm"])?;
    // It has no keyboard controller and no ACPI to reset it.
    cluster.shell(1, "reboot")?;
    wait::until("it is back", NOTICED_WITHIN, || {
        let starts = cluster.serial_log(1)?.matches("the machine starts").count();
        Ok(starts >= 2 && cluster.write(1, "after", "the reboot").is_ok())
    })?;
    gateway::survives_its_switch(&cluster)?;
    survives_its_leader(&cluster)
}

/// A Linux bridge in a network namespace, which a cluster of the same name in another state directory leaves
/// alone.
pub fn bridge(world: &mut World) -> Result<()> {
    require_root()?;
    require(program::is_installed("ip"), "the command 'ip'")?;
    let cluster = world.boot(&["--net", "bridge"])?;
    let state = world.folder.join("state");
    let namesake = |words: &[&str]| program::run(cluster.command(words).arg("--state").arg(&state));
    let ports = (world.cluster()?.resp_port(1) - 1).to_string();
    let started = namesake(&["up", "--net", "bridge", "--nodes", "1", "--port-base", &ports]);
    namesake(&["down", "--wipe"]).and(started)?;
    survives_its_leader(&cluster)?;
    cluster.fails(&["partition", "1|2,3"], &["--net bridge"])?;
    cluster.run(&["down"])?;
    has_no_namespace(&cluster)?;
    leaves_an_older_namesake_alone(&cluster)
}

/// Up to 0.2.0, a namespace had only the name of its cluster. It is removed once nobody uses it.
fn leaves_an_older_namesake_alone(cluster: &Cluster) -> Result<()> {
    let older = Namespace::make(format!("coterie-{}", cluster.name))?;
    let its_node = older.0.tap("node1")?;
    cluster.up(&[])?;
    cluster.expect(&[1, 2, 3], "x", "after")?;
    cluster.run(&["down"])?;
    program::run(Command::new("ip").args(["-n", &older.1, "link", "show", "node1"]))?;
    drop(its_node);
    cluster.run(&["down"])?;
    has_no_namespace(cluster)
}

/// The cluster's own Open vSwitch with DPDK, which also supports packed virtqueues.
pub fn ovs(world: &mut World) -> Result<()> {
    require_ovs()?;
    let cluster = world.boot(&["--net", "ovs"])?;
    survives_its_leader(&cluster)?;
    cluster.fails(&["partition", "1|2,3"], &["--net ovs"])?;
    cluster.run(&["down"])?;
    cluster.up(&["--packed"])?;
    are_packed(&cluster, &[1, 2, 3])?;
    cluster.expect(&[1, 2, 3], "x", "after")?;
    cluster.run(&["down"])?;
    has_no_namespace(&cluster)
}

fn has_no_namespace(cluster: &Cluster) -> Result<()> {
    let namespaces = program::run(Command::new("ip").args(["netns", "list"]))?;
    ensure!(!namespaces.contains(&cluster.name), "'down' has left a namespace: {namespaces}");
    Ok(())
}

fn require_ovs() -> Result<()> {
    require_root()?;
    require_file(
        "/usr/lib/openvswitch-switch-dpdk/ovs-vswitchd-dpdk",
        "Open vSwitch with DPDK (scripts/setup --ovs)",
    )
}

/// Two clusters with nearly the same name, on the Open vSwitch of a third.
pub fn shared_ovs(world: &mut World) -> Result<()> {
    require_ovs()?;
    let database = world.boot(&["--net", "ovs", "--nodes", "1"])?.folder().join("ovs/db.sock");
    let database = database.canonicalize()?;
    let control = |words: &[&str]| {
        program::run(
            Command::new("ovs-vsctl").arg(format!("--db=unix:{}", database.display())).args(words),
        )
    };
    let before = control(&["list-br"])?;
    // The gateway's device would be outside the namespace of this switch.
    let options = ["--net", "ovs", "--ovs-db", &database.to_string_lossy(), "--clients", "user"];
    let (east, west) = (world.boot(&options)?, world.boot(&options)?);
    ensure!(east.name[..11] == west.name[..11], "the names are cut to different bridges");
    for cluster in [&east, &west] {
        cluster.write(1, "name", &cluster.name)?;
        cluster.expect(&[1, 2, 3], "name", &cluster.name)?;
    }
    west.run(&["down"])?;
    survives_its_leader(&east)?;

    let socket = format!(
        "options:vhost-server-path={}",
        east.folder().join("node-1/net.sock").canonicalize()?.display()
    );
    let port = control(&["--bare", "--columns=name", "find", "interface", &socket])?;
    control(&["set", "interface", port.trim(), "type=unknown"])?;
    east.fails(&["up"], &["cannot set up port", port.trim()])?;
    east.run(&["down"])?;
    ensure!(control(&["list-br"])? == before, "'down' has left a bridge, or taken another");
    Ok(())
}

/// The longest virtqueues, and some that hold only two descriptors.
pub fn rings(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--ring-size", "1024"])?;
    has_rings(&cluster, 1024)?;
    survives_its_leader(&cluster)?;
    cluster.run(&["down"])?;
    cluster.up(&["--ring-size", "2"])?;
    has_rings(&cluster, 2)?;
    cluster.expect(&[1, 2, 3], "x", "after")?;
    cluster.fails(&["up", "--ring-size", "1000"], &["a power of two up to 1024"])?;
    Ok(())
}

/// A node's link is down for a while: the others continue, and it rejoins.
pub fn link(world: &mut World) -> Result<()> {
    for options in VARIANTS {
        let cluster = world.boot(options)?;
        rejoins(&cluster).with_context(|| options.join(" "))?;
        cluster.run(&["down"])?;
    }
    Ok(())
}

fn rejoins(cluster: &Cluster) -> Result<()> {
    let cut_off = cluster.leader(None)?;
    let others = other_nodes(cut_off);
    cluster.write(cut_off, "x", "before")?;
    set_link(cluster, cut_off, false)?;
    cluster.write(others[0], "x", "meanwhile")?;
    // 'status' would wait for the node without a link.
    let known = cluster.raft(others[0])?;
    let leader = *others.iter().find(|node| known["leader"] == **node).context("no new leader")?;
    set_link(cluster, cut_off, true)?;
    cluster.wait_until_follows(cut_off, leader)?;
    cluster.write(cut_off, "x", "after")?;
    cluster.expect(&[1, 2, 3], "x", "after")
}

/// Sets the link up or down and waits until the node notices, which checks once a second.
fn set_link(cluster: &Cluster, node: u16, is_up: bool) -> Result<()> {
    let changes = || -> Result<Option<u64>> {
        let stats = cluster.shell_json(node, "netio stats")?;
        let mut rows = stats.as_array().into_iter().flatten();
        let row = rows.find(|row| row["figure"] == "link_changes").context("no link_changes")?;
        Ok(row["cluster"].as_u64())
    };
    let before = changes()?;
    qmp::set_link(cluster, node, is_up)?;
    wait::until("the node notices", NOTICED_WITHIN, || Ok(changes()? > before))
}

/// Packed virtqueues for all devices, with QEMU's own backend.
pub fn packed(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--net", "socket", "--packed"])?;
    are_packed(&cluster, &[1, 2, 3])?;
    survives_its_leader(&cluster)?;
    // The setting is kept when the cluster is restarted.
    cluster.run(&["down"])?;
    cluster.up(&[])?;
    are_packed(&cluster, &[1, 2, 3])?;
    cluster.expect(&[1, 2, 3], "x", "after")?;
    world.cluster()?.fails(&["up", "--packed"], &["does not support --packed"])?;
    Ok(())
}

/// Nodes log the virtqueue format of their NICs at each start.
fn are_packed(cluster: &Cluster, nodes: &[u16]) -> Result<()> {
    for node in nodes {
        let printed = cluster.serial_log(*node)?;
        for nic in ["NIC of the cluster", "NIC of the clients"] {
            let line = printed.lines().rev().find(|line| line.contains(nic));
            let is_packed = line.is_some_and(|line| line.contains("packed rings"));
            ensure!(is_packed, "the {nic} of node {node}: {line:?}");
        }
    }
    Ok(())
}

fn has_rings(cluster: &Cluster, size: u16) -> Result<()> {
    let status = cluster.shell_json(1, "netio status")?;
    let of = |nic: usize| {
        ["receive_ring", "transmit_ring"].map(|ring| status["cards"][nic][ring].as_u64())
    };
    // The NIC for clients keeps the default size.
    let is_so = of(0) == [Some(size.into()); 2] && of(1) == [Some(256); 2];
    ensure!(is_so, "rings of {size}: {status}");
    Ok(())
}

fn survives_its_leader(cluster: &Cluster) -> Result<()> {
    cluster.write(1, "x", "before")?;
    cluster.expect(&[1, 2, 3], "x", "before")?;
    let leader = cluster.leader(None)?;
    cluster.control("kill", leader)?;
    let others = other_nodes(leader);
    cluster.write(others[0], "x", "after")?;
    cluster.expect(&others, "x", "after")
}
