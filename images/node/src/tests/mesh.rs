//! The mesh of a whole node, over TCP. The machine with the clients is also its instance.

mod spans;

use mesh::MESH_PORT;
use net::host::{ConnectionId, Event};
use serde_json::{Value, json};

use crate::tests::world::{Answer, COLLECTOR_PORT, World, statuses};

pub(super) const INSTANCE: &str = r#"{"address":"10.77.0.2:4318"}"#;
pub(super) const UNCHECKED: &str = r#"{"check":{"enabled":false}}"#;

pub(super) fn request(method: &str, path: &str, body: &str) -> String {
    format!(
        "{method} /v1/mesh{path} HTTP/1.1\r\nHost: node\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

pub(super) fn split(response: &str) -> (u16, String) {
    let answer = Answer::of(response);
    (answer.status, answer.body)
}

fn call(world: &mut World, method: &str, path: &str, body: &str) -> (u16, String) {
    let answer = world.exchange(&request(method, path, body));
    (answer.status, answer.body)
}

pub(super) fn json(world: &mut World, method: &str, path: &str, body: &str) -> Value {
    let (status, text) = call(world, method, path, body);
    assert_eq!(status, 200, "{method} {path}: {text}");
    serde_json::from_str(&text).expect("it is JSON")
}

/// A node with the service `orders`, which has the instance `a`.
pub(super) fn with_orders() -> World {
    let mut world = World::start();
    json(&mut world, "PUT", "/services/orders", UNCHECKED);
    json(&mut world, "PUT", "/services/orders/instances/a", INSTANCE);
    world
}

/// Sends a request to the mesh. Returns the connections of the client and of the instance, and what that got.
fn forward(world: &mut World, fields: &str) -> (ConnectionId, ConnectionId, String) {
    let client = world.connect_many(MESH_PORT, 1)[0];
    assert_eq!(
        world.send(client, &format!("GET /cart HTTP/1.1\r\nHost: orders\r\n{fields}\r\n")),
        ""
    );
    let accepted =
        core::iter::from_fn(|| world.machine.poll_event()).find_map(|event| match event {
            Event::Accepted(id, COLLECTOR_PORT) => Some(id),
            _ => None,
        });
    let instance = accepted.expect("the node connects to the instance");
    (client, instance, world.send(instance, ""))
}

#[test]
fn a_request_reaches_its_instance_within_its_trace() {
    let mut world = with_orders();
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let fields = format!(
        "traceparent: 00-{trace}-00f067aa0ba902b7-01\r\ntracestate: a=b\r\nbaggage: c=d\r\n"
    );
    let (client, instance, received) = forward(&mut world, &fields);
    world.send(instance, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
    assert_eq!(split(&world.send(client, "")), (200, "ok".into()));
    let tree = world.json(&format!("/v1/traces/{trace}"));
    let (root, child) = (&tree["spans"][0], &tree["spans"][1]);
    assert_eq!((&root["name"], &child["name"]), (&json!("GET"), &json!("GET")));
    assert_eq!(child["attributes"]["server.address"], "10.77.0.2");
    let parent = format!("traceparent: 00-{trace}-{}-01\r\n", child["span_id"].as_str().unwrap());
    for field in [&parent, "tracestate: a=b\r\n", "baggage: c=d\r\n"] {
        assert_eq!(received.matches(field).count(), 1, "{field} in {received}");
    }
    assert_eq!(world.metric("coterie_mesh_requests_total"), 1);
}

#[test]
fn a_deletion_is_answered_when_the_last_request_has_ended() {
    let mut world = with_orders();
    let (_, instance, _) = forward(&mut world, "");
    let operator = world.connect();
    assert_eq!(
        world.send(operator, &request("DELETE", "/services/orders/instances/a?timeout=1", "")),
        ""
    );
    world.pass_ms(1_000);
    let (status, body) = split(&world.send(operator, ""));
    let waiting = json!([{ "node": 1, "reason": "requests", "requests": 1 }]);
    assert_eq!(
        (status, &serde_json::from_str::<Value>(&body).unwrap()["waiting_for"]),
        (504, &waiting)
    );
    assert_eq!(world.send(operator, &request("DELETE", "/services/orders/instances/a", "")), "");
    world.send(instance, "HTTP/1.1 204 No Content\r\n\r\n");
    assert!(world.send(operator, "").ends_with("\"result\":\"unchanged\",\"may_stop\":true}\n"));
}

#[test]
fn what_a_manifest_removes_may_stop_when_its_last_request_has_ended() {
    let moved = r#"{"instances":{"orders":{"a":{"address":"10.77.0.2:1"}}}}"#;
    let emptied = r#"{"services":{"orders":{}}}"#;
    for (query, manifest) in [("?prune=true", "{}"), ("?prune=true", emptied), ("", moved)] {
        let mut world = with_orders();
        let (_, instance, _) = forward(&mut world, "");
        assert_eq!(json(&mut world, "GET", "/removals", "")["may_stop"], true, "none so far");
        assert_eq!(json(&mut world, "PUT", &format!("/config{query}"), manifest)["removed"], 1);
        let operator = world.connect();
        assert_eq!(world.send(operator, &request("GET", "/removals?timeout=1", "")), "");
        world.pass_ms(1_000);
        let (status, body) = split(&world.send(operator, ""));
        assert!(status == 504 && body.contains("\"requests\":1"), "{manifest}: {body}");
        assert_eq!(world.send(operator, &request("GET", "/removals", "")), "");
        world.send(instance, "HTTP/1.1 204 No Content\r\n\r\n");
        assert_eq!(split(&world.send(operator, "")).1, "{\"version\":3,\"may_stop\":true}\n");
    }
}

#[test]
fn a_watch_ends_with_a_change_or_its_timeout() {
    let mut world = with_orders();
    let watchers = world.connect_many(crate::settings::HTTP_PORT, 100);
    let watch = request("GET", "/services/orders?watch=2&timeout=2", "");
    assert_eq!(world.send_all(&watchers, &watch).concat(), "");
    json(&mut world, "PUT", "/services/other", "");
    assert_eq!(world.send_all(&watchers, "").concat(), "", "another service does not count");
    world.pass_ms(2_000);
    assert_eq!(world.send_all(&watchers, "").concat().matches("\"version\":2,").count(), 100);
    assert_eq!(world.send_all(&watchers, &watch).concat(), "");
    json(&mut world, "DELETE", "/services/orders", "");
    assert_eq!(statuses(&world.send_all(&watchers, "").concat()), ["404"; 100]);
}

#[test]
fn a_renewal_is_not_logged_and_an_expiry_is() {
    let mut world = with_orders();
    let leased = r#"{"address":"10.77.0.2:4318","ttl_seconds":1}"#;
    assert_eq!(
        json(&mut world, "PUT", "/services/orders/instances/b", leased)["result"],
        "created"
    );
    let logged = world.metric("coterie_raft_last_index");
    for _ in 0..4 {
        world.pass_ms(400);
        let renewal = json(&mut world, "PUT", "/services/orders/instances/b", leased);
        assert_eq!(renewal, json!({ "version": 3, "result": "renewed" }));
    }
    assert!(world.metric("coterie_raft_last_index") <= logged + 2, "at most ticks of the clock");
    world.pass_ms(1_500);
    assert_eq!(call(&mut world, "GET", "/services/orders/instances/b", "").0, 404);
}

#[test]
fn mistakes_are_named_and_change_nothing() {
    let mut world = with_orders();
    json(&mut world, "PUT", "/services/db", r#"{"protocol":"tcp","port":5432}"#);
    let long = format!("/services/{}", "a".repeat(64));
    for (method, path, body, status, text) in [
        ("PUT", "/services/Orders", "", 400, "name: "),
        ("PUT", &long, "", 400, "name: "),
        ("PUT", "/services/", "", 400, "name: "),
        ("PUT", "/services/a/instances/%2e%2e", INSTANCE, 400, "id: "),
        ("PUT", "/services/a/instances/b", "", 400, "address"),
        ("PUT", "/services/a/instances/b", r#"{"address":"127.0.0.1:80"}"#, 400, "host:PORT"),
        ("PUT", "/services/a", r#"{"check":{"rise":0}}"#, 400, "check.rise"),
        ("PUT", "/services/a", r#"{"protocol":"tcp","port":5432}"#, 409, "port"),
        ("PUT", "/routes/a", "[", 400, ""),
        ("PUT", "/config?prune=yes", "{}", 400, "prune"),
        ("PUT", "/config?prune=true", "\n", 400, "empty"),
        (
            "PUT",
            "/config",
            r#"{"services":{"b":{}},"routes":{"b":{"rules":7}}}"#,
            400,
            "routes.b.rules",
        ),
        ("DELETE", "/services/orders?timeout=301", "", 400, "timeout"),
        ("GET", "/services?wait=1", "", 400, "watch"),
        ("GET", "/services/a", "", 404, "'a'"),
        ("GET", "/routes/orders/canary", "", 404, "'orders'"),
        ("GET", "/explain", "", 400, "URL"),
        ("GET", "/explain?url=https://orders/", "", 400, "TLS"),
        ("GET", "/explain?url=db", "", 404, "404"),
    ] {
        let answer = call(&mut world, method, path, body);
        assert!(answer.0 == status && answer.1.contains(text), "{method} {path}: {answer:?}");
    }
    assert_eq!(json(&mut world, "GET", "", "")["version"], 3);
}

#[test]
fn a_tcp_service_has_its_port_while_it_exists() {
    let mut world = World::start();
    json(
        &mut world,
        "PUT",
        "/services/db",
        r#"{"protocol":"tcp","port":5432,"check":{"enabled":false}}"#,
    );
    json(&mut world, "PUT", "/services/db/instances/a", INSTANCE);
    let is_open = |world: &mut World| {
        let client = world.connect_many(5432, 1)[0];
        world.pass_ms(50);
        let is_open = !world.is_closed(client);
        world.machine.abort(client);
        is_open
    };
    assert!(is_open(&mut world));
    json(&mut world, "DELETE", "/services/db", "");
    assert!(!is_open(&mut world));
}

#[test]
fn all_reports_work_with_a_full_registry() {
    let mut world = World::start();
    let of = |count: usize, value: Value| {
        Value::Object((0..count).map(|it| (format!("n{it}"), value.clone())).collect())
    };
    let instances = of(16, serde_json::from_str(INSTANCE).unwrap());
    let services = of(256, serde_json::from_str(UNCHECKED).unwrap());
    let manifest = json!({ "services": services, "instances": of(256, instances) });
    let applied = json(&mut world, "PUT", "/config", &manifest.to_string());
    assert_eq!(
        applied["changes"].as_array().unwrap().len() as u64 + applied["more"].as_u64().unwrap(),
        256 + 4_096
    );
    assert_eq!(call(&mut world, "PUT", "/services/n0/instances/more", INSTANCE).0, 507);
    assert_eq!(json(&mut world, "GET", "/config", ""), manifest);
    assert_eq!(json(&mut world, "GET", "/health", "")["not_listed"], 4_096 - 256);
    assert_eq!(
        json(&mut world, "GET", "/explain?url=http://n255/", "")["instances"]
            .as_array()
            .unwrap()
            .len(),
        16
    );
    assert_eq!(world.metric("coterie_mesh_version"), 1);
}

#[test]
fn the_status_tells_how_long_a_node_has_had_its_version() {
    let age = |world: &mut World| json(world, "GET", "", "")["version_age_ms"].as_u64();
    assert_eq!(age(&mut World::start()), None);
    let mut world = with_orders();
    world.pass_ms(2_000);
    json(&mut world, "PUT", "/services/orders", UNCHECKED);
    assert!(age(&mut world) > Some(2_000), "that has changed nothing");
    json(&mut world, "PUT", "/services/carts", UNCHECKED);
    assert!(matches!(age(&mut world), Some(..200)));
}
