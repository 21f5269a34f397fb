//! Programs that stop serving without failing, and those that hide their memory.

use serde_json::json;

use super::{ask, get, log, program, run, server};
use crate::settings::RESP_PORT;
use crate::tests::world::World;

#[test]
fn a_replica_gets_no_clients_while_it_keeps_failing_its_check() {
    let mut world = World::with_containers();
    let redis = world.connect_many(RESP_PORT, 1)[0];
    world.send(redis, "SET status 200\r\n");
    let moody = program(
        r#"(data (i32.const 80) "kv/status")
        (data (i32.const 100) "HTTP/1.1 ??? OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nv1")
        (func (export "_start") (local $fd i32) (local $key i32) (loop $next
            (drop (call $accept (i32.const 3) (i32.const 0) (i32.const 12)))
            (local.set $fd (i32.load (i32.const 12)))
            (drop (call $read (local.get $fd)))
            (drop (call $path_open (i32.const 4) (i32.const 0) (i32.const 80) (i32.const 9)
                (i32.const 0) (i64.const 2) (i64.const 0) (i32.const 0) (i32.const 12)))
            (local.set $key (i32.load (i32.const 12)))
            (memory.copy (i32.const 109) (i32.const 1000) (call $read (local.get $key)))
            (drop (call $close (local.get $key)))
            (call $write (local.get $fd) (i32.const 100) (i32.const 59))
            (drop (call $close (local.get $fd)))
            (br $next)))"#,
    );
    run(&mut world, "web", &moody, json!({ "check": { "path": "/" } }));
    for (status, wait_ms, expected) in
        [(200, 0, "v1"), (404, 1_500, "v1"), (404, 2_000, "No instance"), (200, 1_500, "v1")]
    {
        world.send(redis, &format!("SET status {status}\r\n"));
        world.pass_ms(wait_ms);
        let answer = ask(&mut world, "web", 1).remove(0);
        assert!(answer.contains(expected), "{status} after {wait_ms} ms: {answer}");
    }
}

#[test]
fn the_checks_of_the_mesh_do_not_reach_a_program_even_on_a_slow_host() {
    let mut world = World::with_three_nodes();
    run(&mut world, "web", &server(200, "v1"), json!({}));
    world.pass_ms(1_500);
    for _ in 0..40 {
        world.pause_ms(110);
        world.step();
    }
    world.pass_ms(3_000);
    assert_eq!(ask(&mut world, "web", 1), ["v1"]);
    assert_eq!(log(&mut world, "web"), "v1");
}

#[test]
fn a_revision_that_exits_at_once_does_not_replace_a_server() {
    let mut world = World::with_containers();
    let settings = json!({ "restart": "on_failure", "update": { "deadline_ms": 2_000 } });
    run(&mut world, "web", &server(200, "v1"), settings.clone());
    world.pass_ms(1_500);
    run(&mut world, "web", &program(r#"(func (export "_start"))"#), settings);
    world.pass_ms(3_000);
    assert_eq!(ask(&mut world, "web", 1), ["v1"]);
    let problem = get(&mut world, "/v1/containers/web/status")["containers"][0]["problem"].take();
    assert_eq!(problem, "revision 2 was rolled back: a replica exited with code 0");
}

#[test]
fn globals_count_as_memory() {
    let mut world = World::with_containers();
    let globals = "(global (mut i64) (i64.const 0))".repeat(16_000);
    let binary =
        program(&format!(r#"{globals} (func (export "_start") (loop $again (br $again)))"#));
    let resources = json!({ "memory_bytes": 128 << 10, "cpu_millis": 1 });
    run(&mut world, "a", &binary, json!({ "restart": "never", "resources": resources }));
    world.pass_ms(500);
    assert!(log(&mut world, "a").contains("killed: it uses more than"));
}
