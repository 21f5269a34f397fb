//! Three meshes with checks, leases, removals, a canary and a shared rate limit, whose messages are changed,
//! repeated or made up: they stay sound, and what they send is still understood.
//!
//! A step is an action, a node, and the action's arguments.

use std::net::SocketAddr;
use std::sync::OnceLock;

use base::{Duration, Instant};
use mesh::registry::Drain;
use mesh::{MESH_PORT, Output};

use crate::input::Input;
use crate::mesh_node::{MeshNode, manifest_command, node_id};

const MANIFEST: &str = r#"{
    "instances": {"web": {
        "a": {"address": "10.0.0.1:1", "ttl_seconds": 5},
        "b": {"address": "10.0.0.1:2", "metadata": {"version": "2"}}
    }},
    "routes": {"web": {"rules": [{"rate_limit": {"per_second": 3, "scope": "cluster"}}]}},
    "canaries": {"web": {
        "to": {"metadata": {"version": "2"}}, "steps": [{"percent": 50, "seconds": 1}], "requests_min": 1
    }}
}"#;

const NODES: usize = 3;
const STEPS_MAX: usize = 100;
const MEMORY_MAX_BYTES: usize = 256 * 1_024;

const WAIT: u8 = 0;
const REQUEST: u8 = 1;
const RENEW: u8 = 2;
const DRAIN: u8 = 3;
const LEAD: u8 = 4;
const MAKE_UP: u8 = 5;
/// Overwrites a part of an earlier message, and sends it again.
const FORGE: u8 = 6;
const ACTIONS: u8 = 10;

struct Cluster {
    nodes: [MeshNode; NODES],
    /// All messages so far, with their senders.
    sent: Vec<(usize, Vec<u8>)>,
    now: Instant,
}

pub(super) fn run(bytes: &[u8]) {
    static COMMAND: OnceLock<Vec<u8>> = OnceLock::new();
    let mut input = Input::new(bytes);
    let mut cluster = Cluster {
        nodes: std::array::from_fn(MeshNode::new),
        sent: Vec::new(),
        now: Instant::ORIGIN,
    };
    for (index, MeshNode { mesh, .. }) in cluster.nodes.iter_mut().enumerate() {
        let peers = (0..NODES).filter(|peer| *peer != index).map(node_id);
        mesh.set_peers(&peers.collect(), cluster.now);
        mesh.apply(COMMAND.get_or_init(|| manifest_command(MANIFEST))).expect("it is consistent");
        mesh.handle_leader(Some(node_id(0)), cluster.now);
    }
    for token in 0..STEPS_MAX as u64 {
        cluster.settle();
        if input.is_empty() {
            break;
        }
        cluster.act(&mut input, token);
    }
}

impl Cluster {
    fn act(&mut self, input: &mut Input<'_>, token: u64) {
        let (action, index, now) =
            (input.below(ACTIONS), usize::from(input.u8()) % NODES, self.now);
        let MeshNode { mesh, network, .. } = &mut self.nodes[index];
        match action {
            WAIT => self.now += Duration::from_millis(u64::from(input.u8()) * 5),
            REQUEST => {
                let id = network.dial(MESH_PORT, SocketAddr::from(([10, 0, 0, 2], 50_000)));
                network.write(id, b"GET / HTTP/1.1\r\nhost: web\r\n\r\n");
            }
            RENEW => {
                let registry = mesh.registry();
                let registered = registry.service("web").and_then(|service| service.instance("a"));
                if let Some(lease) =
                    registered.and_then(|it| registry.renewable("web", "a", &it.instance))
                {
                    mesh.renew(lease, token, now);
                }
            }
            DRAIN => {
                let service = Some("web".parse().expect("the name is valid"));
                let drain = Drain { version: input.below(3).into(), service, id: None };
                mesh.drain(drain, Duration::from_secs(1), token, now).expect("there are few steps");
            }
            LEAD => mesh.handle_leader(Some(node_id(usize::from(input.u8()) % NODES)), now),
            MAKE_UP => {
                let (from, length) = (node_id(input.below(5).into()), input.u8());
                let _ = mesh.handle_message(from, input.take(length.into()), now);
            }
            FORGE.. => {
                let Some((from, message)) = self.sent.iter().nth_back(input.below(32).into())
                else {
                    return;
                };
                let mut message = message.clone();
                let (offset, length) = (usize::from(input.u8()) % message.len(), input.below(9));
                message[offset..]
                    .iter_mut()
                    .zip(input.take(length.into()))
                    .for_each(|(old, new)| *old = *new);
                let _ = mesh.handle_message(node_id(*from), &message, now);
            }
        }
    }

    /// Gives each node one turn.
    fn settle(&mut self) {
        for from in 0..NODES {
            for output in self.nodes[from].settle(self.now) {
                match output {
                    Output::Send { to, message } => {
                        if let Some(to) = (0..NODES).find(|index| node_id(*index) == to) {
                            let result = self.nodes[to].mesh.handle_message(
                                node_id(from),
                                &message,
                                self.now,
                            );
                            result.expect("what a mesh sends is well-formed");
                        }
                        self.sent.push((from, message));
                    }
                    Output::Propose(command) => {
                        let results = self.nodes.each_mut().map(|node| node.mesh.apply(&command));
                        assert!(results.iter().all(|result| *result == results[0]));
                    }
                    _ => {}
                }
            }
            assert!(self.nodes[from].mesh.memory_bytes() <= MEMORY_MAX_BYTES);
        }
    }
}
