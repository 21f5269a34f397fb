//! The routes for groups, settings, explanations, dry runs, migration and draining, on a single node.

use serde_json::{Value, json};

use super::{ask, call, get, program, run, server, succeed};
use crate::tests::world::World;

const DRAIN: &str = "/v1/schedule/nodes/1/drain";

fn send(world: &mut World, method: &str, path: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    serde_json::from_str(&succeed(world, method, path, body.as_bytes())).unwrap()
}

#[track_caller]
fn refuses(world: &mut World, request: &str, body: &str, status: u16, words: &str) {
    let (method, path) = request.split_once(' ').unwrap();
    let answer = call(world, method, path, body.as_bytes());
    assert!(answer.0 == status && answer.1.contains(words), "{request}: {answer:?}");
}

/// Some columns of a listing.
fn columns(listing: &Value, names: &[&str]) -> Value {
    let row = |row: &Value| names.iter().map(|name| row[name].clone()).collect::<Value>();
    listing.as_array().unwrap().iter().map(row).collect()
}

fn cpu(millis: u64, priority: u16) -> Value {
    json!({ "image": "web", "resources": { "cpu_millis": millis }, "priority": priority })
}

#[test]
fn a_cluster_without_images_has_nothing_to_drain_but_takes_groups_and_settings() {
    let world = &mut World::with_containers();
    refuses(world, &format!("PUT {DRAIN}"), "", 404, "nothing to drain");
    refuses(world, &format!("GET {DRAIN}"), "", 404, "nothing to drain");
    assert_eq!(send(world, "DELETE", DRAIN, Value::Null)["result"], "unchanged");
    let group = json!({ "rule": "spread", "domain": "zone" });
    assert_eq!(send(world, "PUT", "/v1/groups/a?dry_run=true", group.clone())["result"], "created");
    refuses(world, "GET /v1/groups/a", "", 404, "no such group");
    let body = format!(r#"{{"image": "web@sha256:{}"}}"#, "ab".repeat(32));
    refuses(
        world,
        "PUT /v1/containers/web?dry_run=true&image_bytes=9",
        &body,
        409,
        "too few nodes",
    );
    assert_eq!(get(world, "/v1/schedule")["joined"], false);

    assert_eq!(send(world, "PUT", "/v1/groups/a", group)["result"], "created");
    let group = get(world, "/v1/groups/a");
    assert_eq!(send(world, "PUT", "/v1/groups/a", group)["result"], "unchanged");
    send(world, "PUT", "/v1/groups/b", json!({ "apart": ["a"] }));
    refuses(world, "DELETE /v1/groups/a", "", 409, "group b still refers");
    refuses(world, "DELETE /v1/groups/a?dry_run=true", "", 409, "group b still refers");
    refuses(world, "PUT /v1/groups/c", r#"{"near": ["d"]}"#, 409, "there is no group d");
    refuses(world, "PUT /v1/groups/c", r#"{"rule": 1}"#, 400, "rule: expected spread");
    assert_eq!(send(world, "DELETE", "/v1/groups/b", Value::Null)["result"], "deleted");
    assert_eq!(
        columns(&get(world, "/v1/groups")["groups"], &["name", "rule"]),
        json!([["a", "spread"]])
    );

    refuses(
        world,
        "PUT /v1/schedule/settings",
        r#"{"cpu_percent": 401}"#,
        400,
        "between 100 and 400",
    );
    send(world, "PUT", "/v1/schedule/settings", json!({ "cpu_percent": 400 }));
    assert_eq!(get(world, "/v1/schedule/settings")["cpu_percent"], 400);
    assert_eq!(get(world, "/v1/schedule/nodes")["nodes"][0]["cpu_millis"], 4_000);
    let path = "/v1/containers/web?dry_run=true&image_bytes=9";
    let run = send(world, "PUT", path, serde_json::from_str(&body).unwrap());
    assert_eq!(run["steps"], json!([{ "replica": "web/1", "action": "start", "node": 1 }]));
    assert_eq!(get(world, "/v1/images")["images"], json!([]));
}

#[test]
fn gpus_labels_and_groups_decide_and_are_explained() {
    let settings = "coterie.resources=gpu:2,gpu-model:t4 coterie.labels=rack:r1 coterie.zone=a";
    let world = &mut World::with_containers_and(settings);
    send(world, "PUT", "/v1/groups/g", json!({ "rule": "cluster", "domain": "zone" }));
    let placement = json!({ "labels": { "zone": ["a"] }, "gpu_models": ["t4"], "groups": ["g"] });
    let resources = json!({ "gpus": 1, "gpu_millis": 600 });
    run(
        world,
        "web",
        &server(200, "v1"),
        json!({ "replicas": 3, "resources": resources, "placement": placement }),
    );
    assert_eq!(ask(world, "web", 2), ["v1"; 2]);
    assert_eq!(
        columns(&get(world, "/v1/containers")["replicas"], &["gpus"]),
        json!([["0"], ["1"]])
    );
    let nodes = columns(&get(world, "/v1/schedule/nodes")["nodes"], &["gpu_free_millis", "labels"]);
    assert_eq!(nodes, json!([[800, "rack:r1,zone:a"]]));
    assert_eq!(
        columns(&get(world, "/v1/groups")["groups"], &["members", "domains"]),
        json!([[2, "a:2"]])
    );

    let why = get(world, "/v1/containers/web/explain");
    assert_eq!((&why["waiting"], &why["blocked"]), (&json!(1), &json!(true)), "{why}");
    assert_eq!(why["problem"], "no node has room: 1 lacks GPUs");
    assert_eq!(columns(&why["nodes"], &["node", "constraint"]), json!([[1, "gpu"]]));
    assert_eq!(columns(&why["replicas"], &["cause"]), json!([["placed"], ["placed"]]));
    refuses(world, "GET /v1/containers/other/explain", "", 404, "no such container");
    assert_eq!(world.metric("coterie_schedule_pending_replicas"), 1);
    assert_eq!(world.metric("coterie_schedule_nodes_used"), 1);
}

#[test]
fn a_dry_run_foretells_a_preemption_and_changes_nothing() {
    let world = &mut World::with_containers();
    send(world, "PUT", "/v1/schedule/settings", json!({ "cpu_percent": 150 }));
    run(world, "web", &server(200, "v1"), cpu(1_200, 1));
    let status = get(world, "/v1/schedule");
    let figures =
        ["cpu_percent", "cpu_percent_max", "nodes_used", "nodes_bound"].map(|it| &status[it]);
    assert_eq!(figures, [120, 150, 1, 1]);
    refuses(world, "PUT /v1/schedule/settings", "{}", 409, "have asked for more");

    let low = send(world, "PUT", "/v1/containers/new?dry_run=true", cpu(500, 1));
    let problem = "1 would wait: no node has room: 1 lacks CPU";
    let advice = "a replica needs 500m of CPU, and node 1 has 300m free: ask for less ('run --cpu'), \
                  or raise cpu_percent in /v1/schedule/settings";
    assert_eq!(
        low["problems"],
        json!([{ "container": "new", "problem": problem, "advice": advice }])
    );
    let high = send(world, "PUT", "/v1/containers/new?dry_run=true", cpu(500, 2));
    let steps = columns(&high["steps"], &["replica", "action"]);
    assert_eq!(steps, json!([["web/1", "evict"], ["new/1", "start"]]));
    assert_eq!(columns(&high["problems"], &["container"]), json!([["web"]]));
    for path in ["/v1/containers/web?dry_run=true", "/v1/images/web?dry_run=true"] {
        assert_eq!(send(world, "DELETE", path, Value::Null)["result"], "deleted");
    }
    for query in ["dry_run", "dry_run=1", "dryrun=true", "dry_run=true&dry_run=false"] {
        refuses(world, &format!("DELETE /v1/containers/web?{query}"), "", 400, "dry_run=true");
    }
    refuses(world, "PUT /v1/containers/new?image_bytes=5", "{}", 400, "needs dry_run=true");
    assert_eq!(columns(&get(world, "/v1/containers")["containers"], &["name"]), json!([["web"]]));
    assert_eq!(ask(world, "web", 1), ["v1"]);

    send(world, "PUT", "/v1/containers/new?dry_run=false", cpu(500, 2));
    assert_eq!(ask(world, "new", 1), ["v1"]);
    let ended =
        columns(&get(world, "/v1/schedule/migrations")["ended"], &["replica", "reason", "result"]);
    assert_eq!(ended, json!([["web/1", "preemption", "evicted"]]));
    assert_eq!(world.metric("coterie_schedule_evictions_total"), 1);
}

#[test]
fn the_only_node_keeps_its_replica_and_says_why() {
    let world = &mut World::with_containers();
    run(world, "web", &server(200, "v1"), json!({}));
    assert_eq!(ask(world, "web", 1), ["v1"]);
    for (request, status, words) in [
        ("web/migrate", 409, "web/1 cannot migrate"),
        ("web/migrate?node=1&dry_run=true", 409, "on that node already"),
        ("web/migrate?node=2", 409, "node 2 has not joined"),
        ("web/migrate?node=65537", 400, "numbers from 1 to 254"),
        ("web/migrate?node=0", 400, "the parameters are"),
        ("web/migrate?replica=2", 404, "no such replica"),
        ("other/migrate", 404, "no such container"),
    ] {
        refuses(world, &format!("POST /v1/containers/{request}"), "", status, words);
    }
    refuses(world, "PUT /v1/schedule/nodes/2/drain", "", 404, "nothing to drain");
    refuses(world, "PUT /v1/schedule/nodes/2/drain?close=true", "", 409, "only the node itself");
    refuses(world, "PUT /v1/schedule/nodes/x/drain", "", 400, "numbers from 1 to 254");

    let run = send(world, "PUT", &format!("{DRAIN}?dry_run=true"), Value::Null);
    assert_eq!(run["problems"][0]["problem"], "web/1 would stay on a node that is being drained");
    assert!(!is_sent_away(world));
    assert_eq!(send(world, "PUT", DRAIN, Value::Null)["result"], "updated");
    assert!(is_sent_away(world));
    let status = get(world, DRAIN);
    assert_eq!([&status["draining"], &status["done"]], [true, false]);
    assert!(status["replicas"][0]["problem"].is_string(), "{status}");
    assert_eq!(columns(&status["images"], &["image", "other_copies"]), json!([["web", 0]]));
    send(world, "DELETE", DRAIN, Value::Null);
    assert!(!is_sent_away(world));
}

#[test]
fn draining_counts_and_closes_only_connections_that_last() {
    let world = &mut World::with_containers();
    run(world, "web", &server(200, "v1"), json!({}));
    assert_eq!(ask(world, "web", 1), ["v1"]);
    let open = |world: &mut World| {
        let client = world.connect_many(mesh::MESH_PORT, 1)[0];
        world.send(client, "CONNECT web:80 HTTP/1.1\r\nHost: web\r\n\r\n");
        client
    };
    let old = open(world);
    send(world, "PUT", DRAIN, Value::Null);
    let young = open(world);
    assert_eq!(get(world, DRAIN)["connections"], 1);
    send(world, "PUT", &format!("{DRAIN}?close=true&dry_run=true"), Value::Null);
    assert!(!world.is_closed(old));
    send(world, "PUT", &format!("{DRAIN}?close=true"), Value::Null);
    assert_eq!([world.is_closed(old), world.is_closed(young)], [true, false]);
    world.pass_ms(1_000);
    assert_eq!(get(world, DRAIN)["connections"], 1);
    assert!(world.send(young, "GET / HTTP/1.1\r\n\r\n").ends_with("v1"));
}

/// Whether the proxy closes a connection after its response.
fn is_sent_away(world: &mut World) -> bool {
    let client = world.connect_many(mesh::MESH_PORT, 1)[0];
    let response = world.send(client, "GET / HTTP/1.1\r\nHost: web\r\n\r\n");
    assert!(response.ends_with("v1"), "{response}");
    world.machine.abort(client);
    response.contains("connection: close")
}

#[test]
fn a_container_is_scaled_and_restarted() {
    let world = &mut World::with_containers();
    run(world, "web", &server(200, "v1"), json!({}));
    for query in ["?dry_run=true", ""] {
        let path = format!("/v1/containers/web/scale{query}");
        assert_eq!(send(world, "POST", &path, json!({ "replicas": 2 }))["result"], "updated");
    }
    refuses(world, "POST /v1/containers/web/scale", "{}", 400, "replicas");
    refuses(world, "POST /v1/containers/other/restart", "", 404, "no such container");
    refuses(world, "POST /v1/containers/web/restart?replica=3", "", 409, "web/3");
    refuses(world, "POST /v1/containers/web/restart?replica=65536", "", 400, "65535");
    send(world, "POST", "/v1/containers/web/restart?replica=2", Value::Null);
    world.pass_ms(3_000);
    let replicas = get(world, "/v1/containers")["replicas"].clone();
    assert_eq!(
        columns(&replicas, &["phase", "restarts", "last_exit"]),
        json!([["healthy", 0, null], ["healthy", 1, "was restarted on request"]])
    );
    assert!(replicas[0]["last_exit_at"].is_null() && replicas[1]["last_exit_at"].is_string());
    assert_eq!(send(world, "POST", "/v1/containers/web/restart", Value::Null)["revision"], 2);
    for _ in 0..10 {
        assert_eq!(ask(world, "web", 2), ["v1"; 2]);
        world.pass_ms(500);
    }
    assert_eq!(
        columns(&get(world, "/v1/containers")["replicas"], &["revision"]),
        json!([[2], [2]])
    );
    let document = get(world, "/v1/containers/web");
    assert_eq!(document["placement"]["strategy"], "spread");
    assert_eq!(send(world, "PUT", "/v1/containers/web", document)["result"], "unchanged");
}

#[test]
fn an_update_that_crashes_is_rolled_back_soon_and_names_its_replica() {
    let world = &mut World::with_containers();
    run(world, "web", &server(200, "v1"), json!({}));
    refuses(world, "GET /v1/containers/web/logs?previous=true", "", 404, "no such previous");
    run(world, "web", &program(r#"(func (export "_start") unreachable)"#), json!({}));
    world.pass_ms(2_000);
    assert_eq!(
        columns(&get(world, "/v1/containers")["containers"], &["problem", "failed_replica"]),
        json!([["revision 2 was rolled back: a replica trapped", "web/2"]])
    );
    succeed(world, "GET", "/v1/containers/web/logs?previous=true&replica=2", b"");
    refuses(world, "GET /v1/containers/web/logs?previous=1", "", 400, "previous=true");
}
