//! The TCP/IP stack with a plain smoltcp client, over a wire in memory.

mod buffers;
mod checksums;
mod datagrams;
mod dhcp;
mod ends;
mod half_close;
mod listening;
mod losses;
mod outgoing;
mod room;
mod routes;
mod wire;

use std::collections::BTreeMap;
use std::ops::Range;

use base::{Duration, Instant, Prng, limits};
use net::host::{Capacity, Config, ConnectionId, Event, HostStack};
use pool::{PAGE_BYTES, Pool};
use smoltcp::iface::{Config as ClientConfig, Interface, SocketHandle, SocketSet};
use smoltcp::phy::ChecksumCapabilities;
use smoltcp::socket::tcp::{Socket, SocketBuffer, State};
use smoltcp::time::Instant as SmolInstant;
use smoltcp::wire::{
    EthernetAddress, Icmpv4Packet, Icmpv4Repr, Icmpv6Packet, Icmpv6Repr, IpAddress, IpCidr,
    IpProtocol, Ipv4Address, Ipv4Packet, Ipv4Repr, Ipv6Address, Ipv6Packet, Ipv6Repr,
    NdiscNeighborFlags, NdiscRepr,
};

use self::wire::Wire;

struct World {
    now: Instant,
    stack: HostStack,
    pool: Pool,
    wire: Wire,
    client: Interface,
    sockets: SocketSet<'static>,
    prng: Prng,
    loss: u64,
    accepted: Vec<ConnectionId>,
    connected: usize,
    closed: usize,
    is_echoing: bool,
    /// The port whose frames are delayed.
    shaped: Option<u16>,
    /// Ports of the client that get no frames.
    silent: Range<u16>,
    /// Longer packets of the node are dropped, and reported if `report` returns an answer.
    mtu: usize,
    report: fn(&[u8], usize) -> Option<Vec<u8>>,
    /// If connections may have small buffers: what the node has not echoed yet.
    unsent: Option<BTreeMap<ConnectionId, Vec<u8>>>,
}

const NODE_MAC: [u8; 6] = [2, 0x77, 1, 0, 0, 1];
const NODE: Ipv4Address = Ipv4Address::new(10, 0, 2, 15);
/// Link-local addresses, which are derived from the MAC addresses.
const NODE_IPV6: Ipv6Address = Ipv6Address::new(0xfe80, 0, 0, 0, 0x77, 0x1ff, 0xfe00, 1);
const CLIENT_IPV6: Ipv6Address = Ipv6Address::new(0xfe80, 0, 0, 0, 0, 0xff, 0xfe00, 9);

fn smol(now: Instant) -> SmolInstant {
    SmolInstant::from_micros(now.as_micros() as i64)
}

impl World {
    fn new(buffers: usize) -> World {
        World::in_network(buffers, 24, None)
    }

    fn in_network(buffers: usize, prefix: u8, gateway: Option<Ipv4Address>) -> World {
        let pool = Pool::on_heap(buffers, PAGE_BYTES);
        let config = Config {
            mac: EthernetAddress(NODE_MAC),
            address: NODE,
            prefix,
            gateway,
            ports: vec![6379, 80],
            mtu: 1500,
        };
        let now = Instant::ORIGIN;
        let stack = HostStack::new(config, pool.clone(), 7, now);
        let mut wire = Wire::default();
        let client_config = ClientConfig::new(EthernetAddress([2, 0, 0, 0, 0, 9]).into());
        let mut client = Interface::new(client_config, &mut wire, smol(now));
        client.update_ip_addrs(|addresses| {
            addresses.push(IpCidr::new(IpAddress::v4(10, 0, 2, 2), 24)).unwrap();
            addresses.push(IpCidr::new(CLIENT_IPV6.into(), 64)).unwrap();
        });
        World {
            now,
            stack,
            pool,
            wire,
            client,
            sockets: SocketSet::new(Vec::new()),
            prng: Prng::new(1),
            loss: 0,
            accepted: Vec::new(),
            connected: 0,
            closed: 0,
            is_echoing: true,
            shaped: None,
            silent: 0..0,
            mtu: 1500,
            report: |_, _| None,
            unsent: None,
        }
    }

    fn connect(&mut self, local: u16) -> SocketHandle {
        self.connect_to((NODE.into(), 6379), local)
    }

    fn connect_to(&mut self, node: (IpAddress, u16), local: u16) -> SocketHandle {
        let buffer = || SocketBuffer::new(vec![0; 65536]);
        let mut socket = Socket::new(buffer(), buffer());
        socket.connect(self.client.context(), node, local).unwrap();
        self.sockets.add(socket)
    }

    /// Delivers the outgoing frames of the client to the node.
    fn carry(&mut self) {
        self.client.poll(smol(self.now), &mut self.wire, &mut self.sockets);
        while let Some(bytes) = self.wire.to_node.pop_front() {
            if self.prng.chance(self.loss, 1000) {
                continue;
            }
            let Some(mut frame) = self.pool.allocate_frame() else { continue };
            frame.append_copy(&bytes);
            self.stack.handle_frame(frame, self.now);
        }
    }

    /// One step of a tenth of a millisecond; the node echoes what it reads.
    fn step(&mut self) {
        self.now += Duration::from_micros(100);
        self.carry();
        let shaped = self.shaped;
        self.stack.set_room(|port| if Some(port) == shaped { 0 } else { usize::MAX });
        self.stack.poll(self.now);
        while let Some(event) = self.stack.poll_event() {
            match event {
                Event::Accepted(connection, 6379 | 80 | 5432) => self.accepted.push(connection),
                Event::Accepted(..) => panic!("only these ports listen"),
                Event::Connected(_) => self.connected += 1,
                Event::Closed(_) => self.closed += 1,
            }
        }
        let connections: Vec<_> = self.stack.connections().collect();
        for connection in connections.into_iter().filter(|_| self.is_echoing) {
            if let Some(unsent) = &mut self.unsent {
                buffers::echo(&mut self.stack, connection, unsent.entry(connection).or_default());
                continue;
            }
            let mut read = Vec::new();
            self.stack.receive(connection, |bytes| {
                read.extend_from_slice(&bytes[..bytes.len().min(1000)]);
                read.len()
            });
            // The client reads faster than the node writes, so everything fits.
            assert_eq!(self.stack.send(connection, &read), read.len());
            if self.stack.is_finished(connection) {
                self.stack.close(connection);
            }
        }
        self.stack.flush(self.now);
        while let Some(frame) = self.stack.poll_transmit() {
            let is_for_silent = is_of(&frame, [0x08, 0x00])
                && self.silent.contains(&u16::from_be_bytes([frame[36], frame[37]]));
            if frame.len() > 14 + self.mtu {
                self.wire.to_node.extend((self.report)(&frame, self.mtu));
            } else if !is_for_silent && !self.prng.chance(self.loss, 1000) {
                self.wire.to_client.push_back(frame.to_vec());
            }
        }
    }

    fn steps(&mut self, count: usize) {
        (0..count).for_each(|_| self.step());
    }

    /// Lets time pass, with ten steps per second.
    fn pass_seconds(&mut self, seconds: u64) {
        for _ in 0..10 * seconds {
            self.now += Duration::from_millis(100);
            self.step();
        }
    }

    fn socket(&mut self, handle: SocketHandle) -> &mut Socket<'static> {
        self.sockets.get_mut(handle)
    }

    fn connect_and_echo(&mut self, local: u16, length: usize) -> SocketHandle {
        let handle = self.connect(local);
        self.echo(handle, length);
        handle
    }

    fn echo(&mut self, handle: SocketHandle, length: usize) {
        let sent: Vec<u8> = (0..length).map(|i| (i * 7 % 251) as u8).collect();
        let mut received = Vec::new();
        let mut at = 0;
        for _ in 0..2_000_000 {
            let socket = self.sockets.get_mut::<Socket>(handle);
            // Not more than fits in the node's buffers is in flight.
            let end = sent.len().min(received.len() + 8000);
            if socket.can_send() && at < end {
                at += socket.send_slice(&sent[at..end]).unwrap();
            }
            if socket.can_recv() {
                socket
                    .recv(|bytes| {
                        received.extend_from_slice(bytes);
                        (bytes.len(), ())
                    })
                    .unwrap();
            }
            if received.len() == length {
                break;
            }
            self.step();
        }
        assert_eq!(received, sent);
    }
}

#[test]
fn a_client_is_served_over_a_bad_wire() {
    for loss in [0, 20] {
        let mut world = World::new(64);
        world.loss = loss;
        let handle = world.connect_and_echo(50_000, 1 << 20);
        world.socket(handle).close();
        world.steps(100_000);
        assert_eq!((world.accepted.len(), world.closed), (1, 1));
        assert_eq!(world.pool.free(), 64, "no buffer is lost");
    }
}

#[test]
fn a_flush_takes_nothing_that_would_go_unseen() {
    let mut world = World::new(64);
    let handle = world.connect_and_echo(50_000, 1000);
    world.steps(100);
    assert!(world.stack.is_at_rest(world.now));
    world.socket(handle).send_slice(b"news").unwrap();
    world.carry();
    let connection = world.accepted[0];
    let now = world.now;
    world.stack.flush(now);
    assert_eq!(world.stack.readable(connection), 0);
    assert!(!world.stack.is_at_rest(now));
    assert_eq!(world.stack.poll_timeout(now), Some(now));
    assert_eq!(world.stack.with_news().count(), 0);
    world.stack.poll(now);
    assert_eq!(world.stack.readable(connection), 4);
    assert_eq!(world.stack.with_news().collect::<Vec<_>>(), [connection]);
    assert!(!world.stack.is_at_rest(now), "it is to be acknowledged");
    world.stack.flush(now);
    assert!(world.stack.is_at_rest(now), "what is readable was to be looked at");
}

#[test]
fn connections_are_bounded_and_come_back() {
    let mut world = World::new(512);
    let most = Capacity::INITIAL.connections;
    let handles: Vec<_> = (0..200).map(|i| world.connect(40_000 + i)).collect();
    world.steps(30_000);
    let open = |world: &World, handle: &SocketHandle| {
        world.sockets.get::<Socket>(*handle).state() == State::Established
    };
    let served = handles.iter().filter(|handle| open(&world, handle)).count();
    assert_eq!(served, most);
    assert_eq!(world.stack.connections().count(), served);
    for handle in &handles {
        world.socket(*handle).abort();
    }
    world.steps(1000);
    assert_eq!(world.stack.connections().count(), 0);
    world.connect_and_echo(60_000, 1000);
}

#[test]
fn an_empty_pool_is_survived() {
    let mut world = World::new(8);
    let handle = world.connect(50_000);
    world.steps(100);
    let held: Vec<_> = std::iter::from_fn(|| world.pool.allocate()).collect();
    world.steps(1000);
    drop(held);
    world.echo(handle, 100_000);
}

#[test]
fn garbage_is_ignored() {
    let mut world = World::new(64);
    let mut prng = Prng::new(3);
    let handle = world.connect(50_000);
    for round in 0..3000 {
        let mut frame = world.pool.allocate_frame().unwrap();
        let length = prng.below(300) as usize;
        let bytes: Vec<u8> = (0..length).map(|_| prng.next_u64() as u8).collect();
        frame.append_copy(&bytes);
        if length > 40 && round % 2 == 0 {
            frame[..14].copy_from_slice(&[2, 0x77, 1, 0, 0, 1, 2, 0, 0, 0, 0, 9, 8, 0]);
            frame[14] = 0x45;
        }
        world.stack.handle_frame(frame, world.now);
        world.step();
    }
    world.echo(handle, 1000);
    assert_eq!(world.pool.free(), 64);
}

/// The link-local address that is derived from a MAC address.
fn link_local([a, b, c, d, e, f]: [u8; 6]) -> Ipv6Address {
    let pair = |high, low| u16::from_be_bytes([high, low]);
    Ipv6Address::new(0xfe80, 0, 0, 0, pair(a ^ 2, b), pair(c, 0xff), pair(0xfe, d), pair(e, f))
}

/// A message to the node from the link-local address of a station.
fn icmpv6_frame(from: [u8; 6], hop_limit: u8, message: Icmpv6Repr<'_>) -> Vec<u8> {
    let src_addr = link_local(from);
    let dst_addr = NODE_IPV6;
    let payload_len = message.buffer_len();
    let ip =
        Ipv6Repr { src_addr, dst_addr, next_header: IpProtocol::Icmpv6, payload_len, hop_limit };
    let mut frame = [&NODE_MAC[..], &from, &[0x86, 0xdd]].concat();
    frame.resize(14 + 40 + payload_len, 0);
    ip.emit(&mut Ipv6Packet::new_unchecked(&mut frame[14..]));
    let mut packet = Icmpv6Packet::new_unchecked(&mut frame[54..]);
    message.emit(&src_addr, &dst_addr, &mut packet, &ChecksumCapabilities::default());
    frame
}

/// A ping request from a station with this MAC address.
fn echo_request(from: [u8; 6], is_ipv6: bool) -> Vec<u8> {
    if is_ipv6 {
        let echo = Icmpv6Repr::EchoRequest { ident: 1, seq_no: 2, data: b"here?" };
        return icmpv6_frame(from, 64, echo);
    }
    let mut frame = [&NODE_MAC[..], &from, &[0x08, 0x00]].concat();
    let checksums = ChecksumCapabilities::default();
    let echo = Icmpv4Repr::EchoRequest { ident: 1, seq_no: 2, data: b"here?" };
    let ip = Ipv4Repr {
        src_addr: Ipv4Address::new(10, 0, 2, from[5]),
        dst_addr: NODE,
        next_header: IpProtocol::Icmp,
        payload_len: echo.buffer_len(),
        hop_limit: 64,
    };
    frame.resize(14 + 20 + echo.buffer_len(), 0);
    ip.emit(&mut Ipv4Packet::new_unchecked(&mut frame[14..]), &checksums);
    echo.emit(&mut Icmpv4Packet::new_unchecked(&mut frame[34..]), &checksums);
    frame
}

impl World {
    /// The immediate replies of the stack to these frames.
    fn answers(&mut self, frames: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let mut answers = Vec::new();
        for bytes in frames {
            let mut frame = self.pool.allocate_frame().unwrap();
            frame.append_copy(bytes);
            self.stack.handle_frame(frame, self.now);
            answers.append(&mut self.sent());
        }
        self.stack.poll(self.now);
        self.stack.flush(self.now);
        answers.append(&mut self.sent());
        answers
    }

    fn sent(&mut self) -> Vec<Vec<u8>> {
        std::iter::from_fn(|| self.stack.poll_transmit().map(|frame| frame.to_vec())).collect()
    }
}

fn is_of(frame: &[u8], ether_type: [u8; 2]) -> bool {
    frame[12..14] == ether_type
}

#[test]
fn first_contact_with_many_neighbours_takes_no_question() {
    const PEERS: u8 = 63;
    let stations = (16..16 + PEERS).map(|number| [2, 0x77, 0, 0, 0, number]);
    for is_ipv6 in [false, true] {
        let requests: Vec<_> = stations.clone().map(|from| echo_request(from, is_ipv6)).collect();
        // There are no known neighbours: one is requested, and no other before a second has passed.
        let mut world = World::new(256);
        let answers = world.answers(&requests);
        assert_eq!(answers.len(), 1);
        let is_question = match is_ipv6 {
            true => is_of(&answers[0], [0x86, 0xdd]) && answers[0][54] == 135,
            false => is_of(&answers[0], [0x08, 0x06]),
        };
        assert!(is_question, "it asks");

        let mut world = World::new(256);
        let known = |mac: [u8; 6]| (Ipv4Address::new(10, 0, 2, mac[5]), EthernetAddress(mac));
        world.stack.set_neighbours(stations.clone().map(known));
        // At first, before the cache entries expire, and long after.
        for at in [0, 59, 61, 1_000] {
            world.now = Instant::ORIGIN + Duration::from_secs(at);
            let answers = world.answers(&requests);
            assert_eq!(answers.len(), usize::from(PEERS), "after {at} s");
            let is_reply = |answer: &[u8]| match is_ipv6 {
                true => is_of(answer, [0x86, 0xdd]) && answer[54] == 129,
                false => is_of(answer, [0x08, 0x00]) && answer[34] == 0,
            };
            let is_answer = |(answer, request): (&Vec<u8>, &Vec<u8>)| {
                answer[..6] == request[6..12] && is_reply(answer)
            };
            assert!(
                answers.iter().zip(&requests).all(is_answer),
                "all are answered where they are"
            );
        }
        assert_eq!(world.pool.free(), 256);
    }
}

#[test]
fn replies_to_a_burst_are_not_forgotten() {
    let mut world = World::new(64);
    world.connect_and_echo(50_000, 10);
    world.steps(1_000);
    // The last one fills the queue, so they are all processed at once.
    for _ in 0..base::limits::STACK_FRAMES_MAX {
        let mut frame = world.pool.allocate_frame().unwrap();
        frame.append_copy(&echo_request([2, 0, 0, 0, 0, 2], false));
        world.stack.handle_frame(frame, world.now);
    }
    assert!(!world.stack.is_at_rest(world.now));
    let replies = std::iter::from_fn(|| world.stack.poll_transmit()).count();
    assert_eq!(replies, base::limits::STACK_FRAMES_MAX);
    assert!(world.stack.is_at_rest(world.now));
}

#[test]
fn ping_is_answered_in_both_families_and_ipv6_neighbours_are_discovered() {
    let mut world = World::new(64);
    let client = [2, 0, 0, 0, 0, 9];
    let asked = world.answers(&[echo_request(client, true)]);
    assert_eq!(asked.len(), 1);
    // A neighbour solicitation (RFC 4861), sent to the multicast address of the client.
    assert!(is_of(&asked[0], [0x86, 0xdd]) && asked[0][54] == 135);
    assert_eq!(asked[0][..6], [0x33, 0x33, 0xff, 0, 0, 9]);

    // The client answers with its address.
    let advertisement = Icmpv6Repr::Ndisc(NdiscRepr::NeighborAdvert {
        flags: NdiscNeighborFlags::SOLICITED | NdiscNeighborFlags::OVERRIDE,
        target_addr: CLIENT_IPV6,
        lladdr: Some(EthernetAddress(client).into()),
    });
    assert!(world.answers(&[icmpv6_frame(client, 255, advertisement)]).is_empty());

    world.now += Duration::from_secs(2);
    let answers = world.answers(&[echo_request(client, true)]);
    assert_eq!(answers.len(), 1);
    assert_eq!((&answers[0][..6], answers[0][54]), (&client[..], 129), "an echo reply");
    assert!(answers[0].ends_with(b"here?"));
}
