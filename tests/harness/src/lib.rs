//! What the VM tests and the benchmarks share: a driver for clusters, clients, backends and waiting.
//!
//! All ports are on the loopback interface. Unless a function says otherwise, it fails if a command or
//! request fails or times out, with an error that is meant for a person.
#![forbid(unsafe_code)]

pub mod backend;
pub mod cluster;
pub mod encrypted;
pub mod etcd;
pub mod http;
pub mod leftovers;
pub mod machine;
pub mod outside;
pub mod pcap;
pub mod pebble;
pub mod program;
pub mod qmp;
pub mod resp;
pub mod screen;
pub mod session;
pub mod shards;
pub mod tcp;
pub mod threads;
pub mod traffic;
pub mod wait;
pub mod workloads;

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

pub use cluster::{Cluster, small_machine};
pub use program::Program;

/// The timeout of a request: longer than a node needs to report that it cannot serve it.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for elections, on a busy host that also translates the machines' code.
pub const ELECTION_WITHIN: Duration = Duration::from_secs(15);

/// The nodes of a cluster of the default size.
pub const NODES: [u16; 3] = [1, 2, 3];

/// The first two of [`NODES`] that are not this node, which may also be one of a larger cluster.
pub fn other_nodes(node: u16) -> [u16; 2] {
    match node {
        1 => [2, 3],
        2 => [1, 3],
        _ => [1, 2],
    }
}

/// A field of a JSON object, which must be a number.
pub fn number(object: &Value, name: &str) -> Result<f64> {
    object[name].as_f64().with_context(|| format!("no number '{name}' in {object}"))
}
