//! TLS in the mesh, and who may call whom.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::backend::{self, Kind};
use harness::{Cluster, ELECTION_WITHIN, Program, program, wait};
use serde_json::json;

use super::registry::register;
use crate::suite::{SERVER, World, require_guests};

/// An HTTPS server that needs a certificate of its client, and answers with the name in that.
const INSTANCE: &str = "
import http.server, ssl, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200), self.end_headers()
        self.wfile.write(self.connection.getpeercert()['subjectAltName'][0][1].encode())
context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile='ca.pem')
context.verify_mode = ssl.CERT_REQUIRED
context.load_cert_chain('identity.pem')
server = http.server.ThreadingHTTPServer(('127.0.0.1', int(sys.argv[1])), Handler)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()";

/// Writes the identity of a service into a folder with the name `folder`.
fn issue(world: &World, cluster: &Cluster, service: &str, folder: &str) -> Result<()> {
    cluster
        .run(&["identity", service, "--output", &world.folder.join(folder).to_string_lossy()])
        .map(drop)
}

/// Asks a port with TLS. The words are further options of curl, which begins in `folder`.
fn ask(folder: &Path, port: u16, host: &str, words: &str) -> Result<String> {
    let mut curl = Command::new("curl");
    curl.current_dir(folder)
        .args("-sSm10 --noproxy * --cacert web/ca.pem -w |%{http_code}|%{http_version}".split(' '));
    curl.args(words.split_whitespace()).args(["--resolve", &format!("{host}:{port}:127.0.0.1")]);
    Ok(program::text(&curl.arg(format!("https://{host}:{port}/head")).output()?))
}

fn expect(answer: Result<String>, wanted: &[&str]) -> Result<()> {
    let answer = answer?;
    ensure!(wanted.iter().all(|it| answer.contains(it)), "expected {wanted:?} in {answer}");
    Ok(())
}

/// Termination, the rules for programs and containers, and mutual TLS with instances.
pub fn callers(world: &mut World) -> Result<()> {
    require_guests()?;
    let (cluster, folder) = (world.boot(&["--nodes", "1"])?, &world.folder);
    let (instance, mesh) = (cluster.backend("a", 0, Kind::Http)?, cluster.mesh(1));
    let ask = |host, words| ask(folder, cluster.mesh_port(1), host, words);
    ["web", "batch"].into_iter().try_for_each(|it| issue(world, &cluster, it, it))?;
    register(&cluster, 1, "orders", instance.id, instance.port)?;
    let rules = json!([{ "backends": [{ "service": "orders" }] }]);
    mesh.put("routes/*.shop.test", json!({ "terminate_tls": true, "rules": rules }))?;
    expect(ask("a.shop.test", ""), &["x-forwarded-proto: https", "|200|2"])?;
    expect(ask("b.shop.test", "--http1.1"), &["proto=https", "|200|1.1"])?;
    expect(ask("orders", ""), &["|000|"])?;

    mesh.put("services/orders", json!({ "terminate_tls": true, "callers": { "allow": ["web"] } }))?;
    expect(ask("orders", "--cert web/identity.pem"), &["|200|"])?;
    expect(
        ask("a.shop.test", "--cert batch/identity.pem"),
        &["'batch' may not call 'orders'", "|403|"],
    )?;
    expect(ask("orders", "-Hcoterie-caller:web"), &["without an identity", "|403|"])?;
    ensure!(
        cluster.proxy(1, "orders", "/")?.failure.as_deref() == Some("forbidden"),
        "it is open in clear"
    );
    cluster.prints(
        &["sh", "1", "mesh explain GET http://orders/ coterie-caller:web"],
        &["allowed by 'web'"],
    )?;
    expect(
        mesh.get("explain?url=http://orders/&caller=batch").map(|it| it.to_string()),
        &["batch is denied", "403"],
    )?;
    cluster.run(&["run", SERVER, "--name", "stock"])?;
    mesh.put("services/stock", json!({ "callers": { "allow": ["web"] } }))?;
    for (name, status) in [("web", 200), ("batch", 502)] {
        cluster.run(&["run", SERVER, "--name", name])?;
        let reply = cluster.proxy(1, name, "/ask/stock")?;
        ensure!(reply.status == status, "the container {name} gets {reply}");
    }
    on_a_port(&cluster, folder, instance.port)?;
    instances(world, &cluster)?;
    renewal(&cluster, folder)
}

/// `identity --watch` follows a new authority.
fn renewal(cluster: &Cluster, folder: &Path) -> Result<()> {
    let output = folder.join("web").to_string_lossy().into_owned();
    let words = ["identity", "web", "--output", &output, "--watch", "--every", "1"];
    let _watcher = Program(cluster.command(&words).spawn()?);
    ["rotate", "retire"].into_iter().try_for_each(|step| cluster.run(&["ca", step]).map(drop))?;
    wait::until("the identity is renewed", 2 * ELECTION_WITHIN, || {
        Ok(ask(folder, cluster.mesh_port(1), "orders", "--cert web/identity.pem")?
            .contains("|200|"))
    })
}

/// The rules and the termination of a TCP service.
fn on_a_port(cluster: &Cluster, folder: &Path, instance: u16) -> Result<()> {
    let callers = json!({ "deny": ["*"], "allow": ["w*"] });
    let settings =
        json!({ "protocol": "tcp", "port": 5_000, "terminate_tls": true, "callers": callers });
    cluster.mesh(1).put("services/db", settings)?;
    cluster.mesh(1).register("db", "a", instance)?;
    let port = cluster.spare_port(3);
    cluster.run(&["expose", "db", &port.to_string()])?;
    expect(ask(folder, port, "db", "--cert web/identity.pem"), &["|200|1.1"])?;
    expect(ask(folder, port, "db", "--cert batch/identity.pem"), &["|000|"])?;
    expect(ask(folder, port, "other.test", "--cert web/identity.pem"), &["|000|"])
}

/// An instance must have the identity of its service, and sees that of the proxy.
fn instances(world: &World, cluster: &Cluster) -> Result<()> {
    let port = cluster.allow(1)?;
    issue(world, cluster, "billing", "billing")?;
    let mut python = Command::new("python3");
    let _server = Program(
        python
            .current_dir(world.folder.join("billing"))
            .args(["-c", INSTANCE, &port.to_string()])
            .spawn()?,
    );
    for service in ["billing", "payroll"] {
        cluster.mesh(1).put(&format!("services/{service}"), json!({ "instance_tls": true }))?;
        cluster.mesh(1).register(service, "a", port)?;
    }
    wait::until("the instance answers", 2 * ELECTION_WITHIN, || {
        Ok(cluster.proxy(1, "billing", "/")?.text.ends_with("/proxy"))
    })?;
    let reply = cluster.proxy(1, "payroll", "/")?;
    ensure!(reply.status >= 502, "an instance with another identity answers {reply}");
    wait::until("its checks fail", 2 * ELECTION_WITHIN, || {
        Ok(cluster.shell(1, "mesh health payroll")?.contains("unhealthy"))
    })
}

/// The identity of a caller reaches another region only with mutual TLS.
pub fn regions(world: &mut World) -> Result<()> {
    let [east, west] = [world.boot(&["--nodes", "1"])?, world.boot(&["--nodes", "1"])?];
    let far = west.backend("far", 0, Kind::Http)?;
    west.mesh(1).put(
        "services/billing",
        json!({ "terminate_tls": true, "callers": { "allow": ["web"] } }),
    )?;
    west.mesh(1).register("billing", far.id, far.port)?;
    east.mesh(1).put("services/billing", json!({ "terminate_tls": true }))?;
    ["web", "batch"].into_iter().try_for_each(|it| issue(world, &east, it, it))?;
    let introduce = |own: &Cluster, other: &Cluster, authority: Option<&Cluster>, state: &str| {
        let port = other.mesh_port(1);
        own.run(&["allow", &port.to_string()])?;
        let ca = authority.map(|it| it.run(&["ca"])).transpose()?;
        own.mesh(1)
            .put("regions/other", json!({ "addresses": [format!("host:{port}")], "ca": ca }))?;
        wait::sleep(std::time::Duration::from_millis(1_500))?;
        wait::until(state, 3 * ELECTION_WITHIN, || {
            Ok(own.mesh(1).get("regions")?["regions"][0]["state"] == state)
        })
    };
    let ask = |caller| {
        ask(&world.folder, east.mesh_port(1), "billing", &format!("--cert {caller}/identity.pem"))
    };
    introduce(&east, &west, None, "fresh")?;
    introduce(&west, &east, None, "fresh")?;
    expect(ask("web"), &["without an identity", "|403|"])?;
    introduce(&east, &west, Some(&west), "fresh")?;
    expect(ask("web"), &["without an identity", "|403|"])?;
    introduce(&west, &east, Some(&east), "fresh")?;
    let head = ask("web")?;
    ensure!(head.contains("|200|") && backend::field(&head, "coterie-caller").is_none(), "{head}");
    expect(ask("batch"), &["'batch' may not", "|403|"])?;
    // The identities of one cluster mean nothing to another.
    expect(
        self::ask(&world.folder, west.mesh_port(1), "billing", "-k --cert web/identity.pem"),
        &["|403|"],
    )?;
    introduce(&east, &west, Some(&east), "stale")
}
