//! A request and all that containers do for it are one trace.

use super::migration::{echo, open, start};
use super::*;
use crate::tests::trace::{assert_attributes, search};

const ACCEPT: &str = "(drop (call $accept (i32.const 3) (i32.const 0) (i32.const 12)))
    (local.set $fd (i32.load (i32.const 12)))";
const READ: &str = "(drop (call $read (local.get $fd)))";
const ANSWER: &str = "(call $write (local.get $fd) (i32.const 200) (i32.const 38))";
const ASK_INNER: &str = "(call $write (local.get $other) (i32.const 100) (i32.const 1))
    (drop (call $read (local.get $other)))";

/// A program whose answers have this status, and keep their connections.
fn web(status: u16, body: &str) -> Vec<u8> {
    program(&format!(
        r#"(data (i32.const 100) ".kv/lognet/inner")
        (data (i32.const 200) "HTTP/1.1 {status} OK\r\nContent-Length: 0\r\n\r\n")
        (func (export "_start") (local $fd i32) (local $first i32) (local $other i32) {body})"#
    ))
}

fn read_key() -> String {
    open(101, 6, false)
}

/// Sends a sampled request of this trace to `web`.
fn send(world: &mut World, trace: u8) {
    let client = world.connect_many(mesh::MESH_PORT, 1)[0];
    let parent = format!("traceparent: 00-{trace:032x}-00f067aa0ba902b7-01");
    world.send(client, &format!("GET / HTTP/1.1\r\nHost: web\r\n{parent}\r\n\r\n"));
}

fn spans(world: &mut World, trace: u8) -> Value {
    get(world, &format!("/v1/traces/{trace:032x}"))["spans"].take()
}

/// The depth, the name and the node of each span.
fn outline(spans: &Value) -> String {
    let line =
        |it: &Value| format!("{} {} @{}", it["depth"], it["name"].as_str().unwrap(), it["node"]);
    spans.as_array().unwrap().iter().map(line).collect::<Vec<_>>().join(", ")
}

fn migrate(world: &mut World, name: &str, to: u16) {
    let answer = succeed(world, "POST", &format!("/v1/containers/{name}/migrate?node={to}"), b"");
    assert!(answer.contains("moved"), "{answer}");
}

/// `web` on node 3 asks `inner` on node 4, which reads a key. Each has one connection for all requests.
fn chain(status: u16) -> World {
    let mut world = World::with_three_nodes();
    let (key, inner) = (read_key(), open(107, 9, false));
    let body = format!(
        "{ACCEPT} {READ} {key} {inner} (loop $next {ASK_INNER} {ANSWER} {READ} (br $next))"
    );
    for (name, binary, node) in [("inner", echo("", &key), 4), ("web", web(status, &body), 3)] {
        start(&mut world, name, &binary, json!({}));
        migrate(&mut world, name, node);
    }
    world
}

#[test]
fn each_request_has_its_own_trace_across_nodes_and_reused_connections() {
    let world = &mut chain(200);
    (1..=3).for_each(|trace| send(world, trace));
    let start = "0 GET @1, 1 GET @1, 2 container web";
    let opening =
        "3 net inner @3, 4 mesh inner @3, 5 mesh.try @3, 6 container inner @4, 7 GET /kv @4";
    assert_eq!(outline(&spans(world, 1)), format!("{start} @3, 3 GET /kv @3, {opening}"));
    let inner = "4 container inner @4, 5 GET /kv @4";
    for spans in [2, 3].map(|trace| spans(world, trace)) {
        assert_eq!(outline(&spans), format!("{start} @3, 3 net inner @3, {inner}"));
        assert_attributes(
            &spans[2],
            &json!({ "container.sent_bytes": 38, "container.outcome": "answered" }),
        );
        assert!(!spans.to_string().contains("log"), "a key in {spans}");
    }
    migrate(world, "web", 1);
    send(world, 4);
    assert_eq!(outline(&spans(world, 4)), format!("{start} @1, 3 container.net @1, {inner}"));
    assert_eq!(search(world, "service=inner").len(), 4);
}

#[test]
fn a_trigger_keeps_the_spans_of_containers_on_other_nodes() {
    for (status, count) in [(200, 0), (500, 1)] {
        let world = &mut chain(status);
        succeed(world, "PUT", "/v1/tracing/sampling", b"0%");
        ask(world, "web", 1);
        world.pass_ms(100);
        let found = search(world, "service=inner");
        assert_eq!(found.len(), count);
        for spans in found {
            let depths: Vec<_> = spans.as_array().unwrap().iter().map(|it| &it["depth"]).collect();
            assert_eq!(depths, [0, 1, 2, 3, 3, 4, 5, 6, 7], "{}", outline(&spans));
        }
    }
}

#[test]
fn a_call_belongs_to_a_request_only_if_it_can_be_for_no_other() {
    let (world, key) = (&mut World::with_containers(), read_key());
    // Both have arrived before the first call. It reads the second request after that, and answers it first.
    let swap = "(local.get $fd) (local.set $fd (local.get $first)) (local.set $first)";
    let body = format!(
        "{ACCEPT} {swap} {ACCEPT} {swap} {READ} {key} {swap} {READ} {key} {key} {key} {ANSWER}
        {swap} {key} {ANSWER} {READ}"
    );
    run(world, "web", &web(200, &body), json!({}));
    (1..=2).for_each(|trace| send(world, trace));
    let names = [1, 2].map(|trace| outline(&spans(world, trace)));
    assert!(names.iter().all(|it| it.contains("2 container web")), "{names:?}");
    assert_eq!(names.map(|it| it.matches("GET /kv").count()), [2, 0]);
}

#[test]
fn a_request_has_spans_for_a_hundred_calls() {
    let world = &mut World::with_containers();
    let requests =
        [100, 101, 300].map(|calls| format!("{READ} {} {ANSWER}", read_key().repeat(calls)));
    run(world, "web", &web(200, &format!("{ACCEPT} {} {READ}", requests.concat())), json!({}));
    for (trace, untraced) in [(1, None), (2, Some(1)), (3, Some(200))] {
        send(world, trace);
        world.pass_ms(700);
        let spans = spans(world, trace);
        assert_eq!(spans.as_array().unwrap().len(), 103);
        assert_attributes(&spans[2], &json!({ "container.untraced_calls": untraced }));
    }
}
