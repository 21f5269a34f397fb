//! Snapshots of running replicas.

use std::collections::BTreeMap;

use base::Instant;
use base::limits::CONTAINER_SNAPSHOT_IDLE_MAX_MS;
use wasi::{Archive, Capture, Status};

use super::*;

const PATH: &str = "/v1/containers/web/snapshot";

/// Stirs so many chunks of its memory in each round, and prints a letter that depends on all of them.
fn stirrer(chunks: usize, rounds: u32) -> Vec<u8> {
    let end = 8_192 + 4_096 * chunks;
    program(&format!(
        r#"(func (export "_start") (local $at i32) (local $sum i32) (local $round i32) (loop $round
            (local.set $at (i32.const 8192))
            (loop $chunk
                (local.set $sum (i32.add (i32.mul (local.get $sum) (i32.const 31))
                    (i32.add (i32.load (local.get $at)) (local.get $at))))
                (i32.store (local.get $at) (local.get $sum))
                (br_if $chunk (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 4096)))
                    (i32.const {end}))))
            (i32.store (i32.const 100) (i32.add (i32.const 97) (i32.rem_u (local.get $sum) (i32.const 26))))
            (call $write (i32.const 1) (i32.const 100) (i32.const 1))
            (br_if $round (i32.lt_u (local.tee $round (i32.add (local.get $round) (i32.const 1)))
                (i32.const {rounds})))))"#
    ))
}

/// A response that is not text.
struct Reply {
    status: u16,
    fields: BTreeMap<String, String>,
    body: Vec<u8>,
}

fn fetch(world: &mut World, method: &str, path: &str) -> Reply {
    let (connection, mut received) = (world.connect(), Vec::new());
    let request = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n\r\n");
    world.machine.send(connection, request.as_bytes());
    for _ in 0..1_000 {
        world.step();
        world.machine.receive(connection, |bytes| {
            received.extend_from_slice(bytes);
            bytes.len()
        });
        if world.is_closed(connection) {
            break;
        }
    }
    world.machine.abort(connection);
    let body =
        received.split_off(received.windows(4).position(|it| it == b"\r\n\r\n").unwrap() + 4);
    let head = String::from_utf8(received).unwrap();
    let fields = head.lines().filter_map(|line| line.split_once(": "));
    let fields = fields.map(|(name, value)| (name.into(), value.into())).collect();
    Reply { status: statuses(&head)[0].parse().unwrap(), fields, body }
}

fn part_after(world: &mut World, previous: &Reply) -> Option<Reply> {
    Some(fetch(world, "POST", &format!("{PATH}?next={}", previous.fields.get("Coterie-Next")?)))
}

/// All parts of a snapshot, and the fuel and the length of the pause that it states.
fn capture(world: &mut World) -> (Vec<u8>, [u64; 2]) {
    let first = fetch(world, "POST", PATH);
    let replies: Vec<_> = std::iter::successors(Some(first), |it| part_after(world, it)).collect();
    assert!(replies.iter().all(|it| it.status == 200 && it.body.len() <= Capture::PART_BYTES));
    let number = |name| replies.iter().find_map(|it| it.fields.get(name)?.parse().ok()).unwrap();
    let numbers = ["Coterie-Fuel", "Coterie-Paused-Ns"].map(number);
    (replies.into_iter().flat_map(|it| it.body).collect(), numbers)
}

fn fuel(world: &mut World) -> u64 {
    get(world, "/v1/schedule")["replicas"][0]["fuel"].as_u64().unwrap()
}

fn is_running(world: &mut World) -> bool {
    fuel(world) < fuel(world)
}

#[test]
fn a_saved_program_continues_to_the_same_output_as_the_running_one() {
    // The changes of the first fit one part, and those of the second do not.
    for (chunks, rounds, must_pause) in [(14, 3_000, false), (15, 3_000, true), (100, 1_000, true)]
    {
        let (mut world, binary) = (World::with_containers(), stirrer(chunks, rounds));
        let settings = json!({ "restart": "never", "ports": [], "resources": { "cpu_millis": 1 } });
        run(&mut world, "web", &binary, settings);
        let (parts, [fuel, paused]) = capture(&mut world);
        assert_eq!(paused > 0, must_pause, "{chunks}");
        let file = Archive::new(&binary, &parts).unwrap().encode();
        let archive = Archive::decode(&file).unwrap();
        let mut process = archive.restore(Instant::ORIGIN).unwrap();
        assert_eq!((process.fuel_used(), archive.chunks()), (fuel, chunks + 1));
        assert!((1..rounds as usize).contains(&process.log().read(0).1.len()), "it is halfway");
        assert_eq!(process.run(u64::MAX, Instant::ORIGIN), Status::Exited(0));
        let front = process.log().read(0).1;
        let output = [front, process.log().read(front.len() as u64).1].concat();
        world.pass_ms(8_000);
        let expected =
            format!("{}\ncoterie: exited with code 0\n", String::from_utf8(output).unwrap());
        assert_eq!(log(&mut world, "web"), expected);
    }
}

#[test]
fn a_connection_outlasts_a_snapshot_and_is_part_of_it() {
    let (mut world, binary) = (World::with_containers(), server(200, "v1"));
    run(&mut world, "web", &binary, json!({}));
    let client = world.connect_many(mesh::MESH_PORT, 1)[0];
    assert!(world.send(client, "CONNECT web:1 HTTP/1.1\r\nHost: web\r\n\r\n").contains(" 200 "));
    world.pass_ms(200);
    let (parts, _) = capture(&mut world);
    assert!(world.send(client, "hello").ends_with("\r\n\r\nv1"));

    let mut process = Archive::new(&binary, &parts).unwrap().restore(Instant::ORIGIN).unwrap();
    let Some(wasi::Output::Readable(stream) | wasi::Output::Writable(stream)) =
        process.poll_output()
    else {
        panic!("it has no stream");
    };
    process.streams_mut().send(stream, b"hello");
    process.run(100_000, Instant::ORIGIN);
    assert_eq!(process.log().read(0).1, b"v1");
}

#[test]
fn a_client_that_leaves_halfway_leaves_nothing_behind() {
    let mut world = World::with_containers();
    run(&mut world, "web", &stirrer(100, u32::MAX), json!({ "ports": [] }));
    let mut reply = fetch(&mut world, "POST", PATH);
    while is_running(&mut world) {
        reply = part_after(&mut world, &reply).unwrap();
    }
    assert_eq!(fetch(&mut world, "POST", PATH).status, 503);
    assert_eq!(fetch(&mut world, "POST", &format!("{PATH}?next=1")).status, 409);
    let last = part_after(&mut world, &reply).unwrap();
    assert_eq!(part_after(&mut world, &reply).unwrap().status, 409, "a part comes once");
    world.pass_ms(CONTAINER_SNAPSHOT_IDLE_MAX_MS as usize - 400);
    assert!(last.status == 200 && !is_running(&mut world));
    world.pass_ms(200);
    assert!(is_running(&mut world));
    assert_eq!(part_after(&mut world, &last).unwrap().status, 409);
    let (parts, _) = capture(&mut world);
    Archive::new(&stirrer(100, u32::MAX), &parts).unwrap().restore(Instant::ORIGIN).unwrap();
}

#[test]
fn snapshots_and_uploads_take_turns() {
    let mut world = World::with_containers();
    run(&mut world, "web", &stirrer(100, u32::MAX), json!({ "ports": [] }));
    assert_eq!(fetch(&mut world, "POST", PATH).status, 200);
    let (uploader, binary) = (world.connect(), padded(server(200, "v1"), PART_BYTES + 1));
    let request = [head("PUT", "/v1/images/a", binary.len()), binary].concat();
    let (first, rest) = request.split_at(request.len() - 1);
    world.send_bytes(&[uploader], first);
    let free = get(&mut world, "/v1/schedule")["disk_free_bytes"].as_u64();
    world.pass_ms(CONTAINER_SNAPSHOT_IDLE_MAX_MS as usize);
    assert!(get(&mut world, "/v1/schedule")["disk_free_bytes"].as_u64() < free);
    assert_eq!(fetch(&mut world, "POST", PATH).status, 503);
    assert_eq!(statuses(&world.send_bytes(&[uploader], rest)[0]), ["200"]);
    assert_eq!(fetch(&mut world, "POST", PATH).status, 200);
}

#[test]
fn a_pause_does_not_fail_the_check() {
    let mut world = World::with_containers();
    let binary = program(
        r#"(data (i32.const 100) "HTTP/1.1 200 OK\r\n\r\n")
        (func (export "_start") (local $fd i32) (loop $next
            (drop (call $accept (i32.const 3) (i32.const 0) (i32.const 12)))
            (local.set $fd (i32.load (i32.const 12)))
            (drop (call $read (local.get $fd)))
            (memory.fill (i32.const 8192) (i32.const 1) (i32.const 300000))
            (call $write (local.get $fd) (i32.const 100) (i32.const 19))
            (drop (call $close (local.get $fd)))
            (br $next)))"#,
    );
    let check = json!({ "path": "/", "interval_ms": 100, "timeout_ms": 100 });
    run(&mut world, "web", &binary, json!({ "check": check }));
    world.pass_ms(1_500);
    let mut reply = Some(fetch(&mut world, "POST", PATH));
    while let Some(part) = reply.filter(|it| it.fields.contains_key("Coterie-Next")) {
        assert_eq!(get(&mut world, "/v1/containers")["replicas"][0]["phase"], "healthy");
        world.pass_ms(300);
        reply = part_after(&mut world, &part);
        let paused = reply.as_ref().and_then(|it| it.fields.get("Coterie-Paused-Ns"));
        assert!(paused.is_none_or(|it| it.parse::<u64>().unwrap() > 1_000_000_000));
    }
    assert_eq!(get(&mut world, "/v1/containers")["replicas"][0]["phase"], "healthy");
}

#[test]
fn a_snapshot_ends_with_its_replica_and_needs_one() {
    let mut world = World::with_containers();
    assert_eq!(fetch(&mut world, "POST", PATH).status, 404);
    run(&mut world, "web", &stirrer(100, u32::MAX), json!({ "ports": [] }));
    for (query, status) in
        [("replica=2", 404), ("replica=65537", 404), ("replica=0", 400), ("from=1", 400)]
    {
        assert_eq!(fetch(&mut world, "POST", &format!("{PATH}?{query}")).status, status, "{query}");
    }
    let first = fetch(&mut world, "POST", &format!("{PATH}?replica=1"));
    succeed(&mut world, "DELETE", "/v1/containers/web", b"");
    assert_eq!(part_after(&mut world, &first).unwrap().status, 409);
}

#[test]
fn an_image_is_read_by_its_digest() {
    let mut world = World::with_containers();
    let binary = padded(server(200, "v1"), blobs::BLOCK_BYTES + 1);
    succeed(&mut world, "PUT", "/v1/images/a", &binary);
    let digest = format!("sha256:{}", crypto::Digest::of(&binary));
    let mut block = |image: &str, number| {
        fetch(&mut world, "GET", &format!("/v1/images/{image}/blocks/{number}"))
    };
    assert_eq!([block(&digest, "0").body, block(&digest, "1").body].concat(), binary);
    for (number, status) in [("2", 404), ("4294967295", 404), ("4294967296", 404), ("-1", 400)] {
        assert_eq!(block(&digest, number).status, status, "{number}");
    }
    assert_eq!(block("a", "0").status, 400);
}
