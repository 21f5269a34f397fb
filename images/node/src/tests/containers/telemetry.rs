//! The spans of connections, and the metrics of replicas.

use super::*;

/// The kept spans of a container, each below a request of the mesh and its try.
fn spans(world: &mut World, operation: &str) -> Vec<Value> {
    let found = get(world, &format!("/v1/traces?limit=100&operation={operation}"));
    let ids = found["traces"].as_array().unwrap().iter().map(|it| it["trace_id"].as_str().unwrap());
    ids.map(|id| get(world, &format!("/v1/traces/{id}"))["spans"][2].take()).collect()
}

pub(super) fn tunnel(world: &mut World, service: &str) -> net::host::ConnectionId {
    let client = world.connect_many(mesh::MESH_PORT, 1)[0];
    let request = format!("CONNECT {service}:1 HTTP/1.1\r\nHost: {service}\r\n\r\n");
    assert_eq!(statuses(&world.send(client, &request)), ["200"]);
    client
}

#[test]
fn a_connection_has_one_span_with_its_bytes() {
    let mut world = World::with_containers();
    run(&mut world, "web", &server(200, "v1"), json!({ "check": { "path": "/" } }));
    world.pass_ms(3_000);
    let client = tunnel(&mut world, "web");
    world.pass_ms(500);
    assert!(world.send(client, "hello").ends_with("v1"));
    world.machine.close(client);
    world.pass_ms(50);
    // Checks have none.
    let [span] = &spans(&mut world, "container+web")[..] else { panic!("not one span") };
    let values = ["replica", "received_bytes", "sent_bytes", "outcome"]
        .map(|key| span["attributes"][format!("container.{key}")].clone());
    assert_eq!(values, [json!(1), json!(5), json!(59), json!("closed")]);
    assert!(span["duration_ns"].as_u64() > Some(500_000_000) && span["error"].is_null(), "{span}");
}

#[test]
fn a_span_says_who_has_ended_its_connection() {
    let mut world = World::with_containers();
    let accept = "(drop (call $accept (i32.const 3) (i32.const 0) (i32.const 12)))";
    for (outcome, body) in [
        ("reset", accept),
        ("stopped", accept),
        ("aborted", &format!("{accept} unreachable")),
        ("refused", &format!("{accept} (drop (call $close (i32.const 3)))")),
    ] {
        let binary = program(&format!(r#"(func (export "_start") {body} (loop $a (br $a)))"#));
        let (update, resources) = (json!({ "drain_ms": 100 }), json!({ "cpu_millis": 1 }));
        let mut settings = json!({ "restart": "never", "update": update, "resources": resources });
        if outcome == "refused" {
            // It must have listened to get a client, so it accepts a check first.
            settings["check"] = json!({});
        }
        run(&mut world, outcome, &binary, settings);
        let client = tunnel(&mut world, outcome);
        world.machine.send(client, b"hello");
        world.pass_ms(50);
        match outcome {
            "reset" => world.machine.abort(client),
            _ => _ = succeed(&mut world, "DELETE", &format!("/v1/containers/{outcome}"), b""),
        }
        world.pass_ms(500);
        let span = spans(&mut world, &format!("container+{outcome}")).remove(0);
        assert_eq!(span["attributes"]["container.outcome"], outcome, "{span}");
        assert_eq!(span["error"].is_null(), outcome == "reset", "{span}");
    }
}

#[test]
fn spans_of_connections_are_sampled() {
    let mut world = World::with_containers();
    run(&mut world, "web", &server(200, "v1"), json!({}));
    for (sampling, kept) in [("off", 0..1), ("100%", 20..21), ("50%", 23..38)] {
        succeed(&mut world, "PUT", "/v1/tracing/sampling", sampling.as_bytes());
        assert_eq!(ask(&mut world, "web", 20), ["v1"; 20]);
        let spans = spans(&mut world, "container+web");
        assert!(kept.contains(&spans.len()), "{sampling}: {}", spans.len());
        assert!(
            spans.iter().all(|it| it["attributes"]["container.outcome"] == "closed"),
            "{spans:?}"
        );
    }
}

#[test]
fn containers_beyond_sixteen_share_an_operation() {
    let mut world = World::with_containers();
    succeed(&mut world, "PUT", "/v1/images/web", &server(200, "v1"));
    let settings = json!({ "image": "web", "resources": { "memory_bytes": 200_000 } }).to_string();
    for name in (1..=17).map(|number| format!("a{number}")) {
        succeed(&mut world, "PUT", &format!("/v1/containers/{name}"), settings.as_bytes());
        assert_eq!(ask(&mut world, &name, 1), ["v1"]);
    }
    assert_eq!(spans(&mut world, "container+a16").len(), 1);
    let origin = &spans(&mut world, "container")[0]["attributes"]["container.origin"];
    let instances = get(&mut world, "/v1/mesh/health/a17")["instances"].to_string();
    assert!(instances.contains(&format!("\"1-{origin}\"")), "{origin} {instances}");
}

#[test]
fn a_replica_that_keeps_failing_shows_in_the_metrics() {
    let mut world = World::with_containers();
    run(&mut world, "web", &program(r#"(func (export "_start") unreachable)"#), json!({}));
    world.pass_ms(12_000);
    let restarts = world.metric(r#"coterie_container_restarts_total{container="web",replica="1"}"#);
    assert!((4..=7).contains(&restarts), "{restarts}");
}
