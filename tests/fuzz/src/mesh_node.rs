//! The mesh and the proxy of one node, on a network in memory.

use base::{Instant, NodeId};
use mesh::balancer::Locality;
use mesh::config::Manifest;
use mesh::registry::{Command, Prune};
use mesh::{Output, ServiceMesh};
use proxy::testing::MemoryNetwork;
use proxy::{Config, Proxy};

const PROXY_MEMORY_BYTES: usize = 256 * 1_024;
const BUFFER_BYTES: usize = 256;

/// More turns than any input gives a node work for.
const TURNS_MAX: usize = 10_000;

pub(crate) struct MeshNode {
    pub(crate) mesh: ServiceMesh,
    pub(crate) proxy: Proxy<ServiceMesh>,
    pub(crate) network: MemoryNetwork,
}

/// The command that applies a manifest which is known to be valid.
pub(crate) fn manifest_command(json: &str) -> Vec<u8> {
    let manifest = Manifest::parse(json.as_bytes()).expect("the manifest is valid");
    Command::ApplyManifest { manifest, prune: Prune::No, expected_version: None }.encode()
}

pub(crate) fn node_id(index: usize) -> NodeId {
    NodeId::new(index as u16 + 1).expect("there are few nodes")
}

impl MeshNode {
    pub(crate) fn new(index: usize) -> MeshNode {
        let locality = Locality { node: node_id(index), region: None, zone: None };
        MeshNode {
            mesh: ServiceMesh::new(locality, index as u64, index as u128, Instant::ORIGIN),
            proxy: Proxy::new(Config { memory_bytes: PROXY_MEMORY_BYTES, via: "coterie-1".into() }),
            network: MemoryNetwork::new(BUFFER_BYTES),
        }
    }

    /// Does all that is due, and returns the outputs that are not for the proxy.
    pub(crate) fn settle(&mut self, now: Instant) -> Vec<Output> {
        let MeshNode { mesh, proxy, network } = self;
        if mesh.poll_timeout().is_some_and(|due| due <= now) {
            mesh.handle_timeout(now);
        }
        let mut outputs = Vec::new();
        for _ in 0..TURNS_MAX {
            match mesh.poll_output(now) {
                Some(Output::Probe { mut request, head, plan }) => {
                    let body = request.take_body();
                    proxy.start_local_with_body(*request, head, body, plan)
                }
                Some(Output::Disconnect(address)) => proxy.close_idle(address.socket()),
                Some(output) => outputs.push(output),
                None if network.step(proxy, mesh, now) => {}
                None => {
                    mesh.check_invariants();
                    proxy.check_invariants();
                    return outputs;
                }
            }
        }
        panic!("the node never rests");
    }
}
