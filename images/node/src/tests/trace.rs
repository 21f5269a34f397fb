//! Tracing as the clients of one node see it. Traces across nodes are tested in the simulator.

mod export;
mod messages;

use base::limits::TRACE_IMPORT_MAX_BYTES;
use serde_json::Value;
use telemetry::Sampling;

use crate::settings::RESP_PORT;
use crate::tests::world::{World, statuses};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

fn http(world: &mut World, start: &str, fields: &str, body: &str) -> String {
    let connection = world.connect();
    world.send(
        connection,
        &format!("{start} HTTP/1.1\r\n{fields}\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
    )
}

fn column(rows: &Value, name: &str) -> Vec<String> {
    rows.as_array().unwrap().iter().map(|row| row[name].as_str().unwrap_or("-").into()).collect()
}

fn listed(world: &mut World, query: &str) -> Vec<String> {
    column(&world.json(&format!("/v1/traces?{query}"))["traces"], "operation")
}

#[test]
fn a_context_applies_to_the_next_command_or_transaction_only() {
    for (commands, root) in [("SET a 1", "SET"), ("MULTI; SET a 1; EXEC", "EXEC")] {
        let mut world = World::with("coterie.trace=0%");
        world.redis(&format!("DEL a; TRACE.CONTEXT {PARENT} ot=th:8; {commands}; INCR a"));
        assert_eq!(listed(&mut world, ""), [root, "raft.election"]);
        let spans = &world.json(&format!("/v1/traces/{TRACE}"))["spans"];
        let mut names = column(spans, "name");
        names.sort();
        assert_eq!(
            names,
            [
                root,
                "disk.flush",
                "dispatch",
                "raft.append",
                "raft.apply",
                "raft.commit",
                "raft.propose"
            ]
        );
        assert_eq!(column(spans, "threshold"), ["8"; 7]);
        assert_eq!(spans[0]["parent_id"], "00f067aa0ba902b7");
    }
}

#[test]
fn invalid_headers_are_counted_and_do_not_affect_the_request() {
    let mut world = World::with("coterie.trace=0%");
    let members: Vec<_> = (0..33).map(|number| format!("k{number}=v")).collect();
    for fields in [
        format!("traceparent: {}", PARENT.to_uppercase()),
        format!("traceparent: {PARENT}\r\ntraceparent: {PARENT}"),
        format!("TraceParent: {PARENT}\r\ntracestate: {}", members.join(",")),
        format!("baggage: a={}", "x".repeat(8_190)),
        format!("baggage: a={}", "x".repeat(8_191)),
    ] {
        assert_eq!(statuses(&http(&mut world, "PUT /v1/kv/a", &fields, "1")), ["200"]);
    }
    assert!(world.redis("TRACE.CONTEXT x; INCR a").ends_with("invalid traceparent\r\n:2\r\n"));
    let status = world.json("/v1/tracing");
    assert_eq!(
        ["traceparent", "tracestate", "baggage"]
            .map(|name| status[format!("invalid_{name}")].clone()),
        [3, 1, 1]
    );
    assert_eq!(listed(&mut world, ""), ["PUT /v1/kv/KEY", "raft.election"]);
}

#[test]
fn searches_have_filters_and_leave_no_traces() {
    let mut world = World::start();
    for command in ["SET a text", "INCR a", "PING", "GET a"] {
        world.redis(command);
    }
    world.request("GET", "/healthz");
    assert_eq!(listed(&mut world, "error=true&service=coterie"), ["INCR"]);
    assert_eq!(listed(&mut world, "error=false&limit=2"), ["GET", "SET"]);
    assert_eq!(listed(&mut world, "operation=DISK.flush&limit=100"), ["disk.flush"; 2]);
    assert!(
        listed(&mut world, "min_ms=900.5").is_empty()
            && listed(&mut world, "service=shop").is_empty()
    );
    for invalid in [
        "?limit=101",
        "?limit=0",
        "?min_ms=-1",
        "?error=1",
        "?eror=true",
        "/1",
        "/",
        &format!("/{TRACE}?format=x"),
    ] {
        assert_eq!(
            statuses(&world.request("GET", &format!("/v1/traces{invalid}")).0),
            ["400"],
            "{invalid}"
        );
    }
    assert_eq!(statuses(&world.request("GET", &format!("/v1/traces/{TRACE}")).0), ["404"]);
}

#[test]
fn every_request_is_timed_and_no_span_stays_live() {
    let mut world = World::with("coterie.trace=100%");
    let clients = world.connect_many(RESP_PORT, 50);
    world.send_all(&clients, &"SET a 1\r\n".repeat(100));
    assert_eq!(world.metric("coterie_operation_seconds_count{operation=\"SET\"}"), 5_000);
    let version = world.json("/v1/raft/status")["commit_index"].clone();
    let waiting = world.connect();
    world.send(waiting, &format!("GET /v1/kv/a?wait={version} HTTP/1.1\r\n\r\n"));
    assert_eq!(world.json("/v1/tracing")["spans_live"], 1);
    clients.iter().for_each(|client| {
        _ = world.machine.send(*client, b"SET b 1\r\nGET b\r\nCLIENT KILL TYPE normal\r\n")
    });
    world.machine.abort(waiting);
    world.pass_ms(100);
    assert_eq!(world.node.open_traces(), []);
}

#[test]
fn sampling_can_be_changed_and_is_shown_as_it_was_written() {
    for text in
        ["off", "1/s", "4294967295/s", "0%", "0.0001%", "0.5%", "1%", "33.33%", "70%", "100%"]
    {
        assert_eq!(Sampling::parse(text).unwrap().to_string(), text);
    }
    for text in ["", "1", "0/s", "4294967296/s", "100.0001%", "0.00001%", "-1%", "+1%", "1e1%", "%"]
    {
        assert_eq!(Sampling::parse(text), None, "{text}");
    }
    let mut world = World::start();
    assert!(
        http(&mut world, "PUT /v1/tracing/sampling", "Host: a", "off\n")
            .contains(r#""sampling":"off""#)
    );
    world.redis(&format!("TRACE.CONTEXT {PARENT}; SET a text; INCR a"));
    assert_eq!(listed(&mut world, ""), ["raft.election"]);
}

#[test]
fn imports_are_validated_and_limited() {
    const JSON: &str = "Content-Type: application/json; charset=utf-8";
    let mut world = World::start();
    let spans =
        format!(r#"[{{"traceId":"{TRACE}","spanId":"00f067aa0ba902b7","name":"buy"}},{{}}]"#);
    let body = format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":{spans}}}]}}]}}"#);
    assert!(http(&mut world, "POST /v1/traces", JSON, &body).contains(r#""rejectedSpans":"1""#));
    assert_eq!(listed(&mut world, "service=unknown_service"), ["buy"]);
    let padded = |length| " ".repeat(length - 2) + "{}";
    for (fields, body, status) in [
        (JSON.into(), padded(TRACE_IMPORT_MAX_BYTES), "200"),
        (JSON.into(), padded(TRACE_IMPORT_MAX_BYTES + 1), "413"),
        (JSON.into(), body[1..].into(), "400"),
        (format!("{JSON}\r\nContent-Encoding: gzip"), body.clone(), "400"),
        (format!("{JSON}\r\nContent-Encoding: zstd"), body.clone(), "415"),
        (format!("{JSON}\r\nCoterie-Exporter: 1"), body.clone(), "400"),
        ("Content-Type: application/x-protobuf".into(), body.clone(), "400"),
        ("Content-Type: text/plain".into(), body.clone(), "415"),
    ] {
        assert_eq!(
            statuses(&http(&mut world, "POST /v1/traces", &fields, &body)),
            [status],
            "{fields}"
        );
    }
    let status = world.json("/v1/tracing");
    assert_eq!(
        ["imported_total", "invalid_spans", "invalid_imports"].map(|name| status[name].clone()),
        [1, 1, 5]
    );
}

/// Asserts that a span has these attributes; `null` stands for one that it lacks.
#[track_caller]
pub(super) fn assert_attributes(span: &serde_json::Value, expected: &serde_json::Value) {
    for (key, value) in expected.as_object().unwrap() {
        assert_eq!(&span["attributes"][key], value, "{key} of {span}");
    }
}

/// The spans of each trace that a search finds, newest first.
pub(super) fn search(world: &mut World, query: &str) -> Vec<serde_json::Value> {
    let found = world.json(&format!("/v1/traces?{query}"));
    let ids = found["traces"].as_array().unwrap().iter().map(|it| it["trace_id"].as_str().unwrap());
    ids.map(|id| world.json(&format!("/v1/traces/{id}"))["spans"].take()).collect()
}

#[test]
fn spans_of_http_follow_the_conventions_without_keys() {
    let mut world = World::with("coterie.trace=100%");
    for (line, operation, name, path) in [
        ("HEAD /v1/kv/secret", "GET+/v1/kv/KEY", "HEAD /v1/kv/KEY", "/v1/kv/REDACTED"),
        ("GET /v1/kv?prefix=secret", "GET+/v1/kv", "GET /v1/kv", "/v1/kv"),
        ("GET /v1/kvv/secret", "HTTP", "GET", "/REDACTED"),
        (
            "GET /v1/mesh/routes/a",
            "GET+/v1/mesh/routes/NAME",
            "GET /v1/mesh/routes/NAME",
            "/v1/mesh/routes/a",
        ),
    ] {
        let status = world.exchange(&format!("{line} HTTP/1.1\r\nHost: node:81\r\n\r\n")).status;
        let span = &search(&mut world, &format!("operation={operation}"))[0][0];
        assert!(span["name"] == name && !span.to_string().contains("secret"), "{span}");
        let expected = serde_json::json!({
            "http.request.method": line.split(' ').next(), "http.route": name.split(' ').nth(1),
            "url.scheme": "http", "url.path": path, "server.address": "node", "server.port": 81,
            "client.address": "10.77.0.2", "http.response.status_code": status, "error.type": null,
        });
        assert_attributes(span, &expected);
    }
}
