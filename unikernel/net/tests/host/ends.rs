//! Every connection ends when its peer has left, and none while its peer is there.

use super::*;

/// With large or small buffers, which have different timers.
fn connected(is_large: bool) -> (World, SocketHandle, ConnectionId) {
    let mut world = World::new(64);
    world.is_echoing = false;
    if !is_large {
        world.stack.set_capacity(Capacity { connections: 8, buffer_bytes: 0 });
    }
    let handle = world.connect(50_000);
    world.socket(handle).set_ack_delay(None);
    world.steps(20);
    let id = world.accepted[0];
    (world, handle, id)
}

/// Sends until the client's window and the node's buffer are full. Returns the number of bytes.
fn fill(world: &mut World, id: ConnectionId) -> usize {
    let mut sent = 0;
    while let count @ 1.. = world.stack.send(id, &[0; 1_000]) {
        sent += count;
        world.steps(2);
    }
    sent
}

fn read_all(world: &mut World, handle: SocketHandle) -> usize {
    let read = |_| {
        world.step();
        world.socket(handle).recv(|bytes| (bytes.len(), bytes.len())).unwrap_or(0)
    };
    (0..100).map(read).sum()
}

#[test]
fn input_after_a_close_is_discarded() {
    for bytes in [1, 10_000, 60_000] {
        let (mut world, handle, id) = connected(true);
        world.socket(handle).send_slice(&vec![0; bytes]).unwrap();
        world.socket(handle).close();
        world.steps(20);
        assert_eq!(
            (world.stack.has_peer_closed(id), world.stack.is_finished(id)),
            (bytes == 1, false)
        );
        world.stack.send(id, b"bye");
        world.stack.close(id);
        assert_eq!(world.stack.with_news().count(), 0);
        assert_eq!((read_all(&mut world, handle), world.closed), (3, 1), "{bytes}");
    }
}

#[test]
fn a_peer_that_does_not_close_is_not_waited_for() {
    for (input, seconds) in [(&b""[..], 2..=3), (b"more", 28..=32)] {
        let (mut world, handle, id) = connected(true);
        world.stack.half_close(id);
        world.stack.close(id);
        let ended = (1..60).find(|_| {
            world.socket(handle).send_slice(input).unwrap();
            world.pass_seconds(1);
            world.closed == 1
        });
        assert!(ended.is_some_and(|it| seconds.contains(&it)), "{ended:?}");
        assert!(
            !input.is_empty() || world.socket(handle).is_open(),
            "a reset would destroy unread data"
        );
    }
}

#[test]
fn a_dismissed_peer_that_does_not_read_is_not_waited_for() {
    let (mut world, _, id) = connected(true);
    fill(&mut world, id);
    world.stack.dismiss(id);
    world.pass_seconds(3);
    assert_eq!(world.closed, 1);
}

#[test]
fn silent_peers_stay_and_vanished_ones_go() {
    type Prepare = fn(&mut World, SocketHandle, ConnectionId);
    let states: [(&str, Prepare); 5] = [
        ("idle", |_, _, _| ()),
        ("it does not read", |world, _, id| _ = fill(world, id)),
        ("the node does not read", |world, it, _| _ = world.socket(it).send_slice(&[0; 20_000])),
        ("FIN-WAIT-2", |world, _, id| world.stack.half_close(id)),
        ("CLOSE-WAIT", |world, it, _| world.socket(it).close()),
    ];
    for (name, prepare) in states {
        for is_large in [true, false] {
            let (mut world, handle, id) = connected(is_large);
            prepare(&mut world, handle, id);
            world.pass_seconds(600);
            assert_eq!(world.closed, 0, "{name}");
            world.loss = 1_000;
            world.pass_seconds(182);
            assert_eq!(world.stack.usage(), Capacity::default(), "{name}");
        }
    }
}

#[test]
fn the_time_that_the_node_is_suspended_does_not_count_against_a_peer() {
    for (is_large, seconds) in [(true, 31), (true, 50_000), (false, 181), (false, 50_000)] {
        let (mut world, _, _) = connected(is_large);
        world.now += Duration::from_secs(seconds);
        world.pass_seconds(200);
        assert_eq!(world.closed, 0, "{seconds} s");

        world.loss = 1_000;
        world.now += Duration::from_secs(seconds);
        world.pass_seconds(182);
        assert_eq!(world.stack.usage(), Capacity::default(), "{seconds} s");
    }
}

#[test]
fn the_end_of_a_download_waits_for_a_peer_that_pauses() {
    for has_closed in [false, true] {
        let (mut world, handle, id) = connected(true);
        if has_closed {
            world.socket(handle).close();
        }
        let sent = fill(&mut world, id);
        world.stack.close(id);
        world.pass_seconds(400);
        assert_eq!(read_all(&mut world, handle), sent);
        assert!(!world.socket(handle).may_recv());
    }
}

#[test]
fn a_peer_that_has_forgotten_a_connection_can_use_its_port_again() {
    let (mut world, handle, _) = connected(false);
    world.sockets.remove(handle);
    world.connect(50_000);
    world.pass_seconds(2);
    assert_eq!((world.closed, world.accepted.len()), (1, 2));
}

fn listen(world: &mut World) -> SocketHandle {
    let buffer = || SocketBuffer::new(vec![0; 64]);
    let mut socket = Socket::new(buffer(), buffer());
    socket.listen(8080).unwrap();
    world.sockets.add(socket)
}

const SERVER: ([u8; 4], u16) = ([10, 0, 2, 2], 8080);

#[test]
fn a_server_in_time_wait_causes_no_delay() {
    let (mut world, ..) = connected(true);
    let server = listen(&mut world);
    world.stack.connect(SERVER.into()).unwrap();
    world.step();
    world.client.poll(smol(world.now), &mut world.wire, &mut world.sockets);
    // Linux answers with the last acknowledgement of the old connection.
    let mut tcp = smoltcp::wire::TcpPacket::new_unchecked(&mut world.wire.to_node[0][34..]);
    tcp.set_syn(false);
    tcp.set_ack_number(tcp.ack_number() + 1_000_000);
    tcp.fill_checksum(&Ipv4Address::from(SERVER.0).into(), &NODE.into());
    world.sockets.remove(server);
    listen(&mut world);
    world.steps(10);
    assert_eq!(world.connected, 1);
}

/// In each direction there are more than there are ephemeral ports.
#[test]
fn a_hundred_thousand_short_connections_leave_nothing_behind() {
    let (mut world, _, first) = connected(false);
    world.stack.abort(first);
    for round in 0..50_000 {
        let handles = [listen(&mut world), world.connect(1_024 + round % 1_000)];
        let outgoing = world.stack.connect(SERVER.into()).unwrap();
        world.steps(3);
        for (handle, id) in handles.into_iter().zip([outgoing, world.accepted.pop().unwrap()]) {
            world.socket(handle).send_slice(b"unread").unwrap();
            match round % 3 {
                0 => world.socket(handle).abort(),
                1 => world.stack.abort(id),
                _ => world.stack.close(id),
            }
            world.socket(handle).close();
        }
        world.steps(2);
        assert_eq!(world.stack.usage(), Capacity::default(), "{round}");
        handles.into_iter().for_each(|handle| drop(world.sockets.remove(handle)));
    }
    assert_eq!((world.connected, world.closed, world.pool.free()), (50_000, 100_001, 64));
    assert_eq!(world.stack.poll_timeout(world.now), None);
}
