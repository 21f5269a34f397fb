//! DNS messages, as queries for the zone over UDP and TCP, and as responses for the resolver.

use std::net::{Ipv4Addr, SocketAddrV4};

use base::Instant;
use dns::{Resolver, Session, Target};

const NOW: Instant = Instant::ORIGIN;
const NAME: &str = "web.mesh";

fn lookup(service: &str) -> Option<Vec<Target>> {
    let target = |host| Target {
        address: SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, host), 80),
        priority: 0,
        weight: 1,
    };
    Some((0..service.bytes().next()?.checked_sub(b'a')?).map(target).collect())
}

pub(super) fn run(bytes: &[u8]) {
    if let Some(response) = dns::respond(bytes, &mut lookup) {
        assert!(response.len() <= 1_232 && response[..2] == bytes[..2]);
        assert_eq!(dns::respond(&response, &mut lookup), None);
        resolve(&response);
    }
    resolve(bytes);
    let framed = [&(bytes.len() as u16).to_be_bytes(), bytes, bytes].concat();
    assert_eq!(over_tcp(&framed, 3), over_tcp(&framed, usize::MAX));
}

fn over_tcp(mut bytes: &[u8], piece_bytes: usize) -> Vec<u8> {
    let (mut session, mut output) = (Session::new(NOW), Vec::new());
    while let count @ 1.. =
        session.receive(&bytes[..piece_bytes.min(bytes.len())], &mut lookup, NOW)
    {
        bytes = &bytes[count..];
        output.extend_from_slice(session.output());
        session.sent(session.output().len());
    }
    assert!(bytes.is_empty() || session.deadline() == NOW);
    output
}

/// Gives a resolver this response, with the ID of its query.
fn resolve(response: &[u8]) {
    let mut resolver =
        Resolver::new(&[SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, 1), dns::PORT)], 0);
    resolver.set_names(&mut [NAME].into_iter(), NOW);
    for _ in 0..2 {
        let now = resolver.poll_timeout().expect("it never gives up");
        let query = resolver.poll_query(now).expect("it is due");
        let response = [&query.content[..2], response.get(2..).unwrap_or_default()].concat();
        resolver.handle_datagram(query.port, query.to, &response, now);
        let addresses = resolver.addresses(NAME);
        assert!(addresses.len() <= dns::ADDRESSES_MAX && addresses.is_sorted_by(|a, b| a < b));
        assert!(!addresses.is_empty() || resolver.problem(NAME).is_some());
        assert!(resolver.poll_timeout() > Some(now));
    }
}
