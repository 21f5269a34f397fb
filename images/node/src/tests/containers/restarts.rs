//! When a replica is ready, when it is restarted, and what the logs say then.

use service::Service;

use super::*;

const HANG: &str = "(loop br 0)";
/// Takes about four seconds with the smallest share of a processor, but only the first time.
const WARM_UP: &str = "(loop (if (i32.lt_u (local.get $count) (i32.const 7000)) (then
    (memory.fill (i32.const 8192) (i32.const 1) (i32.const 4096))
    (local.set $count (i32.add (local.get $count) (i32.const 1))) (br 1))))";

fn slow(mut settings: Value) -> Value {
    settings["resources"] = json!({ "cpu_millis": 1 });
    settings
}

fn status(world: &mut World, name: &str, table: &str) -> Value {
    get(world, &format!("/v1/containers/{name}/status"))[table][0].take()
}

fn node_log(world: &World) -> String {
    world.node.log().lines().map(|line| format!("{}\n", line.text)).collect()
}

fn previous_log(world: &mut World, name: &str) -> String {
    succeed(world, "GET", &format!("/v1/containers/{name}/logs?previous=true"), b"")
}

#[test]
fn a_server_gets_clients_only_once_it_listens() {
    let mut world = World::with_containers();
    let settings = slow(json!({ "update": { "deadline_ms": 6_000, "min_healthy_ms": 100 } }));
    run(&mut world, "web", &server(200, "v1"), settings.clone());
    for (prepare, word) in [(WARM_UP, "v2"), (HANG, "v3")] {
        run(&mut world, "web", &server_with(200, word, prepare, ""), settings.clone());
        let answers: Vec<_> = (0..60).flat_map(|_| ask(&mut world, "web", 2)).collect();
        assert!(answers.iter().all(|it| it == "v1" || it == "v2"), "{answers:?}");
        assert_eq!(ask(&mut world, "web", 2), ["v2"; 2]);
    }
    let container = status(&mut world, "web", "containers").to_string();
    assert!(container.contains("revision 3 was rolled back"), "{container}");
}

#[test]
fn a_worker_with_the_default_port_runs_and_is_updated() {
    let mut world = World::with_containers();
    for (revision, word) in [(1, "v1"), (2, "v2")] {
        run(&mut world, "worker", &server_with(200, word, HANG, ""), slow(json!({})));
        world.pass_ms(2_000);
        let container = status(&mut world, "worker", "containers");
        assert!(
            container["condition"] == "ready" && container["revision"] == revision,
            "{container}"
        );
    }
}

#[test]
fn the_log_of_a_replaced_or_failed_replica_lasts_as_long_as_its_container() {
    let mut world = World::with_containers();
    for word in ["v1", "v2"] {
        run(&mut world, "web", &server(200, word), json!({}));
        world.pass_ms(2_000);
        assert_eq!(ask(&mut world, "web", 1), [word]);
    }
    assert_eq!(previous_log(&mut world, "web"), "v1");
    let crash = "(call $write (i32.const 2) (i32.const 157) (i32.const 2)) unreachable";
    run(&mut world, "web", &server_with(200, "no", crash, ""), json!({}));
    world.pass_ms(3_000);
    assert!(status(&mut world, "web", "containers").to_string().contains("rolled back"));
    assert!(previous_log(&mut world, "web").starts_with("no\ncoterie: trapped: unreachable"));
    assert!(node_log(&world).contains("replica web/1: trapped: unreachable"));

    succeed(&mut world, "DELETE", "/v1/containers/web", b"");
    world.pass_ms(1_000);
    assert_eq!(get(&mut world, "/v1/schedule")["borrowed_bytes"], 0);
}

#[test]
fn a_replica_that_hangs_is_restarted_if_its_check_says_so() {
    // Checks with a path ask for `/c`, and clients for `/`.
    let hang = format!("(if (i32.ne (i32.load8_u (i32.const 1005)) (i32.const 99)) (then {HANG}))");
    // So many clients leave no stream for the check.
    for (path, restart_after, clients) in
        [(None, Some(3), 1), (None, Some(3), 40), (Some("/c"), Some(3), 1), (Some("/c"), None, 1)]
    {
        let mut world = World::with_containers();
        let check = json!({
            "path": path, "restart_after": restart_after, "interval_ms": 100, "timeout_ms": 100,
        });
        run(&mut world, "web", &server_with(200, "v1", "", &hang), slow(json!({ "check": check })));
        world.pass_ms(1_000);
        assert_eq!(status(&mut world, "web", "replicas")["restarts"], 0, "{check}");
        let connections = world.connect_many(mesh::MESH_PORT, clients);
        // The proxy would repeat a GET.
        world.send_all(&connections, "POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 0\r\n\r\n");
        world.pass_ms(1_500);
        let (replica, restarts) = (status(&mut world, "web", "replicas"), restart_after.is_some());
        assert_eq!(replica["last_exit"] == "failed its checks", restarts, "{check}: {replica}");
        assert_eq!(get(&mut world, "/v1/schedule")["starts"], 1 + u8::from(restarts), "{check}");
        for log in [log(&mut world, "web"), node_log(&world)] {
            assert_eq!(log.contains("failed its checks, 3 in a row"), restarts, "{check}: {log}");
        }
    }
}

#[test]
fn checks_that_only_connect_use_up_no_streams() {
    let mut world = World::with_containers();
    // It has four streams, and answers even a connection without a request.
    let resources = json!({ "memory_bytes": 128 << 10 });
    let settings = json!({ "check": { "interval_ms": 100 }, "resources": resources });
    run(&mut world, "web", &server(200, "v1"), settings);
    world.pass_ms(1_000);
    assert_eq!(ask(&mut world, "web", 1), ["v1"]);
}

#[test]
fn a_slow_start_or_first_response_fails_no_check_before_the_deadline() {
    let check = json!({ "path": "/", "restart_after": 1 });
    let settings = slow(json!({ "check": check, "update": { "deadline_ms": 6_000 } }));
    let mut world = World::with_containers();
    for (name, prepare, work) in
        [("start", WARM_UP, ""), ("answer", "", WARM_UP), ("never", HANG, "")]
    {
        run(&mut world, name, &server_with(200, "v1", prepare, work), settings.clone());
    }
    world.pass_ms(7_000);
    for name in ["start", "answer"] {
        assert_eq!(ask(&mut world, name, 1), ["v1"], "{}", log(&mut world, name));
    }
    assert_eq!(log(&mut world, "never").matches("failed its checks").count(), 1);
}

#[test]
fn both_logs_say_why_a_replica_starts_again() {
    let mut world = World::with_containers();
    run(&mut world, "web", &server(200, "v1"), json!({}));
    succeed(&mut world, "POST", "/v1/containers/web/restart?replica=1", b"");
    for reason in ["stopped: it was restarted on request", "starts again: it lost its node"] {
        world.pass_ms(2_500);
        assert_eq!(log(&mut world, "web"), format!("coterie: {reason}\n"));
        assert!(node_log(&world).contains(&format!("replica web/1: {reason}")));
        world.restart();
    }
}

#[test]
fn the_last_output_from_a_worker_comes_before_the_restart() {
    // Prints "H" once, and then "T" after each turn that is long enough for a worker.
    let print = "(call $write (i32.const 1) (i32.const 100) (i32.const 1))
        (loop $again (local.set $count (i32.const 100000))
            (loop (br_if 0 (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))
            (call $write (i32.const 1) (i32.const 101) (i32.const 1)) (br $again))";
    crate::tests::workers::QUEUES.set(Some(false));
    let mut world = World::with_containers();
    run(&mut world, "web", &server_with(200, "v1", print, ""), json!({ "ports": [] }));
    world.pass_ms(100);
    world.workers.holds_jobs = true;
    world.pass_ms(100);
    let before = log(&mut world, "web");
    succeed(&mut world, "POST", "/v1/containers/web/restart?replica=1", b"");
    world.pass_ms(2_500);
    assert_eq!(log(&mut world, "web"), before);
    world.workers.holds_jobs = false;
    world.pass_ms(500);
    let after = log(&mut world, "web");
    let runs: Vec<_> = after.split("\ncoterie: stopped: it was restarted on request\n").collect();
    assert_eq!(Vec::from_iter(runs.iter().map(|it| it.trim_end_matches('T'))), ["H", "H"]);
}

#[test]
fn without_a_majority_a_replica_may_keep_serving_but_cannot_use_the_store() {
    let mut world = World::with_three_nodes();
    // Each answer has the error numbers of opening `kv/k` and `net/in`, counted from `0`.
    let open = |path: &[u8; 8], length, creates, at| {
        format!(
            "(i64.store (i32.const 80) (i64.const {})) (i32.store (i32.const 12) (i32.const 99))
            (i32.store8 (i32.const {at}) (i32.add (i32.const 48) (call $path_open (i32.const 4) (i32.const 0)
                (i32.const 80) (i32.const {length}) (i32.const {creates}) (i64.const 66) (i64.const 0)
                (i32.const 0) (i32.const 12))))
            (drop (call $close (i32.load (i32.const 12))))",
            u64::from_le_bytes(*path)
        )
    };
    let work = open(b"kv/k    ", 4, 1, 157) + &open(b"net/in  ", 6, 0, 158);
    let settings = json!({ "replicas": 3, "without_majority": "keep_running" });
    run(&mut world, "in", &server(200, "v1"), settings.clone());
    run(&mut world, "kept", &server_with(200, "??", "", &work), settings);
    run(&mut world, "web", &server(200, "v1"), json!({ "replicas": 3 }));
    world.pass_ms(500);
    assert_eq!(ask(&mut world, "kept", 3), ["00"; 3]);

    world.is_cut_off = true;
    // That is longer than the instances of the mesh last without renewal.
    world.pass_ms(17_000);
    assert_eq!(ask(&mut world, "kept", 6), ["V0"; 6], "ENETDOWN is 38");
    assert_eq!(get(&mut world, "/v1/schedule")["replicas"].as_array().unwrap().len(), 2);
    assert_eq!(node_log(&world).matches("stopped: it lost its lease").count(), 1);

    world.is_cut_off = false;
    world.pass_ms(5_000);
    assert_eq!(ask(&mut world, "kept", 6), ["00"; 6]);
}

/// Node 1 is cut off, and a replica that keeps running there waits for the last byte of a request. Then the
/// majority is back. Only node 1 is in the zone `edge`.
fn heal_during_a_request(mut settings: serde_json::Value) -> (World, net::host::ConnectionId) {
    let zone = |number| if number == 1 { "coterie.zone=edge".into() } else { String::new() };
    let mut world = World::with_three_nodes_each(&zone);
    let read_again = "(drop (call $read (local.get $fd)))";
    settings["without_majority"] = json!("keep_running");
    run(&mut world, "kept", &server_with(200, "ok", "", read_again), settings);
    world.pass_ms(2_000);
    world.is_cut_off = true;
    world.pass_ms(17_000);
    let connection = world.connect_many(mesh::MESH_PORT, 1)[0];
    let all_but_one_byte = "POST / HTTP/1.1\r\nHost: kept\r\nContent-Length: 2\r\n\r\na";
    assert_eq!(world.send(connection, all_but_one_byte), "");
    world.is_cut_off = false;
    world.pass_ms(5_000);
    (world, connection)
}

#[test]
fn a_replica_that_is_adopted_keeps_its_connections() {
    let only_here = json!({ "placement": { "labels": { "zone": ["edge"] } } });
    let (mut world, connection) = heal_during_a_request(only_here);
    assert_eq!(world.send(connection, ""), "", "the request is still waiting");
    assert_eq!(statuses(&world.send(connection, "b")), ["200"]);
}

#[test]
fn a_replica_that_was_replaced_leaves_no_client_waiting() {
    let (mut world, connection) = heal_during_a_request(json!({ "replicas": 3 }));
    assert_eq!(statuses(&world.send(connection, "")), ["502"]);
}

#[test]
fn a_damaged_image_does_not_start_whether_or_not_it_is_valid() {
    for damaged in [&b"\0asm"[..], b"200 OK"] {
        let mut world = World::with_containers();
        succeed(&mut world, "PUT", "/v1/images/web", &padded(server(200, "v1"), 40_000));
        assert_eq!(world.corrupt(damaged), 1);
        succeed(&mut world, "PUT", "/v1/containers/web", br#"{"image":"web"}"#);
        let log = log(&mut world, "web");
        assert!(log.contains("cannot start") && log.contains("is damaged"), "{log}");
    }
}

#[test]
fn a_program_without_a_lease_costs_no_time_and_goes_on_when_that_is_renewed() {
    let mut world = World::with_containers();
    let check = json!({ "path": "/", "restart_after": 1 });
    run(&mut world, "web", &server(200, "v1"), json!({ "check": check }));
    run(&mut world, "spin", &server_with(200, "v1", HANG, ""), slow(json!({})));
    while world.node.wants_slice() {
        world.step();
    }
    let now = world.pause_ms(6_000);
    let service = world.node.service_mut::<containers_service::Containers>().unwrap();
    assert!(!service.scheduler().has_lease(now));
    // The node is bypassed, so the renewal is lost.
    service.handle_event(service::Event::Paused(base::Instant::ORIGIN), now);
    service.handle_timeout(now);
    let mut slices = 0;
    while let Some(effect) = service.poll_effect(now) {
        if let service::Effect::Slice = effect {
            slices += 1;
            assert!(slices <= 2, "it keeps asking");
            let (min, max) = Default::default();
            let slice = service::Slice {
                elapsed: &|| max,
                has_input: &|| false,
                min,
                max,
                free_workers: 0,
            };
            service.handle_event(service::Event::Slice(slice), now);
        }
    }
    world.pass_ms(1_000);
    assert_eq!(ask(&mut world, "web", 1), ["v1"]);
    let status = get(&mut world, "/v1/schedule");
    assert_eq!([&status["lapses"], &status["starts"]], [1, 2]);
}

#[test]
fn a_request_that_crashes_a_replica_is_not_repeated_at_the_others() {
    let mut world = World::with_containers();
    run(&mut world, "web", &server_with(200, "v1", "", "unreachable"), json!({ "replicas": 3 }));
    world.pass_ms(1_500);
    let client = world.connect_many(mesh::MESH_PORT, 1);
    let responses = world.send_all(&client, "GET / HTTP/1.1\r\nHost: web\r\n\r\n");
    assert!(responses[0].starts_with("HTTP/1.1 500"), "{responses:?}");
    world.pass_ms(500);
    assert_eq!(get(&mut world, "/v1/schedule")["failures"], 1);
}
