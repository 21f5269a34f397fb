//! Networks as providers make them: smaller MTUs, and routers outside of the subnet.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::NODES;
use harness::{Cluster, ELECTION_WITHIN, program, resp, wait};
use launcher::network::Bridge;
use runner::needs::require;

use super::lone::{Lone, Model};
use super::{Q35, World};

/// A network namespace, which is removed on drop.
pub struct Namespace(pub Bridge, pub String);

impl Namespace {
    /// Creates the namespace with this name.
    pub fn make(name: String) -> Result<Namespace> {
        Ok(Namespace(Bridge::make(&name)?, name))
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        self.0.remove();
    }
}

/// Runs `ip` in a namespace, once for each part between semicolons.
pub fn ip(namespace: &str, commands: &str) -> Result<()> {
    for command in commands.split(';') {
        println!("$ ip -n {namespace} {command}");
        program::run(Command::new("ip").args(["-n", namespace]).args(command.split_whitespace()))?;
    }
    Ok(())
}

/// Skips the test unless it can create namespaces and bridges.
pub fn require_bridges() -> Result<()> {
    require(Bridge::obstacle().is_none(), "root, TAP devices and the command 'ip'")
}

/// The bridge between the nodes silently drops long frames from now on.
pub fn between_nodes(world: &mut World) -> Result<()> {
    require_bridges()?;
    let cluster = world.boot(&["--net", "bridge", "--clients", "user"])?;
    let listed = program::run(Command::new("ip").args(["netns", "list"]))?;
    let namespace =
        listed.split_whitespace().find(|name| name.contains(&cluster.name)).unwrap_or_default();
    for mtu in [1400, 1280] {
        NODES
            .iter()
            .try_for_each(|node| ip(namespace, &format!("link set node{node} mtu {mtu}")))?;
        for node in NODES {
            let value = format!("{node} {mtu} ").repeat(3_000);
            cluster.write(node, "long", &value)?;
            cluster.expect(&NODES, "long", &value)?;
        }
        for node in NODES {
            let is_logged =
                || Ok(cluster.serial_log(node)?.contains(&format!("has an MTU of {mtu}")));
            wait::until("the MTU is logged", ELECTION_WITHIN, is_logged)?;
        }
    }
    Ok(())
}

/// A client behind a router reads long values from a node with a /32 address.
pub fn to_clients(world: &mut World) -> Result<()> {
    require_bridges()?;
    let cluster = world.cluster()?;
    Lone::prepare(&cluster)?;
    let [router, client] =
        ["router", "client"].map(|role| Namespace::make(format!("{}-{role}", cluster.name)));
    let (router, client) = (router?, client?);
    ip(&router.1, &format!("link add far type veth peer name eth netns {}", client.1))?;
    ip(
        &router.1,
        "address add 198.51.100.1/24 dev far; link set far up; tuntap add near mode tap",
    )?;
    ip(
        &router.1,
        "address add 192.0.2.1/32 dev near; link set near up; route add 203.0.113.5 dev near",
    )?;
    ip(
        &client.1,
        "address add 198.51.100.2/24 dev eth; link set eth up; route add default via 198.51.100.1",
    )?;
    router.0.within(|| Ok(std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?))?;
    let cases = [
        ("", "link set near mtu 1500"),
        // The NIC announces its MTU.
        ("-global virtio-net-pci.host_mtu=1450", "link set near mtu 1450"),
        // The router reports it.
        ("", "link set near mtu 1500; route add 198.51.100.2 dev far mtu lock 1100"),
        // Its reports are lost.
        (
            "",
            "route change 198.51.100.2 dev far mtu lock 1400; rule add iif lo ipproto icmp blackhole",
        ),
    ];
    for (options, commands) in cases {
        ip(&router.1, commands)?;
        let clients = "tap,ifname=near,script=no,downscript=no";
        let model =
            Model { options, words: "coterie.outside=203.0.113.5/32,192.0.2.1", clients, ..Q35 };
        let machine = router.0.within(|| Lone::start(&cluster, model))?;
        client
            .0
            .within(|| exchange_long_value(&cluster, commands))
            .map_err(|error| error.context(machine.printed()))?;
    }
    Ok(())
}

fn exchange_long_value(cluster: &Cluster, text: &str) -> Result<()> {
    let (client, value) = (redis::Client::open("redis://203.0.113.5")?, text.repeat(1_000));
    let mut connection = wait::retry("the node serves", ELECTION_WITHIN, || {
        let mut connection = client.get_connection_with_timeout(Duration::from_secs(2))?;
        connection.set_read_timeout(Some(Duration::from_secs(10)))?;
        resp::set(&mut connection, &cluster.name, &value).map(|()| connection)
    })?;
    ensure!(resp::get(&mut connection, &cluster.name)? == Some(value), "the value has changed");
    Ok(())
}
