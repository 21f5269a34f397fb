//! A proxy whose clients and instances send anything, in HTTP/1.1, HTTP/2, TLS or plain TCP: it becomes idle
//! after each step, and nothing is left when its peers are gone.
//!
//! A step is an action, a peer, a number, and for [`SEND`] so many bytes. The first peers are clients, and
//! the others are the connections to instances, in the order in which the proxy has opened them. The
//! first two of those ask another region for its summary, and serve the TCP client.
//!
//! An input that starts with [`HEALTH`] is instead what an instance answers to a gRPC health check.

use std::net::SocketAddr;
use std::sync::OnceLock;

use base::{Duration, Instant};
use mesh::MESH_PORT;
use proxy::StreamId;
use proxy::testing::Listener;

use crate::input::Input;
use crate::mesh_node::{MeshNode, manifest_command};

const MANIFEST: &str = r#"{
    "services": {
        "web": {"check": {"enabled": false}},
        "grpc": {"protocol": "http2", "check": {"enabled": false}},
        "raw": {"protocol": "tcp", "port": 9000, "check": {"enabled": false}}
    },
    "instances": {
        "web": {"a": {"address": "10.0.0.1:1"}, "b": {"address": "10.0.0.1:2"}},
        "grpc": {"a": {"address": "10.0.0.1:3"}},
        "raw": {"a": {"address": "10.0.0.1:4"}}
    },
    "regions": {"far": {"addresses": ["10.0.0.1:5"]}},
    "routes": {"web": {"rules": [
        {"retries": {"statuses": [503]}},
        {"matches": [{"path": {"prefix": "/hedge"}}], "hedge_after_ms": 100, "try_timeout_ms": 1000},
        {"matches": [{"path": {"prefix": "/mirror"}}], "mirrors": [{"service": "grpc"}]},
        {"matches": [{"path": {"prefix": "/old"}}], "redirect": {"prefix": "/new"}},
        {"matches": [{"path": {"prefix": "/v1"}, "query": {"a": "b"}}], "rewrite": {"prefix": "/v2"}}
    ]}, "*.test": {"rules": [{"backends": [{"service": "web"}]}]}}
}"#;

const HEALTH: &[u8] = b"health";
const CHECKED: &str = r#"{
    "services": {"grpc": {"protocol": "grpc", "check": {"grpc": true}}},
    "instances": {"grpc": {"a": {"address": "10.0.0.1:1"}}}
}"#;

const INSTANCES: u16 = 5;
const CLIENT_PORTS: [u16; 3] = [MESH_PORT, MESH_PORT, 9_000];
const STEPS_MAX: usize = 200;

const SEND: u8 = 0;
const WAIT: u8 = 1;
const FINISH: u8 = 2;
const RESET: u8 = 3;
const STOP_OR_RESUME_READING: u8 = 4;
const CHANGE_LISTENER: u8 = 5;
const ACTIONS: u8 = 6;

struct Peer {
    id: StreamId,
    is_reading: bool,
    unsent: Vec<u8>,
}

impl Peer {
    fn new(id: StreamId) -> Peer {
        Peer { id, is_reading: true, unsent: Vec::new() }
    }
}

fn instance(number: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 1 + number % INSTANCES))
}

pub(super) fn run(bytes: &[u8]) {
    static COMMAND: OnceLock<Vec<u8>> = OnceLock::new();
    if let Some(answer) = bytes.strip_prefix(HEALTH) {
        return answer_check(answer);
    }
    let (mut input, mut node, mut now) = (Input::new(bytes), MeshNode::new(0), Instant::ORIGIN);
    node.mesh.apply(COMMAND.get_or_init(|| manifest_command(MANIFEST))).expect("it is consistent");
    (0..INSTANCES).for_each(|number| node.network.listen(instance(number), Listener::Accepts));
    node.settle(now);
    let client = SocketAddr::from(([10, 0, 0, 2], 50_000));
    let mut peers = Vec::from(CLIENT_PORTS.map(|port| Peer::new(node.network.dial(port, client))));
    for _ in 0..STEPS_MAX {
        exchange(&mut node, &mut peers, now);
        if input.is_empty() {
            break;
        }
        let (action, index, number) = (input.below(ACTIONS), usize::from(input.u8()), input.u8());
        let count = peers.len();
        let peer = &mut peers[index % count];
        match action {
            SEND => peer.unsent.extend(input.take(number.into())),
            WAIT => now += Duration::from_millis(u64::from(number).pow(2) * 5),
            FINISH => node.network.finish(peer.id),
            RESET => node.network.reset(peer.id),
            STOP_OR_RESUME_READING => peer.is_reading = !peer.is_reading,
            CHANGE_LISTENER.. => {
                let listeners = [Listener::Accepts, Listener::Refuses, Listener::Silent];
                node.network.listen(instance(index as u16), listeners[usize::from(number) % 3]);
            }
        }
    }
    assert_nothing_is_left(node, &peers, now);
}

fn answer_check(answer: &[u8]) {
    let (mut node, mut peers, mut now) = (MeshNode::new(0), Vec::new(), Instant::ORIGIN);
    node.mesh.apply(&manifest_command(CHECKED)).expect("it is consistent");
    node.network.listen(instance(0), Listener::Accepts);
    while peers.is_empty() {
        now += Duration::from_millis(125);
        assert!(now < Instant::from_millis(10_000), "the instance is never checked");
        exchange(&mut node, &mut peers, now);
    }
    peers[0].unsent.extend(answer);
    exchange(&mut node, &mut peers, now);
    assert_nothing_is_left(node, &peers, now);
}

/// Lets the proxy and its peers take turns until no more bytes move.
fn exchange(node: &mut MeshNode, peers: &mut Vec<Peer>, now: Instant) {
    let mut has_moved = true;
    while std::mem::take(&mut has_moved) {
        node.settle(now);
        peers.extend(std::iter::from_fn(|| node.network.accept()).map(|(id, _)| Peer::new(id)));
        for peer in peers.iter_mut() {
            let written = node.network.write(peer.id, &peer.unsent);
            peer.unsent.drain(..written);
            let limit = if peer.is_reading { usize::MAX } else { 0 };
            let read = node.network.read(peer.id, limit);
            has_moved |= written > 0 || !read.is_empty();
        }
    }
}

fn assert_nothing_is_left(mut node: MeshNode, peers: &[Peer], now: Instant) {
    (0..INSTANCES).for_each(|number| node.network.listen(instance(number), Listener::Refuses));
    peers.iter().for_each(|peer| node.network.reset(peer.id));
    node.settle(now);
    // Mirrors have no client, and may wait for a connection.
    node.settle(now + Duration::from_secs(60));
    let status = node.proxy.status();
    let connections = status.client_connections + status.instance_connections;
    assert_eq!((connections, status.requests, status.used_bytes), (0, 0, 0), "{status:?}");
    assert_eq!((node.network.open_streams(), node.mesh.in_progress()), (0, (0, 0)));
}
