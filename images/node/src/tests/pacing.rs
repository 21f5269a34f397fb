//! Costly entries leave time for heartbeats, and get the time that they need.

use super::world::World;
use crate::RESP_PORT;

#[test]
fn one_endless_script_runs_between_two_looks_at_the_clock() {
    let mut world = World::start();
    let client = world.connect_many(RESP_PORT, 1)[0];
    let executed = |world: &World| world.node.kv().unwrap().machine().counters().executed;
    world.machine.send(client, "EVAL 'while true do end' 0\r\n".repeat(8).as_bytes());
    let start = executed(&world);
    for _ in 0..100 {
        let before = executed(&world);
        world.step();
        assert!(executed(&world) <= before + 1);
    }
    assert_eq!(executed(&world), start + 8);
}

/// The reply to a `SET` of so many bytes, and to a small one behind it, if the disk takes so long.
fn replies_with_a_slow_disk(bytes: usize, disk_ms: usize) -> Vec<String> {
    let mut world = World::start();
    let clients = world.connect_many(RESP_PORT, 2);
    world.is_disk_stalled = true;
    let large = format!("*3\r\n$3\r\nSET\r\n$1\r\na\r\n${bytes}\r\n{}\r\n", "x".repeat(bytes));
    assert_eq!([world.send(clients[0], &large), world.send(clients[1], "SET b 1\r\n")], ["", ""]);
    world.pass_ms(disk_ms);
    world.is_disk_stalled = false;
    world.send_all(&clients, "")
}

#[test]
fn a_large_write_and_those_behind_it_wait_for_a_slow_disk() {
    assert_eq!(replies_with_a_slow_disk(512 << 10, 6_000), ["+OK\r\n"; 2]);
}

#[test]
fn writes_still_time_out_on_a_disk_that_is_too_slow_for_their_size() {
    for (bytes, disk_ms) in [(1, 3_000), (128 << 10, 6_000)] {
        let replies = replies_with_a_slow_disk(bytes, disk_ms);
        assert!(replies.iter().all(|reply| reply.starts_with('-')), "{bytes}: {replies:?}");
    }
}
