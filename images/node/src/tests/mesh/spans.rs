//! The spans of the mesh, and the context that instances get.

use super::*;
use crate::tests::trace::{assert_attributes, search};

const PARENT: &str = "traceparent: 00-4bf92f3577b34da6a3ffffffffffffff-00f067aa0ba902b7";
const DONE: &str = "204 No Content\r\n\r\n";

fn set_sampling(world: &mut World, value: &str) {
    let head = format!("PUT /v1/tracing/sampling HTTP/1.1\r\nContent-Length: {}", value.len());
    assert_eq!(world.exchange(&format!("{head}\r\n\r\n{value}")).status, 200);
}

fn accepted(world: &mut World) -> Vec<ConnectionId> {
    let events = core::iter::from_fn(|| world.machine.poll_event());
    events.filter_map(|it| if let Event::Accepted(id, _) = it { Some(id) } else { None }).collect()
}

/// Sends a request, and gives each try one of the responses. Returns what the last one has got.
fn exchange(world: &mut World, line: &str, fields: &str, responses: &[&str]) -> String {
    let (client, mut received) = (world.connect_many(MESH_PORT, 1)[0], String::new());
    world.send(client, &format!("{line} HTTP/1.1\r\nHost: orders:9101\r\n{fields}\r\n"));
    for response in responses {
        let response = response.replacen("\r\n", "\r\nConnection: close\r\n", 1);
        let instance = accepted(world)[0];
        received = world.send(instance, &format!("HTTP/1.1 {response}"));
    }
    received
}

fn context_in(head: &str) -> String {
    head.split_inclusive('\n').filter(|line| line.starts_with("trace")).collect()
}

#[test]
fn a_request_that_the_mesh_does_not_sample_keeps_its_context_or_has_none() {
    let mut world = with_orders();
    let [unsampled, sampled] =
        [0, 1].map(|flag| format!("{PARENT}-0{flag}\r\ntracestate: a=b, ot=th:8\r\n"));
    let bare = format!("{PARENT}-00\r\n");
    for (sampling, sent, passed) in [
        ("0%", "", ""),
        ("0%", "traceparent: x\r\ntracestate: a=b\r\n", ""),
        ("100%", &unsampled, &unsampled),
        ("100%", &format!("{bare}tracestate: A=b\r\n"), &bare),
        ("off", "", ""),
        ("off", &sampled, &sampled),
    ] {
        set_sampling(&mut world, sampling);
        assert_eq!(context_in(&exchange(&mut world, "GET /", sent, &[DONE])), passed, "{sampling}");
    }
}

#[test]
fn an_instance_gets_the_threshold_of_the_caller_but_not_that_of_the_mesh() {
    let mut world = with_orders();
    set_sampling(&mut world, "99.9%");
    let own = context_in(&exchange(&mut world, "GET /", "tracestate: a=b\r\n", &[DONE]));
    assert!(own.ends_with("-03\r\n") && !own.contains("tracestate"), "{own}");
    assert!(search(&mut world, "service=orders")[0][0]["threshold"].is_string());
    let fields = format!("{PARENT}-01\r\ntracestate: ot=th:8\r\n");
    assert!(exchange(&mut world, "GET /", &fields, &[DONE]).contains("tracestate: ot=th:8\r\n"));
}

#[test]
fn beyond_its_rate_the_mesh_passes_the_parent_of_the_caller_on() {
    let mut world = with_orders();
    json(
        &mut world,
        "PUT",
        "/routes/orders",
        r#"{"rules":[{"matches":[{"path":{"exact":"/a"}}]}]}"#,
    );
    // Any thinning drops a trace with this random value.
    let parent = format!("{}-01\r\n", PARENT.replace("ff", "00"));
    let request = |path| format!("GET {path} HTTP/1.1\r\nHost: orders\r\n{parent}\r\n");
    let clients = world.connect_many(MESH_PORT, 20);
    world.send_all(&clients, &(request("/b").repeat(220) + &request("/a")));
    let instances = accepted(&mut world);
    let contexts = world.send_all(&instances, "").into_iter().map(|head| context_in(&head));
    assert_eq!(contexts.collect::<Vec<_>>(), vec![parent; 20]);
}

#[test]
fn sampled_and_triggered_spans_describe_the_request_and_each_try() {
    let table = r#"{"rules":[{"name":"carts","matches":[{"path":{"prefix":"/cart"}}],
        "rewrite":{"prefix":"/v2"},"retries":{"max":1,"statuses":[503]}}]}"#;
    for (sampling, trigger) in [("100%", None), ("0%", Some("error"))] {
        let mut world = with_orders();
        json(&mut world, "PUT", "/routes/orders", table);
        set_sampling(&mut world, sampling);
        let responses =
            ["503 A\r\nContent-Length: 0\r\n\r\n", "500 B\r\nContent-Length: 0\r\n\r\n"];
        exchange(&mut world, "GET /cart/7?token=secret", "", &responses);
        let spans = &search(&mut world, "service=orders&error=true")[0];
        assert_eq!([0, 1, 2].map(|index| &spans[index]["name"]), ["GET /cart", "GET", "GET"]);
        let request = json!({
            "http.request.method": "GET", "http.route": "/cart", "url.scheme": "http", "url.path": "/cart/7",
            "url.query": "token=REDACTED", "server.address": "orders", "server.port": 9101,
            "client.address": "10.77.0.2", "http.response.status_code": 500, "error.type": "500",
            "coterie.rule": "carts", "coterie.instance": "a", "coterie.trigger": trigger,
        });
        assert_attributes(&spans[0], &request);
        for (index, status, resends) in [(1, "503", None), (2, "500", Some(1))] {
            let tried = json!({
                "url.full": "http://10.77.0.2:4318/v2/7?token=REDACTED", "error.type": status,
                "http.request.resend_count": resends, "coterie.service": "orders", "coterie.instance": "a",
            });
            assert_attributes(&spans[index], &tried);
        }
        for query in ["operation=mesh+orders", "operation=mesh.try", "operation=GET+/cart"] {
            assert_eq!(search(&mut world, query).len(), 1, "{query}");
        }
        assert!(search(&mut world, "service=carts").is_empty());
    }
}

#[test]
fn a_mistake_of_the_client_fails_only_the_try() {
    let mut world = with_orders();
    let line = format!("PURGE /{}", "a".repeat(5_000));
    exchange(&mut world, &line, "", &["404 No\r\nContent-Length: 0\r\n\r\n"]);
    let spans = &search(&mut world, "operation=HTTP&error=false")[0];
    let expected = json!({
        "http.request.method": "_OTHER", "http.request.method_original": "PURGE", "url.path": &line[6..262],
    });
    assert_attributes(&spans[0], &expected);
    assert_attributes(&spans[1], &json!({ "error.type": "404" }));
}

#[test]
fn the_status_of_grpc_decides_whether_a_call_has_failed() {
    let mut world = with_orders();
    set_sampling(&mut world, "100%");
    for (code, status, name, errors) in [
        (0, "OK", "shop.Cart/Add", [false, false]),
        (5, "NOT_FOUND", "shop.Cart/Add", [false, true]),
        (13, "INTERNAL", "shop.Cart/Add", [true, true]),
        (12, "UNIMPLEMENTED", "grpc", [true, true]),
    ] {
        let response = format!("200 OK\r\ngrpc-status: {code}\r\nContent-Length: 0\r\n\r\n");
        exchange(
            &mut world,
            "POST /shop.Cart/Add",
            "Content-Type: application/grpc\r\n",
            &[&response],
        );
        let spans = &search(&mut world, "service=orders&limit=1")[0];
        for (span, is_error) in [&spans[0], &spans[1]].into_iter().zip(errors) {
            assert!(span["name"] == name && span["error"].is_string() == is_error, "{span}");
            let error = is_error.then_some(status);
            assert_attributes(
                span,
                &json!({ "rpc.system.name": "grpc", "rpc.status_code": status, "error.type": error }),
            );
        }
    }
}

#[test]
fn long_requests_leave_the_slots_of_the_tracer_to_others() {
    let mut world = with_orders();
    let streams = world.connect_many(MESH_PORT, 100);
    world.send_all(&streams, "GET /events HTTP/1.1\r\nHost: orders\r\n\r\n");
    let watchers = world.connect_many(crate::settings::HTTP_PORT, 300);
    world.send_all(&watchers, &request("GET", "/services/orders?watch=2&timeout=60", ""));
    assert_eq!(world.node.open_traces().len(), base::limits::TRACE_LIVE_SPANS_MIN / 4);
    world.request("PUT", "/v1/kv/a");
    assert_eq!(search(&mut world, "operation=PUT+/v1/kv/KEY").len(), 1);
    for client in streams.into_iter().chain(watchers) {
        world.machine.abort(client);
    }
    world.pass_ms(100);
    assert_eq!(world.json("/v1/tracing")["spans_live"], 0);
}
