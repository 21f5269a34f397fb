//! Programs that compute, beside the node's own work and beside servers.

use std::cell::Cell;

use base::Duration;

use super::*;

/// Filling costs fuel, but little of the test's time.
const SPIN: &str = r#"(func (export "_start")
    (loop $again (memory.fill (i32.const 0) (i32.const 1) (i32.const 4096)) (br $again)))"#;

fn with_spinners(replicas: usize) -> World {
    let mut world = World::with_containers();
    run(&mut world, "web", &server(200, "v1"), json!({}));
    let resources = json!({ "cpu_millis": 900 / replicas, "memory_bytes": 128 << 10 });
    run(
        &mut world,
        "spin",
        &program(SPIN),
        json!({ "replicas": replicas, "resources": resources }),
    );
    world
}

/// The thousandths of the time that programs with these requests and limits get, on a machine that does
/// more than twice the fuel that a processor stands for.
fn shares_on_a_fast_machine(programs: &[(u32, Option<u32>)]) -> Vec<u64> {
    let mut world = World::with_containers();
    for (number, (request, limit)) in programs.iter().enumerate() {
        let resources =
            json!({ "cpu_millis": request, "cpu_limit_millis": limit, "memory_bytes": 128 << 10 });
        let settings = json!({ "resources": resources, "ports": [] });
        run(&mut world, &format!("spin{number}"), &program(SPIN), settings);
    }
    world.time_per_step = Some(Duration::from_micros(10));
    let cpu_times_us = |world: &mut World| -> Vec<u64> {
        let status = get(world, "/v1/schedule");
        let replicas = status["replicas"].as_array().unwrap();
        replicas.iter().map(|it| it["cpu_us"].as_u64().unwrap()).collect()
    };
    // By then, the programs have used up their bursts.
    world.pass_ms(1_500);
    let (start, before) = (world.now(), cpu_times_us(&mut world));
    world.pass_ms(1_000);
    let (elapsed_ms, after) = (world.now().since(start).as_millis(), cpu_times_us(&mut world));
    after.iter().zip(before).map(|(after, before)| (after - before) / elapsed_ms).collect()
}

fn fuel_of_spinners(world: &mut World) -> Vec<u64> {
    let status = get(world, "/v1/schedule");
    let replicas = &status["replicas"].as_array().unwrap()[1..];
    replicas.iter().map(|it| it["fuel"].as_u64().unwrap()).collect()
}

/// The number of iterations until a request is answered.
fn latency(world: &mut World) -> usize {
    let (client, mut is_answered) = (world.connect_many(mesh::MESH_PORT, 1)[0], false);
    world.machine.send(client, b"GET / HTTP/1.1\r\nHost: web\r\n\r\n");
    let steps = (1..100).find(|_| {
        world.step();
        world.machine.receive(client, |bytes| {
            is_answered = bytes.ends_with(b"v1");
            0
        });
        is_answered
    });
    steps.expect("it is answered")
}

#[test]
fn a_slice_ends_with_its_time_or_when_the_node_has_work() {
    let (mut world, micros) = (with_spinners(1), Duration::from_micros);
    for (case, step_us, has_input, took_us, due_us, expected) in [
        ("a fast host", 20, false, 0, 50_000, 100),
        ("a slow host", 5_000, false, 0, 50_000, 1),
        ("a slow event loop", 20, false, 75, 50_000, 150),
        ("a very slow event loop", 20, false, 1_000, 50_000, 200),
        ("a frame has arrived", 20, true, 0, 50_000, 1),
        ("a timer is near", 20, false, 100, 300, 10),
        ("the node is busy", 20, true, 800, 0, 20),
        ("the node is overloaded", 20, true, 90_000, 0, 100),
    ] {
        world.pass_ms(5);
        let (steps, now) = (Cell::new(0), world.now());
        assert!(
            world.node.poll_deadline(now) > Some(now),
            "a program is no work of the node's own"
        );
        let elapsed = || micros(step_us * (steps.replace(steps.get() + 1) + 1));
        let due = Some(now + micros(due_us));
        world.node.run_slice(&elapsed, &|| has_input, micros(took_us), due, now);
        assert_eq!(steps.get(), expected, "{case}");
    }
}

#[test]
fn a_server_goes_before_twelve_programs_that_compute_and_those_share_the_rest() {
    let mut world = with_spinners(12);
    let before = fuel_of_spinners(&mut world);
    let slowest = (0..10).map(|_| latency(&mut world)).max().unwrap();
    let after = fuel_of_spinners(&mut world);
    let shares: Vec<u64> = after.iter().zip(before).map(|(after, before)| after - before).collect();
    let (least, most) = (shares.iter().min().unwrap(), shares.iter().max().unwrap());
    assert!(shares.len() == 12 && 10 * least > 9 * most, "{shares:?}");

    succeed(&mut world, "DELETE", "/v1/containers/spin", b"");
    world.pass_ms(500);
    assert_eq!(slowest, latency(&mut world));
}

#[test]
fn programs_share_real_time_by_their_requests_and_within_their_limits() {
    for (programs, expected) in [
        (&[(100, None)][..], &[100_u64][..]),
        (&[(100, Some(0))], &[1_000]),
        (&[(100, Some(0)), (300, Some(0))], &[250, 750]),
        (&[(100, Some(0)), (300, Some(400))], &[600, 400]),
    ] {
        let shares = shares_on_a_fast_machine(programs);
        let is_close = |(share, expected): (&u64, &u64)| share.abs_diff(*expected) <= expected / 10;
        assert!(shares.iter().zip(expected).all(is_close), "{programs:?} get {shares:?}");
    }
}
