//! What programs reach: services through their rules, and the outside hosts that their containers list.

use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::thread;

use anyhow::{Result, ensure};
use harness::outside::{Authority, Newest, start_name_server};
use harness::{Cluster, backend, wait};
use platforms::hypervisors::paths::{Namespace, ip, require_bridges};
use serde_json::json;

use super::worker;
use crate::suite::migration::WITHIN;
use crate::suite::{World, require_guests};

/// The address of the cluster's host, and that of another machine.
const NEAR: &str = "198.51.100.1";
const FAR: &str = "198.51.100.2";

/// A local cluster runs in one namespace, and another machine in a second one.
pub fn go_out(world: &mut World) -> Result<()> {
    require_guests()?;
    require_bridges()?;
    let name = world.cluster()?.name;
    let [near, far] = ["near", "far"].map(|role| Namespace::make(format!("{name}-{role}")));
    let (near, far) = (near?, far?);
    ip(&near.1, &format!("link set lo up; link add eth type veth peer name eth netns {}", far.1))?;
    for (namespace, address) in [(&near, NEAR), (&far, FAR)] {
        ip(&namespace.1, &format!("address add {address}/24 dev eth; link set eth up"))?;
        namespace.0.within(|| greet_from(address))?;
    }
    near.0.within(|| {
        let cluster = world.boot(&["--dns", &start_name_server()?])?;
        let authority = Authority::create(&world.folder.join("authority"))?;
        reaches_only_its_hosts(&cluster, &authority).and_then(|()| follows_rules(&cluster))
    })
}

/// Serves port 80 of an address until the test ends.
fn greet_from(address: &'static str) -> Result<()> {
    let listener = TcpListener::bind((address, 80))?;
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            _ = backend::read_head(&mut BufReader::new(&stream));
            _ = write!(stream, "HTTP/1.0 200 OK\r\n\r\nhello from {address}");
        }
    });
    Ok(())
}

fn expect_reply(cluster: &Cluster, address: &str, expected: &str) -> Result<()> {
    let text = cluster.proxy(2, "app", &format!("/ask/{address}"))?.ok()?;
    ensure!(text.contains(expected), "{address} answers {text}");
    Ok(())
}

fn expect_refusal(cluster: &Cluster, address: &str, reason: &str) -> Result<()> {
    let reply = cluster.proxy(2, "app", &format!("/ask/{address}"))?;
    ensure!(reply.status != 200, "{address} answers {reply}");
    let log = cluster.run(&["logs", "app"])?;
    let note = log.lines().rfind(|line| line.starts_with("coterie: "));
    ensure!(note.is_some_and(|it| it.contains(reason)), "the log does not say '{reason}': {log}");
    Ok(())
}

fn reaches_only_its_hosts(cluster: &Cluster, authority: &Authority) -> Result<()> {
    let (port, management) = (cluster.allow(1)?, cluster.http_port(1));
    let _server = authority.serve("api.test", port, Newest::Tls13)?;
    let secure = format!("https:api.test:{port}");
    cluster.run_guest("server", "app", "")?;
    expect_refusal(cluster, &secure, &format!("add --allow-host api.test:{port}"))?;
    expect_refusal(cluster, &format!("{FAR}:80"), "add --allow-host")?;

    let hosts = [
        &format!("*.test:{port}"),
        &format!("*.test:{management}"),
        "*.invalid",
        "10.77.0.1",
        NEAR,
        FAR,
    ];
    cluster.run_guest("server", "app", &hosts.map(|it| format!("--allow-host {it}")).join(" "))?;
    wait::until("only the new replica is left", WITHIN, || {
        Ok(cluster.container(1, "app")?["replicas"][1].is_null())
    })?;
    expect_reply(cluster, &format!("{FAR}:80"), &format!("hello from {FAR}"))?;
    expect_refusal(cluster, &secure, "server-ca")?;
    authority.be_trusted_by(cluster)?;
    wait::retry("every node trusts the authority", WITHIN, || {
        expect_reply(cluster, &secure, "api.test TLSv1.3")
    })?;
    for (address, reason) in [
        (format!("https:other.test:{port}"), "other.test"),
        ("nobody.invalid:80".into(), "does not exist"),
        (format!("{NEAR}:80"), "does not accept"),
        ("10.77.0.1:80".into(), "a node of this cluster"),
        (format!("api.test:{management}"), "a node of this cluster"),
    ] {
        expect_refusal(cluster, &address, reason)?;
    }
    Ok(())
}

fn follows_rules(cluster: &Cluster) -> Result<()> {
    cluster.run(&worker("back", "--env VERSION=direct"))?;
    cluster
        .mesh(1)
        .put("routes/back", json!({ "rules": [{ "rewrite": { "path": "/say/rewritten" } }] }))?;
    wait::retry("every node has the rule", WITHIN, || {
        expect_reply(cluster, "http:back", "rewritten")
    })?;
    expect_reply(cluster, "back", "direct")
}
