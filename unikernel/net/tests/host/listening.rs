//! Listening sockets, and which clients count as connected.

use super::*;

#[test]
fn the_first_client_of_all_may_come_by_ipv6() {
    let mut world = World::new(64);
    let handle = world.connect_to((NODE_IPV6.into(), 6379), 50_000);
    world.echo(handle, 1_000);
    let remote = world.stack.remote(world.accepted[0]).expect("it is connected");
    assert_eq!(remote.ip(), std::net::IpAddr::V6(CLIENT_IPV6));
}

fn is_tcp(frame: &[u8]) -> bool {
    is_of(frame, [0x08, 0x00]) && frame[23] == 6
}

/// The first segment of the client arrives, and no others.
fn fall_silent(world: &mut World) {
    while !world.wire.to_client.iter().any(|frame| is_tcp(frame)) {
        world.step();
    }
    world.wire.to_client.clear();
    world.loss = 1_000;
}

#[test]
fn who_falls_silent_before_he_is_connected_was_no_client() {
    let mut world = World::new(64);
    world.connect(50_000);
    fall_silent(&mut world);
    world.pass_seconds(40);
    assert_eq!((world.accepted.len(), world.closed, world.stack.counters().accepted), (0, 0, 0));
    assert_eq!(world.stack.poll_timeout(world.now), None, "nobody waits for it any more");
    world.loss = 0;
    world.connect_and_echo(50_001, 1_000);
    assert_eq!(world.stack.counters().accepted, 1);
}

#[test]
fn many_clients_may_connect_at_once() {
    let mut world = World::new(512);
    let handles: Vec<_> = (0..100).map(|i| world.connect(40_000 + i)).collect();
    // The client's machine resolves the address first. After that, nobody waits for a retransmission.
    world.steps(500);
    assert_eq!(world.accepted.len(), handles.len());
    world.steps(500);
    assert!(world.stack.is_at_rest(world.now), "idle connections need no work");
    assert!(world.stack.poll_timeout(world.now).is_some(), "until they are checked");
}

/// Clients that are never heard of again after their first segment.
fn silent_clients(world: &mut World, count: u16) {
    world.silent = 30_000..30_000 + count;
    let handles: Vec<_> = world.silent.clone().map(|port| world.connect(port)).collect();
    world.steps(20);
    handles.into_iter().for_each(|handle| drop(world.sockets.remove(handle)));
}

#[test]
fn clients_that_complete_no_handshake_make_room_for_others() {
    let mut world = World::new(512);
    world.connect_and_echo(50_000, 100);
    silent_clients(&mut world, 2 * Capacity::INITIAL.connections as u16);
    let refused = world.connect(50_001);
    world.steps(20);
    assert_eq!(world.sockets.get::<Socket>(refused).state(), State::Closed);
    world.now += Duration::from_secs(1);
    for client in 0..10 {
        world.connect_and_echo(50_002 + client, 100);
    }
    assert_eq!(world.accepted.len(), 11);
}

#[test]
fn a_flood_of_handshakes_locks_no_other_port_out() {
    let mut world = World::new(512);
    world.connect_and_echo(50_000, 100);
    silent_clients(&mut world, 2 * Capacity::INITIAL.connections as u16);
    world.connect_to((NODE.into(), 80), 50_001);
    world.steps(20);
    assert_eq!(world.accepted.len(), 2);
    world.stack.connect(([10, 0, 2, 2], 8080).into()).unwrap();
    assert_eq!(world.stack.usage().connections, Capacity::INITIAL.connections);
}
