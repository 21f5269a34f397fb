//! Refused memory reservations. Whichever reservation fails, nothing is lost and the cluster recovers.

use crate::scenarios::{self, leader};

use base::{Duration, limits};
use sim::world::World;

/// The number of entries between two snapshots.
const SNAPSHOT_ENTRIES: u64 = 10;
/// No scenario has more reservations.
const RESERVATIONS_MAX: u64 = 2_000;

/// A scenario. It calls the given function at the point from which reservations are counted and may fail.
type Scene = fn(&mut World, &dyn Fn(&mut World));

fn write(world: &mut World, fail: &dyn Fn(&mut World)) {
    fail(world);
    world.ids().for_each(|id| world.ask(id));
}

fn snapshot(world: &mut World, fail: &dyn Fn(&mut World)) {
    let leader = leader(world);
    fail(world);
    (0..2 * SNAPSHOT_ENTRIES).for_each(|_| world.ask(leader));
    world.run_for(Duration::from_millis(200));
}

fn catch_up(world: &mut World, fail: &dyn Fn(&mut World)) {
    let leader = leader(world);
    let away = world.follower();
    world.crash(away);
    (0..4 * SNAPSHOT_ENTRIES).for_each(|_| world.ask(leader));
    world.start(away);
    fail(world);
    world.run_for(Duration::from_secs(1));
}

fn election(world: &mut World, fail: &dyn Fn(&mut World)) {
    let old = leader(world);
    fail(world);
    world.crash(old);
    let new = leader(world);
    world.ask(new);
}

/// Repeats the scenario and refuses another reservation each time, on all nodes. Returns the number of
/// reservations.
fn fail_each(scene: Scene) -> u64 {
    for number in 0..RESERVATIONS_MAX {
        let mut world = scenarios::quiet_cluster(1, SNAPSHOT_ENTRIES);
        scene(&mut world, &|world| {
            world.ids().for_each(|id| world.fail_reservation(id, number));
        });
        let is_beyond = world.ids().all(|id| world.has_reservation_to_fail(id));
        world.check_recovery();
        if is_beyond {
            return number;
        }
    }
    panic!("reservations never end");
}

#[test]
fn any_reservation_may_fail_during_a_write() {
    assert!(fail_each(write) > 3);
}

#[test]
fn any_reservation_may_fail_during_a_snapshot() {
    assert!(fail_each(snapshot) > 2 * SNAPSHOT_ENTRIES);
}

#[test]
fn any_reservation_may_fail_while_a_node_catches_up() {
    assert!(fail_each(catch_up) > 3);
}

#[test]
fn any_reservation_may_fail_during_an_election() {
    assert!(fail_each(election) > 1);
}

#[test]
fn a_write_that_its_link_has_no_room_for_is_retried_soon() {
    let mut world = scenarios::quiet_cluster(1, 1_000);
    leader(&mut world);
    let follower = world.follower();
    world.run_for(Duration::from_secs(1));
    world.fail_reservation(follower, 0);
    let began = world.now();
    world.store(follower, "probe", vec![0; 2_000]);
    let took_ms = world.now().since(began).as_millis();
    let expected = limits::KV_REFUSED_RETRY_AFTER_MS..limits::KV_RETRY_AFTER_MS;
    assert!(expected.contains(&took_ms), "{took_ms} ms");
}
