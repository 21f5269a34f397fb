//! UDP.

use net::host::Datagram;
use smoltcp::socket::udp;

use super::*;

fn with_socket() -> (World, SocketHandle) {
    let mut world = World::new(512);
    world.stack.set_udp_ports(vec![53..=53, 60_000..=61_000]);
    let buffer = || udp::PacketBuffer::new(vec![udp::PacketMetadata::EMPTY; 500], vec![0; 1 << 20]);
    let mut socket = udp::Socket::new(buffer(), buffer());
    socket.bind(7).unwrap();
    let handle = world.sockets.add(socket);
    (world, handle)
}

fn datagram(host: u8, bytes: usize) -> Datagram {
    let peer = std::net::SocketAddrV4::new([10, 0, 2, host].into(), 7);
    Datagram { port: 53, peer, content: vec![1; bytes] }
}

fn lengths(world: &mut World, handle: SocketHandle) -> Vec<usize> {
    world.steps(10);
    let socket = world.sockets.get_mut::<udp::Socket>(handle);
    std::iter::from_fn(|| Some(socket.recv().ok()?.0.len())).collect()
}

#[test]
fn only_datagrams_for_bound_ports_of_this_node_arrive() {
    let (mut world, handle) = with_socket();
    for to in [(NODE, 53), (NODE, 54), (Ipv4Address::BROADCAST, 53), (NODE, 61_000), (NODE, 61_001)]
    {
        world.sockets.get_mut::<udp::Socket>(handle).send_slice(&[1; 3], to).unwrap();
    }
    world.steps(10);
    assert!(!world.stack.is_at_rest(world.now));
    let arrived = std::iter::from_fn(|| world.stack.poll_datagram());
    assert!(arrived.eq([53, 61_000].map(|port| Datagram { port, ..datagram(2, 3) })));
    assert!(world.stack.is_at_rest(world.now));
}

#[test]
fn a_datagram_waits_for_its_own_neighbour_only() {
    let (mut world, handle) = with_socket();
    for (host, bytes) in [(2, 1), (99, 2), (2, 1_472), (2, 1_473), (2, 9_000), (2, 3)] {
        world.stack.send_datagram(datagram(host, bytes), world.now);
    }
    assert_eq!(lengths(&mut world, handle), [1, 1_472, 3]);
    assert_eq!((world.stack.poll_timeout(world.now), world.pool.free()), (None, 512));
}

#[test]
fn datagrams_wait_for_room_in_a_bounded_queue() {
    let (mut world, handle) = with_socket();
    world.shaped = Some(net::host::OUTGOING);
    (0..400).for_each(|_| world.stack.send_datagram(datagram(2, 1_000), world.now));
    assert!(lengths(&mut world, handle).is_empty() && world.stack.is_short_of_room());
    world.shaped = None;
    assert_eq!((lengths(&mut world, handle).len(), world.stack.counters().overrun), (15, 385));
}
