//! Seeded runs with tiny buffers, both versions, stalls, resets and cancellations.

use std::collections::BTreeMap;

use base::{Duration, Prng};

use super::peers::{Http1Peer, Http2Peer, Message};
use super::{Bench, MESH_PORT, instance};
use crate::testing::{Listener, PeerState};
use crate::{StreamId, Wire};
use http2::{Connection, ErrorCode};

/// The body of the request with this number, and of its response.
fn body(number: u64) -> Vec<u8> {
    let mut prng = Prng::new(number);
    let limit = [1, 100, 100, 2_000, 2_000, 40_000][prng.below(6) as usize];
    (0..prng.below(limit)).map(|index| (index + index / 251 + number) as u8).collect()
}

/// Gives a message its number, its body, and either a length or trailers.
fn fill(mut message: Message, number: u64, prng: &mut Prng) -> Message {
    message.head.fields.add("number", number.to_string().as_bytes());
    message.body = body(number);
    if prng.chance(1, 2) {
        message.length = Some(message.body.len() as u64);
    } else {
        message.head.fields.add("trailer", b"sum");
        message.trailers.add("sum", b"1");
    }
    message
}

/// Checks that a message is intact, and returns its number.
fn check(message: &Message) -> u64 {
    let number = http1::text::parse_decimal(message.head.fields.get("number").unwrap()).unwrap();
    assert!(message.body == body(number), "the body of {number} is damaged");
    assert_eq!(message.head.fields.get("trailer").is_some(), message.trailers.get("sum").is_some());
    number
}

enum Peer {
    /// With the number of the request in progress.
    Http1Client(Http1Peer, Option<u64>),
    Http2Client(Http2Peer, BTreeMap<http2::StreamId, u64>),
    Http1Server(Http1Peer),
    Http2Server(Http2Peer),
}

impl Peer {
    fn id(&self) -> StreamId {
        match self {
            Peer::Http1Client(peer, _) | Peer::Http1Server(peer) => peer.id,
            Peer::Http2Client(peer, _) | Peer::Http2Server(peer) => peer.id,
        }
    }
}

struct World {
    bench: Bench,
    prng: Prng,
    peers: Vec<Peer>,
    has_faults: bool,
    requests_left: u64,
    answered: u64,
}

impl World {
    const REQUESTS: u64 = 20;

    fn new(seed: u64, has_faults: bool) -> World {
        let mut prng = Prng::new(seed);
        let memory_bytes = if has_faults && prng.chance(1, 3) { 40_000 } else { 4 << 20 };
        let mut bench = Bench::with([64, 256, 4_096, 65_536][prng.below(4) as usize], memory_bytes);
        bench.script.wires =
            [(); 3].map(|()| if prng.chance(1, 2) { Wire::Http1 } else { Wire::Http2 });
        bench.script.mirrors = prng.below(4) as usize / 3;
        let plan = &mut bench.script.plan;
        plan.tenant = crate::Tenant(seed as u16 % 2);
        plan.is_repeatable = prng.chance(2, 3);
        plan.hedge_after = prng.chance(1, 3).then_some(Duration::from_millis(10));
        plan.attempt_timeout = (has_faults && prng.chance(1, 2)).then_some(Duration::from_secs(1));
        World {
            bench,
            prng,
            peers: Vec::new(),
            has_faults,
            requests_left: World::REQUESTS,
            answered: 0,
        }
    }

    fn next_request(&mut self) -> Option<(u64, Message)> {
        self.requests_left = self.requests_left.checked_sub(1)?;
        let number = self.prng.below(1 << 32);
        let method = if self.prng.chance(1, 2) { "PUT" } else { "POST" };
        Some((number, fill(Message::request(method, b""), number, &mut self.prng)))
    }

    fn response_to(&mut self, request: &Message) -> Message {
        let status = if self.has_faults && self.prng.chance(1, 5) { 503 } else { 200 };
        fill(Message::response(status, b""), check(request), &mut self.prng)
    }

    fn check_response(&mut self, response: &Message, number: Option<u64>) {
        if !self.has_faults || response.head.fields.get("coterie-failure").is_none() {
            assert_eq!(response.head.fields.get("coterie-failure"), None);
            assert_eq!(Some(check(response)), number);
            self.answered += 1;
        }
    }

    /// Gives a peer its turn, and returns whether bytes have moved.
    fn play(&mut self, peer: &mut Peer) -> bool {
        let limit =
            if self.prng.chance(1, 3) { self.prng.between(1, 100) as usize } else { usize::MAX };
        match peer {
            Peer::Http1Client(client, pending) => {
                if let Some(response) = client.inbox.pop_front() {
                    self.check_response(&response, pending.take());
                }
                if pending.is_none()
                    && let Some((number, request)) = self.next_request()
                {
                    *pending = Some(number);
                    client.send(&request);
                }
                client.step(&mut self.bench.network, limit)
            }
            Peer::Http2Client(client, pending) => {
                while let Some((stream, response)) = client.inbox.pop_front() {
                    self.check_response(&response, pending.remove(&stream));
                }
                if self.has_faults && self.prng.chance(1, 100) {
                    pending
                        .keys()
                        .take(1)
                        .for_each(|stream| client.codec.reset(*stream, ErrorCode::CANCEL));
                }
                if client.codec.can_open()
                    && client.codec.open_streams() < 4
                    && let Some((number, request)) = self.next_request()
                {
                    pending.insert(client.request(request), number);
                }
                client.step(&mut self.bench.network, limit, self.bench.now)
            }
            Peer::Http1Server(server) => {
                if let Some(request) = server.inbox.pop_front() {
                    server.send(&self.response_to(&request));
                }
                server.step(&mut self.bench.network, limit)
            }
            Peer::Http2Server(server) => {
                while let Some((stream, request)) = server.inbox.pop_front() {
                    server.respond(stream, self.response_to(&request));
                }
                if self.has_faults && self.prng.chance(1, 200) {
                    server.codec.go_away();
                }
                server.step(&mut self.bench.network, limit, self.bench.now)
            }
        }
    }

    fn add_peers(&mut self) {
        while let Some((id, address)) = self.bench.network.accept() {
            let number = (0..3).position(|number| instance(number) == address).unwrap();
            self.peers.push(match self.bench.script.wires[number] {
                Wire::Http1 => Peer::Http1Server(Http1Peer::new(id)),
                Wire::Http2 => Peer::Http2Server(Http2Peer::new(id, Connection::server())),
            });
        }
        if self.requests_left > 0 && self.prng.chance(1, 20) {
            let id = self.bench.network.dial(MESH_PORT, instance(9));
            self.peers.push(if self.prng.chance(1, 2) {
                Peer::Http1Client(Http1Peer::new(id), None)
            } else {
                Peer::Http2Client(Http2Peer::new(id, Connection::client()), BTreeMap::new())
            });
        }
    }

    fn inject_fault(&mut self) {
        let victim =
            self.peers.get(self.prng.below(self.peers.len() as u64 + 1) as usize).map(Peer::id);
        let listener =
            [Listener::Accepts, Listener::Refuses, Listener::Silent][self.prng.below(3) as usize];
        match (self.prng.below(60), victim) {
            (0, Some(id)) => self.bench.network.reset(id),
            (1, Some(id)) => self.bench.network.finish(id),
            (2, _) => self.bench.network.listen(instance(self.prng.below(2) as u8), listener),
            (3, _) => self.bench.pass(self.prng.below(3_000)),
            (4, _) => self.bench.proxy.close_idle(super::target(0)),
            (5, _) => self.bench.network.streams_max = self.prng.between(2, 40) as usize,
            _ => {}
        }
    }

    /// Runs until all requests were sent and nothing moves, and returns how many an instance has answered.
    fn run(mut self) -> u64 {
        let mut silent_rounds = 0;
        while silent_rounds < 40 || self.requests_left > 0 {
            silent_rounds += 1;
            self.add_peers();
            for mut peer in core::mem::take(&mut self.peers) {
                if self.prng.chance(2, 3) && self.play(&mut peer) {
                    silent_rounds = 0;
                }
                if self.bench.network.state(peer.id()) == PeerState::Open {
                    self.peers.push(peer);
                } else {
                    self.bench.network.finish(peer.id());
                }
            }
            if self.has_faults {
                self.inject_fault();
            }
            let bench = &mut self.bench;
            bench.now += Duration::from_millis(1);
            bench.network.step(&mut bench.proxy, &mut bench.script, bench.now);
            bench.proxy.check_invariants();
        }
        self.answered
    }
}

#[test]
fn without_faults_every_request_gets_its_own_intact_response() {
    for seed in 0..30 {
        assert_eq!(World::new(seed, false).run(), World::REQUESTS, "seed {seed}");
    }
}

#[test]
fn with_faults_nothing_is_damaged_and_nothing_leaks() {
    let answered: u64 = (0..100).map(|seed| World::new(seed, true).run()).sum();
    assert!(answered > 100 * World::REQUESTS / 4, "only {answered} were answered");
}
