//! The service mesh as its users see it, with instances on the host.

mod backend;
pub mod failures;
pub mod load;
pub mod regions;
pub mod rig;
mod servers;
pub mod smallest;
mod traffic;

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::{fs, thread};

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use crate::stories::{Ending, World};
use crate::{client, clock};
use backend::{Backend, Kind};
use rig::{NODES, Rig};

/// The spare ports of the TCP service: that of its instance, and the one at which it is exposed.
const TCP_INSTANCE: u16 = 2;
const TCP_ENTRANCE: u16 = 3;

/// All features that need no failure, on one cluster, which is restarted at the end.
pub fn serves(world: &mut World) -> anyhow::Result<Ending> {
    let rig = Rig::boot(world)?;
    let instances = [rig.backend("a", 0, Kind::Http)?, rig.backend("b", 1, Kind::Http)?];
    instances.iter().try_for_each(|it| rig.add("orders", it.id, it.port))?;
    traffic::trace(&rig).context("tracing")?;
    traffic::every_node(&rig)?;
    watch_and_expiry(&rig).context("a watched service")?;
    refusals(&rig)?;
    traffic::upgrade(&rig).context("an upgrade")?;
    traffic::bodies(&rig)?;
    servers::python_and_node(&rig)?;
    servers::nginx(&rig).context("nginx")?;
    servers::tls(&rig).context("TLS")?;
    let _tcp = apply(&rig).context("a configuration file")?;
    round_trip(&rig)?;
    route(&rig)?;
    expose(&rig).context("a TCP service")?;
    prune(&rig).context("pruning")?;
    restart(&rig).context("the loss of nodes")?;
    Ok(Ending::Good)
}

/// A watch ends when an instance is registered through another node, and that instance expires.
fn watch_and_expiry(rig: &Rig) -> anyhow::Result<()> {
    rig.change(1, "PUT", "services/brief", "")?;
    let version = rig.get(1, "services/brief")?["version"].as_u64().context("no version")?;
    let instance = json!({ "address": format!("host:{}", rig.spare_port(0)), "ttl_seconds": 2 });
    let watched = thread::scope(|scope| {
        let watch = scope.spawn(|| rig.get(1, &format!("services/brief?watch={version}")));
        // A watch that does not wait returns during these requests, without the instance.
        rig.answers(1, "orders", 5)?;
        rig.change(2, "PUT", "services/brief/instances/a", &instance.to_string())?;
        watch.join().expect("it does not panic")
    })?;
    ensure!(
        watched["version"].as_u64() > Some(version) && watched["instances"]["a"].is_object(),
        "the watch of version {version} has returned {watched}"
    );
    rig.wait_on_all("the instance expires", "services/brief", client::TIMEOUT, |service| {
        service["instances"]["a"].is_null()
    })
}

/// The proxy and the API say what is wrong.
fn refusals(rig: &Rig) -> anyhow::Result<()> {
    for (host, status, failure) in [("nothing", 404, "no_route"), ("brief", 503, "no_instance")] {
        let reply = rig.proxy(3, host, "/")?;
        ensure!(
            (reply.status, reply.failure.as_deref()) == (status, Some(failure))
                && reply.text.contains(host),
            "expected {status}, {failure} and the name '{host}', but got {reply}"
        );
    }
    let reply = rig.api(3, "PUT", "services/orders/instances/c", r#"{"address":"host:0"}"#)?;
    ensure!(reply.status == 400 && reply.text.contains("address"), "port 0 gives {reply}");
    Ok(())
}

/// Adds a TCP service and a route by a file. Returns the instance of that service.
fn apply(rig: &Rig) -> anyhow::Result<Backend> {
    let (cluster, port) = (&rig.cluster, rig.spare_port(TCP_INSTANCE));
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
    let complaint = cluster.run_in_vain(&["apply", &path])?;
    ensure!(complaint.contains("mesh.toml:7: unknown field `timeout`"), "{complaint}");
    fs::write(&file, text)?;
    let plan = cluster.run(&["apply", &path, "--dry-run"])?;
    ensure!(
        plan.contains("create instance echo/a") && plan.contains("create route shop"),
        "{plan}"
    );
    ensure!(!cluster.run(&["get"])?.contains("echo"), "the dry run has changed something");
    let output = cluster.attempt(&["apply", &path])?;
    let hints = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && hints.contains(&format!("allow {port}")),
        "'apply' says: {hints}"
    );
    rig.allow(TCP_INSTANCE)?;
    rig.wait_for_health("echo", "a", "healthy", client::TIMEOUT)?;
    Ok(backend)
}

/// What `get` prints applies without changes.
fn round_trip(rig: &Rig) -> anyhow::Result<()> {
    let file = rig.cluster.folder().join("saved");
    for syntax in ["toml", "json"] {
        fs::write(&file, rig.cluster.run(&["get", "-o", syntax])?)?;
        let output = rig
            .cluster
            .command(&["apply", "-", "--prune"])
            .stdin(fs::File::open(&file)?)
            .output()?;
        let expected = b"nothing to change\nremoved instances may stop\n";
        ensure!(output.stdout == expected, "applying 'get -o {syntax}': {output:?}");
    }
    Ok(())
}

/// The rule of the file takes effect, and `mesh explain` names it.
fn route(rig: &Rig) -> anyhow::Result<()> {
    for node in NODES {
        let reply = rig.proxy(node, "shop", "/api/cart")?;
        ensure!(reply.text == "b", "the rule for instance b gives {reply} on node {node}");
    }
    let reply = rig.proxy(1, "shop", "/apiary")?;
    ensure!(reply.status == 404, "a prefix has matched a part of a segment: {reply}");
    let text = rig.cluster.run(&["sh", "1", "mesh explain GET http://shop/api/cart"])?;
    ensure!(text.contains("only-b") && text.contains("orders"), "no rule or no service in: {text}");
    let text = rig.cluster.run(&["sh", "2", "mesh services"])?;
    ensure!(text.contains("orders"), "'mesh services' does not name the service: {text}");
    Ok(())
}

fn expose(rig: &Rig) -> anyhow::Result<()> {
    let [port, taken] = [TCP_ENTRANCE, TCP_INSTANCE].map(|it| rig.spare_port(it).to_string());
    for (service, port, reason) in [
        ("nothing", &port, "no service"),
        ("orders", &port, "not a TCP"),
        ("echo", &taken, "in use"),
    ] {
        let complaint = rig.cluster.run_in_vain(&["expose", service, port])?;
        ensure!(complaint.contains(reason), "expected '{reason}', but got: {complaint}");
    }
    rig.cluster.run(&["expose", "echo", &port])?;
    let listed: Value = serde_json::from_str(&rig.cluster.run(&["exposed", "--json"])?)?;
    ensure!(listed[0]["service"] == "echo", "exposed ports: {listed}");
    echo(rig)
}

/// One connection for each node, on which the instance speaks first, and answers after the client's end.
fn echo(rig: &Rig) -> anyhow::Result<()> {
    for _ in NODES {
        let mut stream = TcpStream::connect(("127.0.0.1", rig.spare_port(TCP_ENTRANCE)))?;
        stream.set_read_timeout(Some(client::TIMEOUT))?;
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
fn prune(rig: &Rig) -> anyhow::Result<()> {
    let file = rig.cluster.folder().join("before.toml");
    fs::write(&file, rig.cluster.run(&["get"])?)?;
    rig.register(1, "extra", "a", rig.spare_port(TCP_INSTANCE))?;
    rig.get(2, "services/extra")?;
    let mut tunnel = TcpStream::connect(("127.0.0.1", rig.cluster.mesh_port(2)))?;
    tunnel.set_read_timeout(Some(client::TIMEOUT))?;
    tunnel.write_all(b"CONNECT extra:1 HTTP/1.1\r\n\r\n")?;
    tunnel.read_exact(&mut [0])?;
    let path = file.to_string_lossy();
    let complaint = rig.cluster.run_in_vain(&["apply", &path, "--prune", "--timeout", "1"])?;
    ensure!(complaint.contains("node 2 still has a request or connection"), "{complaint}");
    drop(tunnel);
    let text = rig.cluster.run(&["apply", &path, "--prune"])?;
    ensure!(text.contains("nothing to change\nremoved instances may stop"), "{text}");
    Ok(())
}

/// The exposed port outlives a node, and the registry all of them. One returns without its mesh port.
fn restart(rig: &Rig) -> anyhow::Result<()> {
    let cluster = &rig.cluster;
    let before = cluster.run(&["get"])?;
    cluster.order("kill", 1)?;
    echo(rig).context("without node 1")?;
    cluster.order("kill", 2)?;
    cluster.order("kill", 3)?;
    cluster.run(&["down"])?;
    let _other_program = TcpListener::bind(("127.0.0.1", cluster.mesh_port(3)))?;
    cluster.up(&[])?;
    let nodes = &cluster.status()?["nodes"];
    let address = format!("127.0.0.1:{}", cluster.mesh_port(1));
    ensure!(nodes[0]["mesh"] == address && nodes[2]["mesh"].is_null(), "mesh ports in {nodes}");
    for (service, id) in [("orders", "a"), ("orders", "b"), ("echo", "a")] {
        rig.wait_for_health(service, id, "healthy", client::TIMEOUT)?;
    }
    let after = cluster.run(&["get"])?;
    ensure!(after == before, "the configuration was\n{before}\nand is\n{after}");
    rig.answers(2, "orders", 2)?;
    echo(rig).context("after the restart")?;
    let port = rig.spare_port(TCP_ENTRANCE);
    cluster.run(&["unexpose", &port.to_string()])?;
    clock::wait("the exposed port is closed", client::TIMEOUT, || {
        Ok(TcpStream::connect(("127.0.0.1", port)).is_err())
    })
}
