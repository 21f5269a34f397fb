//! A DHCP server whose leases change, and the ways that packets take then.

use std::net::SocketAddr;

use smoltcp::wire::{ArpPacket, TcpPacket};

use super::*;

const SERVER: [u8; 4] = [10, 0, 2, 2];
const OFFER: u8 = 2;
const ACKNOWLEDGEMENT: u8 = 5;
/// Offset of the DHCP message in a frame.
const MESSAGE: usize = 42;
const ROUTER: [u8; 6] = [3, 4, 10, 0, 2, 1];

struct Network {
    stack: HostStack,
    pool: Pool,
    now: Instant,
    /// The last DHCP message of the node.
    request: Vec<u8>,
    /// The addresses that the node has asked for by ARP. All are answered.
    asked: Vec<[u8; 4]>,
    /// The other frames of the node.
    sent: Vec<Vec<u8>>,
}

impl Network {
    /// A node that has asked for the address that it was offered.
    fn new() -> Network {
        let (pool, now) = (Pool::on_heap(64, PAGE_BYTES), Instant::from_millis(1));
        let (mac, address) = (EthernetAddress(NODE_MAC), Ipv4Address::UNSPECIFIED);
        let config = Config { mac, address, prefix: 32, gateway: None, ports: vec![], mtu: 1500 };
        let mut stack = HostStack::new(config, pool.clone(), 1, now);
        stack.start_dhcp("node");
        let (request, asked, sent) = Default::default();
        let mut network = Network { stack, pool, now, request, asked, sent };
        network.run(100);
        network.reply(OFFER, &[]);
        network.run(100);
        network
    }

    fn deliver(&mut self, bytes: &[u8]) {
        let mut frame = self.pool.allocate_frame().unwrap();
        frame.append_copy(bytes);
        self.stack.handle_frame(frame, self.now);
    }

    /// Answers the last request with a lease of 20 seconds. The options have no end.
    fn reply(&mut self, kind: u8, options: &[u8]) {
        let mut message = self.request[..240].to_vec();
        message[0] = 2;
        message[16..20].copy_from_slice(&NODE.octets());
        let common = [1, 4, 255, 255, 255, 0, 51, 4, 0, 0, 0, 20];
        message.extend([&[53, 1, kind, 54, 4][..], &SERVER, &common, options].concat());
        let udp = [67, 68, 8 + message.len() as u16, 0].map(u16::to_be_bytes).concat();
        let mut header = [0; 20];
        let ip = Ipv4Repr {
            src_addr: SERVER.into(),
            dst_addr: Ipv4Address::BROADCAST,
            next_header: IpProtocol::Udp,
            payload_len: 8 + message.len(),
            hop_limit: 64,
        };
        ip.emit(&mut Ipv4Packet::new_unchecked(&mut header), &ChecksumCapabilities::default());
        self.deliver(&[&NODE_MAC[..], &[2; 6], &[8, 0], &header, &udp, &message].concat());
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 20 {
            self.now += Duration::from_millis(20);
            self.stack.poll(self.now);
            self.stack.flush(self.now);
            while let Some(frame) = self.stack.poll_transmit() {
                self.take(&frame);
            }
        }
    }

    fn take(&mut self, frame: &[u8]) {
        if frame[12..14] == [8, 6] {
            let arp = ArpPacket::new_unchecked(&frame[14..]);
            let wanted: [u8; 4] = arp.target_protocol_addr().try_into().unwrap();
            self.asked.push(wanted);
            let kinds = [8, 6, 0, 1, 8, 0, 6, 4, 0, 2];
            let parts = [&NODE_MAC[..], &[2; 6], &kinds, &[2; 6], &wanted, &frame[22..32]];
            self.deliver(&parts.concat());
        } else if frame[23] == 17 {
            self.request = frame[MESSAGE..].to_vec();
        } else {
            self.sent.push(frame.to_vec());
        }
    }

    fn grant(&mut self, options: &[u8]) {
        self.reply(ACKNOWLEDGEMENT, options);
        self.run(100);
    }

    fn renew(&mut self, options: &[u8]) {
        let before = self.request.clone();
        self.run(12_000);
        assert_ne!(self.request, before, "it asks again");
        self.grant(options);
    }

    /// The neighbour by which a connection to this address leaves, if that was not used since the last
    /// change.
    fn hop(&mut self, to: [u8; 4]) -> Option<[u8; 4]> {
        self.asked.clear();
        self.sent.clear();
        let id = self.stack.connect(SocketAddr::from((to, 80))).unwrap();
        self.run(1_200);
        assert_eq!(self.sent.is_empty(), self.asked.is_empty());
        let lease = self.stack.lease().unwrap();
        let of_links = lease.attachment.next_hop(&lease.routes, to.into());
        assert_eq!(of_links.map(|it| it.octets()), self.asked.first().copied(), "links agree");
        self.stack.abort(id);
        self.run(40);
        self.asked.first().copied()
    }

    /// The largest segment that a new connection announces.
    fn segment_bytes(&mut self) -> u16 {
        self.sent.clear();
        let id = self.stack.connect(SocketAddr::from((SERVER, 80))).unwrap();
        self.run(200);
        self.stack.abort(id);
        self.run(40);
        let mut segments = self.sent.iter().map(|it| TcpPacket::new_unchecked(&it[34..]));
        let opening = segments.find(TcpPacket::syn).unwrap().into_inner();
        assert_eq!(opening[20..22], [2, 4]);
        u16::from_be_bytes([opening[22], opening[23]])
    }
}

#[test]
fn routes_are_requested_before_the_router() {
    let request = Network::new().request;
    assert!(request.windows(7).any(|it| it == [55, 5, 1, 121, 3, 6, 26]), "{request:?}");
}

#[test]
fn the_narrowest_route_counts() {
    let mut network = Network::new();
    let routes: [&[u8]; 4] = [
        &[24, 172, 16, 5, 10, 0, 2, 4],
        &[0, 10, 0, 2, 3],
        &[12, 172, 16, 192, 0, 2, 1],
        &[16, 172, 17, 0, 0, 0, 0],
    ];
    let routes = routes.concat();
    network.grant(&[&ROUTER[..], &[121, routes.len() as u8], &routes].concat());
    assert_eq!(network.hop([172, 16, 5, 9]), Some([10, 0, 2, 4]));
    assert_eq!(network.hop([172, 16, 6, 9]), Some([192, 0, 2, 1]));
    assert_eq!(network.hop([172, 17, 0, 9]), Some([172, 17, 0, 9]));
    assert_eq!(network.hop([198, 51, 100, 9]), Some([10, 0, 2, 3]));
    assert_eq!(network.hop([10, 0, 2, 9]), Some([10, 0, 2, 9]));
}

#[test]
fn a_renewal_replaces_the_routes_and_the_mtu() {
    let (mut network, far) = (Network::new(), [198, 51, 100, 9]);
    network.grant(&[&ROUTER[..], &[26, 2, 5, 120, 121, 6, 8, 11, 10, 0, 2, 3]].concat());
    assert_eq!(network.hop([11, 0, 0, 1]), Some([10, 0, 2, 3]));
    assert_eq!((network.hop(far), network.segment_bytes()), (None, 1_360));
    // Nothing of the longer message remains.
    network.renew(&ROUTER);
    assert_eq!((network.hop(far), network.segment_bytes()), (Some([10, 0, 2, 1]), 1_460));
    network.renew(&[26, 2, 35, 40, 121, 5, 0, 10, 0, 2, 7]);
    assert_eq!((network.hop(far), network.segment_bytes()), (Some([10, 0, 2, 7]), 1_460));
    network.run(21_000);
    assert_eq!(network.stack.lease(), None);
}

#[test]
fn only_the_options_of_the_acknowledgement_count() {
    let mut network = Network::new();
    network.reply(ACKNOWLEDGEMENT, &ROUTER);
    // A slower server.
    network.reply(OFFER, &[26, 2, 3, 0, 121, 5, 0, 10, 0, 2, 7]);
    network.run(100);
    assert_eq!((network.hop([11, 0, 0, 1]), network.segment_bytes()), (Some([10, 0, 2, 1]), 1_460));
}
