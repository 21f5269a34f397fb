//! DNS with other people's programs: dig asks the nodes, and the nodes ask dnsmasq.

use std::net::UdpSocket;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::backend::Kind;
use harness::{Cluster, Program, TIMEOUT, program, wait};
use serde_json::json;

use super::{World, require, require_file};

const DNSMASQ: &str = "/usr/sbin/dnsmasq";
/// More than fit into a datagram without EDNS.
const MANY: usize = 20;

pub fn names(world: &mut World) -> Result<()> {
    require(program::is_installed("dig"), "dig: run scripts/setup --clients")?;
    require_file(DNSMASQ, "dnsmasq: run scripts/setup --clients")?;
    let cluster = world.cluster()?;
    let _taken = UdpSocket::bind(("127.0.0.1", dns_port(&cluster, 3)))?;
    let base = cluster.port_base.to_string();
    cluster.warns(&["up", "--port-base", &base], &["node 3 starts without its DNS port"])?;
    let nodes = &cluster.status()?["nodes"];
    let address = format!("127.0.0.1:{}", dns_port(&cluster, 1));
    ensure!(nodes[0]["dns"] == address && nodes[2]["dns"].is_null(), "DNS ports in {nodes}");
    let backend = cluster.backend("a", 0, Kind::Http)?;
    register(&cluster, "host", backend.port)?;
    wait_for_status(&cluster, 200)?;
    zone(&cluster, backend.port)?;
    other_server(&cluster, backend.port)
}

fn dns_port(cluster: &Cluster, node: u16) -> u16 {
    cluster.port_base + 3_000 + node
}

fn register(cluster: &Cluster, name: &str, port: u16) -> Result<()> {
    let instance = json!({ "address": format!("{name}:{port}") });
    cluster.mesh(1).put("services/web/instances/a", instance).map(drop)
}

fn wait_for_status(cluster: &Cluster, status: u16) -> Result<()> {
    let what = format!("the service answers with {status}");
    wait::until(&what, 2 * TIMEOUT, || Ok(cluster.proxy(1, "web", "/")?.status == status))
}

fn dig(port: u16, question: &str) -> Result<String> {
    let server = ["-r", "@127.0.0.1", "-p", &port.to_string()];
    program::run(Command::new("dig").args(server).args(question.split(' ')))
}

fn zone(cluster: &Cluster, port: u16) -> Result<()> {
    cluster.mesh(1).put("services/many", r#"{"check":{"enabled":false}}"#)?;
    for number in 0..MANY as u16 {
        cluster.mesh(1).register("many", &format!("i{number}"), cluster.spare_port(10 + number))?;
    }
    for (question, expected) in [
        ("+short web.mesh", "127.0.0.1"),
        ("+short +tcp WEB.mesh", "127.0.0.1"),
        ("+short _web._tcp.mesh SRV", &format!(" {port} 127-0-0-1.web.mesh.")),
        ("+short 127-0-0-1.web.mesh", "127.0.0.1"),
        ("web.mesh AAAA", "status: NOERROR"),
        ("nothing.mesh", "status: NXDOMAIN"),
        ("other.test", "status: REFUSED"),
        ("+edns=1 +noednsnegotiation web.mesh", "status: BADVERS"),
        ("+noedns +ignore many.mesh SRV", "flags: qr aa tc"),
        ("+noedns many.mesh SRV", &format!("ANSWER: {MANY},")),
    ] {
        let answer = dig(dns_port(cluster, 1), question)?;
        ensure!(answer.contains(expected), "'{expected}' is missing for {question}:\n{answer}");
    }
    Ok(())
}

/// Starts a server that asks nobody else, except node 1 for the zone `mesh`.
fn dnsmasq(cluster: &Cluster, records: &[&str]) -> Result<Program> {
    let options = format!(
        "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces --local=/test/ \
         --listen-address=127.0.0.1 --local-ttl=1 --port={} --server=/mesh/127.0.0.1#{}",
        cluster.spare_port(1),
        dns_port(cluster, 1)
    );
    Ok(Program(Command::new(DNSMASQ).args(options.split(' ')).args(records).spawn()?))
}

/// An alias appears, outlives its server, and disappears.
fn other_server(cluster: &Cluster, port: u16) -> Result<()> {
    cluster.up(&["--dns", &format!("127.0.0.1:{}", cluster.spare_port(1))])?;
    register(cluster, "app.test", port)?;
    wait_for_status(cluster, 503)?;
    let server =
        dnsmasq(cluster, &["--host-record=real.test,127.0.0.1", "--cname=app.test,real.test"])?;
    wait_for_status(cluster, 200)?;
    wait::until("dnsmasq passes a query on", TIMEOUT, || {
        Ok(dig(cluster.spare_port(1), "+short web.mesh")?.trim() == "127.0.0.1")
    })?;
    drop(server);
    wait::sleep(std::time::Duration::from_secs(4))?;
    cluster.answers(1, "web", 3)?;
    let _server = dnsmasq(cluster, &[])?;
    wait_for_status(cluster, 503)
}
