//! The service mesh as its users see it, with instances on the host.

pub mod applications;
pub mod failures;
pub mod front_door;
pub mod identity;
pub mod outside;
pub mod regions;
mod registry;
mod servers;
pub mod shards;
pub mod smallest;
mod traffic;

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use harness::backend::{Backend, Kind};
use harness::{Cluster, TIMEOUT, tcp, wait};
use serde_json::json;

use super::{NODES, World};
use registry::{add_instance, register, wait_for_health, wait_on_all};

/// The spare ports of the TCP service: that of its instance, and the one at which it is exposed.
const TCP_INSTANCE: u16 = 2;
const TCP_ENTRANCE: u16 = 3;

/// All features that need no failure, on one cluster, which is restarted at the end.
pub fn serves(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let instances = [cluster.backend("a", 0, Kind::Http)?, cluster.backend("b", 1, Kind::Http)?];
    instances.iter().try_for_each(|it| add_instance(&cluster, "orders", it.id, it.port))?;
    traffic::trace(&cluster).context("tracing")?;
    traffic::every_node(&cluster)?;
    watch_and_expiry(&cluster).context("a watched service")?;
    refusals(&cluster)?;
    traffic::upgrade(&cluster).context("an upgrade")?;
    traffic::bodies(&cluster)?;
    servers::python_and_node(&cluster)?;
    servers::nginx(&cluster).context("nginx")?;
    servers::tls(&cluster).context("TLS")?;
    let _tcp = apply(&cluster).context("a configuration file")?;
    round_trip(&cluster)?;
    route(&cluster)?;
    expose(&cluster).context("a TCP service")?;
    prune(&cluster).context("pruning")?;
    restart(&cluster).context("the loss of nodes")
}

/// A watch ends when an instance is registered through another node, and that instance expires.
fn watch_and_expiry(cluster: &Cluster) -> Result<()> {
    cluster.mesh(1).put("services/brief", "")?;
    let version =
        cluster.mesh(1).get("services/brief")?["version"].as_u64().context("no version")?;
    let instance =
        json!({ "address": format!("host:{}", cluster.spare_port(0)), "ttl_seconds": 2 });
    let watched = thread::scope(|scope| {
        let watch = scope.spawn(|| cluster.mesh(1).get(&format!("services/brief?watch={version}")));
        // A watch that does not wait returns during these requests, without the instance.
        cluster.answers(1, "orders", 5)?;
        cluster.mesh(2).put("services/brief/instances/a", instance)?;
        watch.join().expect("it does not panic")
    })?;
    ensure!(
        watched["version"].as_u64() > Some(version) && watched["instances"]["a"].is_object(),
        "the watch of version {version} has returned {watched}"
    );
    wait_on_all(cluster, "the instance expires", "services/brief", TIMEOUT, |service| {
        service["instances"]["a"].is_null()
    })
}

/// The proxy and the API say what is wrong.
fn refusals(cluster: &Cluster) -> Result<()> {
    for (host, status, failure) in [("nothing", 404, "no_route"), ("brief", 503, "no_instance")] {
        let reply = cluster.proxy(3, host, "/")?;
        ensure!(
            (reply.status, reply.failure.as_deref()) == (status, Some(failure))
                && reply.text.contains(host),
            "expected {status}, {failure} and the name '{host}', but got {reply}"
        );
    }
    let reply =
        cluster.mesh(3).request("PUT", "services/orders/instances/c", r#"{"address":"host:0"}"#)?;
    ensure!(reply.status == 400 && reply.text.contains("address"), "port 0 gives {reply}");
    Ok(())
}

/// Adds a TCP service and a route by a file. Returns the instance of that service.
fn apply(cluster: &Cluster) -> Result<Backend> {
    let port = cluster.spare_port(TCP_INSTANCE);
    let backend = Backend::start("echo", port, Kind::Tcp)?;
    let text = format!(
        "services.echo = {{ protocol = 'tcp', port = 7000 }}
         instances.echo.a.address = 'host:{port}'
         [[routes.shop.rules]]
         name = 'only-b'
         matches = [{{ path.prefix = '/api' }}]
         backends = [{{ service = 'orders', metadata.version = 'b' }}]\n"
    );
    // The path is relative, and not to the cluster's folder.
    let file = cluster.folder().join("mesh.toml");
    let path = file.to_string_lossy();
    fs::write(&file, format!("{text}timeout = 1\n"))?;
    cluster.fails(&["apply", &path], &["mesh.toml:7: unknown field `timeout`"])?;
    fs::write(&file, text)?;
    cluster
        .prints(&["apply", &path, "--dry-run"], &["create instance echo/a", "create route shop"])?;
    ensure!(!cluster.run(&["get"])?.contains("echo"), "the dry run has changed something");
    cluster.warns(&["apply", &path], &[&format!("allow {port}")])?;
    cluster.allow(TCP_INSTANCE)?;
    wait_for_health(cluster, "echo", "a", "healthy", TIMEOUT)?;
    Ok(backend)
}

/// What `get` prints applies without changes.
fn round_trip(cluster: &Cluster) -> Result<()> {
    let file = cluster.folder().join("saved");
    for syntax in ["toml", "json", "yaml"] {
        fs::write(&file, cluster.run(&["get", "-o", syntax])?)?;
        let output =
            cluster.command(&["apply", "-", "--prune"]).stdin(fs::File::open(&file)?).output()?;
        let expected = b"nothing to change\nremoved instances may stop\n";
        ensure!(output.stdout == expected, "applying 'get -o {syntax}': {output:?}");
    }
    Ok(())
}

/// The rule of the file takes effect, and `mesh explain` names it.
fn route(cluster: &Cluster) -> Result<()> {
    for node in NODES {
        let reply = cluster.proxy(node, "shop", "/api/cart")?;
        ensure!(reply.text == "b", "the rule for instance b gives {reply} on node {node}");
    }
    let reply = cluster.proxy(1, "shop", "/apiary")?;
    ensure!(reply.status == 404, "a prefix has matched a part of a segment: {reply}");
    cluster.prints(&["sh", "1", "mesh explain GET http://shop/api/cart"], &["only-b", "orders"])?;
    cluster.prints(&["sh", "2", "mesh services"], &["orders"])
}

fn expose(cluster: &Cluster) -> Result<()> {
    let [port, taken] = [TCP_ENTRANCE, TCP_INSTANCE].map(|it| cluster.spare_port(it).to_string());
    for (service, port, reason) in [
        ("nothing", &port, "no service"),
        ("orders", &port, "not a TCP"),
        ("echo", &taken, "in use"),
    ] {
        cluster.fails(&["expose", service, port], &[reason])?;
    }
    cluster.run(&["expose", "echo", &port])?;
    let listed = cluster.run_json(&["exposed"])?;
    ensure!(listed[0]["service"] == "echo", "exposed ports: {listed}");
    echo(cluster)
}

/// One connection for each node, on which the instance speaks first, and answers after the client's end.
fn echo(cluster: &Cluster) -> Result<()> {
    for _ in NODES {
        let mut stream = tcp::connect(cluster.spare_port(TCP_ENTRANCE), TIMEOUT)?;
        let (mut greeting, message) = ([0; 5], "half-closed ".repeat(5_000));
        stream.read_exact(&mut greeting).context("no greeting")?;
        ensure!(&greeting == b"echo\n", "the greeting is '{}'", greeting.escape_ascii());
        stream.write_all(message.as_bytes())?;
        stream.shutdown(Shutdown::Write)?;
        let answer = std::io::read_to_string(stream).context("no answer after the half-close")?;
        ensure!(answer == message, "{} bytes have returned of {}", answer.len(), message.len());
    }
    Ok(())
}

/// `apply` does not let an instance stop while it has a connection.
fn prune(cluster: &Cluster) -> Result<()> {
    let file = cluster.folder().join("before.toml");
    fs::write(&file, cluster.run(&["get"])?)?;
    register(cluster, 1, "extra", "a", cluster.spare_port(TCP_INSTANCE))?;
    cluster.mesh(2).get("services/extra")?;
    let mut tunnel = tcp::connect(cluster.mesh_port(2), TIMEOUT)?;
    tunnel.write_all(b"CONNECT extra:1 HTTP/1.1\r\n\r\n")?;
    tunnel.read_exact(&mut [0])?;
    let path = file.to_string_lossy();
    cluster.fails(
        &["apply", &path, "--prune", "--timeout", "1"],
        &["node 2 still has a request or connection"],
    )?;
    drop(tunnel);
    cluster.prints(&["apply", &path, "--prune"], &["nothing to change\nremoved instances may stop"])
}

/// The exposed port outlives a node, and the registry all of them. One returns without its mesh port.
fn restart(cluster: &Cluster) -> Result<()> {
    let before = cluster.run(&["get"])?;
    cluster.control("kill", 1)?;
    echo(cluster).context("without node 1")?;
    cluster.control("kill", 2)?;
    cluster.control("kill", 3)?;
    cluster.run(&["down"])?;
    let _other_program = TcpListener::bind(("127.0.0.1", cluster.mesh_port(3)))?;
    cluster.up(&[])?;
    let nodes = &cluster.status()?["nodes"];
    let address = format!("127.0.0.1:{}", cluster.mesh_port(1));
    ensure!(nodes[0]["mesh"] == address && nodes[2]["mesh"].is_null(), "mesh ports in {nodes}");
    for (service, id) in [("orders", "a"), ("orders", "b"), ("echo", "a")] {
        wait_for_health(cluster, service, id, "healthy", TIMEOUT)?;
    }
    let after = cluster.run(&["get"])?;
    ensure!(after == before, "the configuration was\n{before}\nand is\n{after}");
    cluster.answers(2, "orders", 2)?;
    echo(cluster).context("after the restart")?;
    let port = cluster.spare_port(TCP_ENTRANCE);
    cluster.run(&["unexpose", &port.to_string()])?;
    wait::until("the exposed port is closed", TIMEOUT, || {
        Ok(TcpStream::connect(("127.0.0.1", port)).is_err())
    })
}
