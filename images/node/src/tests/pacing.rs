//! Costly entries leave time for heartbeats.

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
