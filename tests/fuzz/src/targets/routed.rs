//! A DHCP server and a router that say anything: the node only takes what it can use.

use base::{ClusterId, Instant, NodeId, limits};
use net::host::{Config, HostStack, Lease, ROUTES_MAX};
use net::routes::Routes;
use pool::{PAGE_BYTES, Pool};

use crate::ip;

const BUFFERS: usize = 16;
const MAC: [u8; 6] = [2, 0x77, 1, 0, 0, 1];
const SERVER: [u8; 4] = [10, 0, 2, 2];
const ADDRESS: [u8; 4] = [10, 0, 2, 15];
const ICMP: u8 = 1;
const UDP: u8 = 17;
const OFFER: u8 = 2;
const ACKNOWLEDGEMENT: u8 = 5;

fn frame(protocol: u8, to: [u8; 4], content: &[u8]) -> Vec<u8> {
    [&MAC[..], &[2; 6], &[8, 0], &ip::ipv4(protocol, SERVER, to, content)].concat()
}

/// The reply to a request, with further options.
fn reply(request: &[u8], kind: u8, options: &[u8]) -> Vec<u8> {
    let mut message = request[ip::HEADERS_BYTES..][..240].to_vec();
    message[0] = 2;
    message[16..20].copy_from_slice(&ADDRESS);
    message
        .extend([&[53, 1, kind, 54, 4][..], &SERVER, &[1, 4, 255, 255, 255, 0], options].concat());
    let header = [67, 68, 8 + message.len() as u16, 0].map(u16::to_be_bytes).concat();
    frame(UDP, [255; 4], &[header, message].concat())
}

/// Routes of the right lengths with any content, in an option of several parts.
fn routes_of(bytes: &[u8]) -> Vec<u8> {
    let route = |it: &[u8; 6]| {
        let prefix = it[0] % 33;
        [
            &[prefix],
            &it[1..=prefix.div_ceil(8).into()],
            &[10, 0, 2, it[5]].map(|byte| byte * (it[5] & 1))[..],
        ]
        .concat()
    };
    let routes = Vec::from_iter(bytes.as_chunks().0.iter().take(100).flat_map(route));
    routes.chunks(255).flat_map(|part| [&[121, part.len() as u8], part].concat()).collect()
}

fn check(lease: &Lease) {
    assert!(lease.mtu.is_none_or(|mtu| mtu >= limits::IPV4_MTU_MIN));
    assert!(lease.attachment.gateway.is_none_or(base::host::is_unicast));
    assert!(lease.routes.len() <= ROUTES_MAX);
    for route in &lease.routes {
        assert!(route.router.is_none_or(base::host::is_unicast));
        assert!(route.network.to_bits().trailing_zeros() >= 32 - u32::from(route.prefix));
        assert!(lease.attachment.next_hop(&lease.routes, route.network).is_some());
    }
}

pub(super) fn run(bytes: &[u8]) {
    let (bytes, now) = (&bytes[..bytes.len().min(1_000)], Instant::from_millis(1));
    let pool = Pool::on_heap(BUFFERS, PAGE_BYTES);
    let (mac, address) = (net::addresses::Mac(MAC), [0; 4].into());
    let config = Config { mac, address, prefix: 0, gateway: None, ports: vec![80], mtu: 1_500 };
    let mut stack = HostStack::new(config, pool.clone(), 1, now);
    let mut routes =
        Routes::new((ClusterId(1), NodeId::new(1).expect("a number")), MAC, pool.clone());
    stack.start_dhcp("node");
    let mut millis = 0;
    let mut exchange = |bytes: &[u8]| {
        millis += 20;
        let (now, mut frame) =
            (Instant::from_millis(millis), pool.allocate_frame().expect("a buffer"));
        frame.append_copy(bytes);
        routes.inspect(&frame, now);
        stack.handle_frame(frame, now);
        stack.poll(now);
        stack.flush(now);
        let sent = std::iter::from_fn(|| stack.poll_transmit()).last().map(|frame| frame.to_vec());
        (sent, stack.lease().cloned())
    };
    let discovery = exchange(&[0; 14]).0.expect("it looks for a server");
    let request = exchange(&reply(&discovery, OFFER, &[255])).0.expect("it accepts the offer");
    // Chance would rarely write the options that the node reads.
    let option = |byte: &u8| {
        [3, 6, 26, 51, 121, 52].get(usize::from(byte / 8)).copied().filter(|_| byte % 8 == 7)
    };
    let options = Vec::from_iter(bytes.iter().map(|byte| option(byte).unwrap_or(byte % 40)));
    let lease = exchange(&reply(&request, ACKNOWLEDGEMENT, &options)).1;
    lease.iter().for_each(check);
    for options in [routes_of(bytes), bytes.to_vec()] {
        exchange(&reply(&request, ACKNOWLEDGEMENT, &options)).1.iter().for_each(check);
    }
    let mut too_big = [&[3, 4, 0, 0], bytes].concat();
    let checksum = ip::checksum(&too_big);
    too_big[2..4].copy_from_slice(&checksum);
    for bytes in
        [frame(ICMP, ADDRESS, &too_big), [&ip::arp()[..20], bytes].concat(), bytes.to_vec()]
    {
        exchange(&bytes);
    }
    drop(stack);
    assert_eq!(pool.free(), BUFFERS, "no buffer is lost");
}
