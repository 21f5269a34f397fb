//! The calls of programs through the proxy: with HTTP to services, and to outside hosts. The machine with the
//! clients is also the instance, the outside host and the DNS server.

use dns::Problem;
use net::host::ConnectionId;
use serde_json::json;
use service::Datagram;
use tls::{Authority, Identity, Key, Name};

use super::security::settings;
use super::world::{Answer, World, statuses};
use crate::services::bridge;

const SERVER: &str = "10.77.0.2:4318";
const EMPTY: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

fn start(more: &str) -> World {
    let mut world =
        World::with(&format!("{} coterie.wall_ms=1800000000000 {more}", settings("no")));
    world.machine.set_udp_ports(vec![53..=53]);
    world
}

fn add_service(world: &mut World, name: &str, mut policy: serde_json::Value) {
    policy["check"] = json!({ "enabled": false });
    world.administer(&format!("PUT /v1/mesh/services/{name}"), &policy.to_string());
    let instance = json!({ "address": SERVER }).to_string();
    world.administer(&format!("PUT /v1/mesh/services/{name}/instances/a"), &instance);
}

fn head(target: &str, kind: &str, caller: &str) -> String {
    format!("CONNECT {target} HTTP/1.1\r\ncoterie-caller: {caller}\r\ncoterie-call: {kind}\r\n\r\n")
}

/// Begins a call of the container `shop`. Returns its connection, and the answer so far.
fn call(world: &mut World, target: &str, kind: &str) -> (ConnectionId, String) {
    let program = world.connect_many(bridge::PORT, 1)[0];
    (program, world.send(program, &head(target, kind, "shop")))
}

#[track_caller]
fn assert_refused(answer: &str, status: u16, reason: &str) {
    assert!(answer.len() <= 512 && answer.ends_with("\r\n\r\n"), "not '{reason}': {answer}");
    let parsed = Answer::of(answer);
    assert!(parsed.status == status && parsed.field("coterie-error").contains(reason), "{answer}");
}

/// Answers the queries of the next 100 ms, and returns their names. Names that begin with `slow` get no
/// answer.
fn answer_queries(world: &mut World) -> Vec<String> {
    let mut asked = Vec::new();
    for _ in 0..100 {
        world.step();
        let Some(Datagram { port, peer, content }) = world.machine.poll_datagram() else {
            continue;
        };
        let content = dns::respond_with(&content, |name| {
            asked.push(name.to_string());
            match name {
                "node.test" => Ok(vec![[10, 77, 0, 1].into()]),
                "local.test" => Ok(vec![[169, 254, 0, 1].into()]),
                _ if name.ends_with(".test") => Ok(vec![[10, 77, 0, 2].into()]),
                _ => Err(Problem::NoSuchName),
            }
        });
        if !asked.last().unwrap().starts_with("slow") {
            let now = world.now();
            world.machine.send_datagram(Datagram { port, peer, content: content.unwrap() }, now);
        }
    }
    asked
}

#[test]
fn rules_apply_to_http_calls_which_stay_in_their_trace() {
    let world = &mut start("");
    add_service(world, "stock", json!({ "callers": { "allow": ["shop"] } }));
    let rule = json!({ "rewrite": { "path": "/v2" }, "retries": { "statuses": [503] } });
    world.administer("PUT /v1/mesh/routes/stock", &json!({ "rules": [rule] }).to_string());
    let (program, answer) = call(world, "stock:1", "http");
    assert_eq!(statuses(&answer), ["200"]);
    let claims = "coterie-caller: bank\r\ncoterie-call: outside\r\n";
    world.send(program, &format!("GET /v1 HTTP/1.1\r\nHost: stock.example:81\r\n{claims}\r\n"));
    for response in [EMPTY.replace("200", "503"), EMPTY.into()] {
        let instance = world.accept().unwrap();
        let request = world.send(instance, "");
        assert!(request.starts_with("GET /v2 HTTP/1.1\r\nhost: stock.example:81\r\n"), "{request}");
        assert!(!request.contains("coterie-call") && request.contains(bridge::TRACE), "{request}");
        world.send(instance, &response);
    }
    assert_eq!(statuses(&world.send(program, "")), ["200"]);
    let spans = &world.json(&format!("/v1/traces/{}", bridge::TRACE))["spans"];
    assert_eq!(spans.as_array().unwrap().len(), 3, "a request and two tries: {spans}");
    assert!(spans[0].to_string().contains(bridge::SPAN), "{spans}");
}

#[test]
fn a_program_cannot_change_its_caller_or_its_kind_of_call() {
    let world = &mut start("");
    add_service(world, "vault", json!({ "callers": { "allow": ["bank"] } }));
    add_service(world, "open", json!({}));
    for request in [
        "GET / HTTP/1.1\r\nHost: vault\r\ncoterie-caller: bank\r\n\r\n".into(),
        "GET / HTTP/1.1\r\nHost: open\r\n\r\n".into(),
        head("vault:1", "http", "bank"),
        head(SERVER, "outside", "bank"),
    ] {
        let (program, _) = call(world, "vault:1", "http");
        assert_eq!(statuses(&world.send(program, &request)), ["403"], "{request}");
    }
    let stranger = world.connect_many(mesh::MESH_PORT, 1)[0];
    assert_eq!(statuses(&world.send(stranger, &head(SERVER, "outside", "shop"))), ["404"]);
    assert_eq!(world.accept(), None);
}

#[test]
fn a_tcp_service_gets_a_tunnel_and_refusals_say_why() {
    let world = &mut start("");
    add_service(world, "db", json!({ "protocol": "tcp" }));
    let (program, answer) = call(world, "db:1", "http");
    assert_eq!(statuses(&answer), ["200"]);
    world.send(program, "anything");
    let instance = world.accept().unwrap();
    assert_eq!(world.send(instance, ""), "anything");
    add_service(world, "db", json!({ "protocol": "tcp", "callers": { "deny": ["shop"] } }));
    assert_refused(&call(world, "db:1", "http").1, 403, "'shop' may not call 'db'");
    assert_refused(&call(world, "none:1", "http").1, 502, "no service or route table 'none'");
    assert_refused(&call(world, "db:1", "udp").1, 502, "kind of call");
}

#[test]
fn an_outside_call_is_resolved_and_relayed_until_both_sides_have_closed() {
    let world = &mut start("coterie.dns=10.77.0.2");
    for queries in [1, 0] {
        let (program, mut answer) = call(world, "API.test:4318", "outside");
        assert_eq!(answer_queries(world).len(), queries);
        answer += &world.send(program, "");
        assert_eq!(statuses(&answer), ["200"]);
        let (server, text) = (world.accept().unwrap(), "0123456789".repeat(30_000));
        assert!(world.send_all(&[program, server], &text).iter().all(|it| *it == text));
        world.machine.half_close(program);
        assert_eq!(world.send_all(&[server], "after the end"), [""]);
        assert!(world.is_closed(server) && world.send(program, "") == "after the end");
        world.machine.close(server);
        world.pass_ms(100);
        assert!(world.is_closed(program));
    }
    for leaves_first in [0, 1] {
        let sides = [call(world, SERVER, "outside").0, world.accept().unwrap()];
        world.machine.abort(sides[leaves_first]);
        world.pass_ms(100);
        assert!(world.is_closed(sides[1 - leaves_first]));
    }
    assert_eq!(world.metric("coterie_mesh_outside_connections"), 0);
    world.pause_ms(31_000);
    answer_queries(world);
    world.pass_ms(10_000);
    assert_eq!(answer_queries(world), [""; 0], "an unused name is forgotten");
}

#[test]
fn outside_calls_never_reach_the_cluster_and_failures_say_why() {
    let world = &mut start(
        "coterie.dns=10.77.0.2 coterie.outside=none coterie.urls=http://127.0.0.1:{8100+id}",
    );
    world.administer("PUT /v1/host-names/balancer.test", "");
    let long = format!("{}invalid:1", "abcdefgh.".repeat(27));
    for (target, status, reason) in [
        ("10.77.0.1:80", 403, "a node of this cluster"),
        ("10.77.0.1:7", 403, "a node of this cluster"),
        ("10.77.0.9:6379", 403, "a node of this cluster"),
        ("10.77.0.9:8080", 403, "a node of this cluster"),
        ("10.77.0.0:8101", 403, "a node of this cluster"),
        ("node.test:2379", 403, "a node of this cluster"),
        ("balancer.test:4318", 403, "a node of this cluster"),
        ("local.test:80", 403, "link-local"),
        ("127.0.0.1:80", 403, "loopback"),
        ("0.0.0.0:80", 403, "reserved"),
        ("240.0.0.1:1", 403, "reserved"),
        ("241.0.0.1:1", 403, "reserved"),
        ("192.0.2.1:80", 502, "does not accept"),
        ("10.77.0.2:1", 502, "does not accept"),
        ("10.77.0.2:0", 502, "a port from 1"),
        ("[::1]:80", 502, "expected a host name"),
        ("0x7f.1:80", 502, "expected a host name"),
        (&long, 502, "does not exist"),
    ] {
        let (program, answer) = call(world, target, "outside");
        answer_queries(world);
        // The machine does not reset connections to closed ports.
        world.pass_ms(if reason == "does not accept" { 5_000 } else { 0 });
        assert_refused(&(answer + &world.send(program, "")), status, reason);
    }
    assert_eq!(world.metric("coterie_mesh_outside_connections"), 0);
    assert_refused(&call(&mut start(""), "api.test:1", "outside").1, 502, "coterie.dns");
}

#[test]
fn one_caller_with_slow_names_delays_only_itself() {
    let world = &mut start("coterie.dns=10.77.0.2");
    let greedy = world.connect_many(bridge::PORT, 20);
    for (number, program) in greedy.iter().enumerate() {
        world
            .machine
            .send(*program, head(&format!("slow{number}.test:1"), "outside", "greedy").as_bytes());
    }
    assert_eq!(answer_queries(world).len(), 8);
    let (program, _) = call(world, "api.test:4318", "outside");
    assert_eq!(answer_queries(world), ["api.test"]);
    assert_eq!(statuses(&world.send(program, "")), ["200"]);
    world.pass_ms(10_000);
    world.send_all(&greedy, "").iter().for_each(|it| assert_refused(it, 504, "does not answer"));
}

#[test]
fn one_caller_leaves_connections_to_the_others() {
    let world = &mut start("");
    let greedy = world.connect_many(bridge::PORT, 350);
    let answers = world.send_all(&greedy, &head(SERVER, "outside", "greedy"));
    let accepted = answers.iter().filter(|it| !it.is_empty()).count();
    assert!((150..350).contains(&accepted), "{accepted}");
    assert_eq!(statuses(&call(world, SERVER, "outside").1), ["200"]);
    world.pause_ms(30_000);
    let late = world.send_all(&greedy, "");
    assert_eq!(late.concat().matches("too many connections").count(), 350 - accepted);
}

fn identity(authority: &Authority, host: &str, valid_until: u64) -> Identity {
    let key = Key::of_secret([9; 32]);
    Identity::new(&[authority.issue(&key, &[Name::Host(host.into())], &(0..=valid_until))], key)
}

#[test]
fn tls_to_an_outside_host_needs_a_trusted_certificate_with_its_name() {
    let (world, authority) =
        (&mut start("coterie.dns=10.77.0.2"), Authority::new(Key::of_secret([8; 32])));
    let shake_hands = |world: &mut World, host, valid_until| {
        let (program, _) = call(world, "api.test:4318", "outside-tls");
        answer_queries(world);
        let server = world.accept().unwrap();
        world.serve_tls(server, identity(&authority, host, valid_until));
        (program, server, world.send(program, ""))
    };
    assert_refused(&shake_hands(world, "api.test", u64::MAX).2, 502, "coterie server-ca set");
    world.administer("PUT /v1/server-authorities/own", &authority.certificate().to_pem());
    assert_refused(&shake_hands(world, "other.test", u64::MAX).2, 502, "another name");
    assert_refused(&shake_hands(world, "api.test", 1_700_000_000).2, 502, "expired");
    let (program, server, answer) = shake_hands(world, "api.test", u64::MAX);
    assert_eq!(statuses(&answer), ["200"]);
    let text = "0123456789".repeat(10_000);
    assert!(world.send_all(&[program, server], &text).iter().all(|it| *it == text));
    world.administer("DELETE /v1/server-authorities/own", "");
    assert_refused(&shake_hands(world, "api.test", u64::MAX).2, 502, "not trusted");
}

#[test]
fn the_mesh_reaches_an_instance_by_its_server_name() {
    let (world, authority) = (&mut start(""), Authority::new(Key::of_secret([8; 32])));
    world.administer("PUT /v1/server-authorities/own", &authority.certificate().to_pem());
    add_service(world, "api", json!({ "tls_server_name": "api.test" }));
    for (host, is_reached) in [("other.test", false), ("api.test", true)] {
        let client = world.connect_many(mesh::MESH_PORT, 1)[0];
        world.send(client, "GET / HTTP/1.1\r\nHost: api\r\n\r\n");
        let instance = world.accept().unwrap();
        world.serve_tls(instance, identity(&authority, host, u64::MAX));
        assert_eq!(world.send(instance, "").starts_with("GET / "), is_reached);
        world.machine.abort(client);
        world.pass_ms(100);
        while world.accept().is_some() {}
    }
}
