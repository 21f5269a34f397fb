//! Connections whose user goes on reading after it has closed its side.

use super::*;

/// A connection that both sides have closed a minute ago, and whose data the node has not read.
fn closed_with_unread_data(node_closes_first: bool) -> (World, ConnectionId) {
    let mut world = World::new(64);
    world.is_echoing = false;
    let handle = world.connect(50_000);
    world.steps(1_000);
    let connection = world.accepted[0];
    for is_node in [node_closes_first, !node_closes_first] {
        if is_node {
            world.stack.half_close(connection);
        } else {
            let socket = world.socket(handle);
            socket.send_slice(b"last words").unwrap();
            socket.close();
        }
        world.steps(1_000);
    }
    world.pass_seconds(60);
    assert_eq!((world.closed, world.stack.poll_timeout(world.now)), (0, None));
    (world, connection)
}

#[test]
fn unread_data_outlives_the_closing_handshake() {
    for node_closes_first in [true, false] {
        let (mut world, connection) = closed_with_unread_data(node_closes_first);
        for expected in ["last ", "words"] {
            assert!(!world.stack.is_finished(connection));
            world.stack.receive(connection, |bytes| {
                assert!(bytes.starts_with(expected.as_bytes()));
                expected.len()
            });
            world.steps(10);
        }
        assert_eq!((world.closed, world.stack.usage().connections), (1, 0));
    }
}

#[test]
fn such_a_connection_can_be_aborted() {
    for node_closes_first in [true, false] {
        let (mut world, connection) = closed_with_unread_data(node_closes_first);
        world.stack.abort(connection);
        world.steps(10);
        assert_eq!((world.closed, world.stack.usage().connections), (1, 0));
    }
}

fn connected_to_other_port() -> (World, SocketHandle) {
    let mut world = World::new(64);
    world.is_echoing = false;
    world.stack.set_other_ports(vec![5432]);
    let handle = world.connect_to((NODE.into(), 5432), 50_000);
    world.steps(1_000);
    (world, handle)
}

#[test]
fn dismissed_news_return_with_more_data() {
    let (mut world, handle) = connected_to_other_port();
    assert_eq!(world.stack.local_port(world.accepted[0]), Some(5432));
    for _ in 0..2 {
        assert_eq!(world.stack.with_news().count(), 0);
        world.socket(handle).send_slice(b"news").unwrap();
        world.steps(1_000);
        assert_eq!(world.stack.with_news().count(), 1);
        world.stack.dismiss_news(world.accepted[0]);
        world.steps(1_000);
    }
}

#[test]
fn dismissed_news_do_not_return_when_both_directions_are_full() {
    let (mut world, handle) = connected_to_other_port();
    world.socket(handle).send_slice(b"unread").unwrap();
    world.steps(1_000);
    let id = world.accepted[0];
    while world.stack.send(id, &[0; 1_000]) > 0 {}
    world.stack.dismiss_news(id);
    assert_eq!(world.stack.send(id, &[0; 1_000]), 0);
    assert_eq!(world.stack.with_news().count(), 0);
}
