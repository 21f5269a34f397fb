//! What a test gets from the runner: names and ports for its clusters, and a folder.

use std::net::TcpListener;
use std::path::PathBuf;

use anyhow::{Context, Result};
use harness::Cluster;
use harness::leftovers::CLUSTERS;

use crate::runner::LANES;

/// The ports for tests, in blocks. They are below the ephemeral ports, and do not overlap with the defaults
/// of `scripts/cluster`.
const PORT_FIRST: u16 = 17_000;
const PORT_BLOCKS: u16 = 30;
/// A block counts as free if the ports of so many nodes are.
const PROBED_NODES: u16 = 6;

/// The exit status of a test or a script for which the host lacks something. Its last line says what.
pub const SKIPPED: i32 = 77;

/// The error that skips a test, with what the host lacks.
#[derive(Debug, thiserror::Error)]
#[error("needs {0}")]
pub struct Skip(pub &'static str);

/// Creates the clusters of a test.
#[derive(Debug)]
pub struct World {
    /// For the files of the test. It is kept if the test fails.
    pub folder: PathBuf,
    prefix: String,
    lane: u16,
    clusters: u32,
    is_full_size: bool,
}

impl World {
    /// The names of its clusters begin with `prefix`.
    pub(crate) fn new(folder: PathBuf, prefix: String, lane: u16, is_full_size: bool) -> World {
        World { folder, prefix, lane, clusters: 0, is_full_size }
    }

    /// The size of a soak test: `full` with `--release`, and otherwise `short`.
    pub fn soak(&self, short: u64, full: u64) -> u64 {
        if self.is_full_size { full } else { short }
    }

    /// A cluster with free ports, which has not been started.
    ///
    /// # Errors
    /// If no ports are free.
    pub fn cluster(&mut self) -> Result<Cluster> {
        self.clusters += 1;
        let name = format!("{}-{}", self.prefix, self.clusters);
        let first = u16::try_from(std::process::id() % u32::from(PORT_BLOCKS))?;
        let blocks = (first..PORT_BLOCKS).chain(0..first);
        // A test in another lane may be about to use ports that are still free.
        let blocks = blocks.filter(|block| block % LANES == self.lane);
        // Each block also has the ports 1,000, 2,000, 3,000 and 4,000 above it.
        let bases = blocks.map(|block| PORT_FIRST + block / 10 * 5_000 + block % 10 * 100);
        let mut candidates = bases.map(|base| Cluster::for_test(name.clone(), base, CLUSTERS));
        candidates.find(has_free_ports).context("no block of ports is free")
    }

    /// Starts a cluster with these options for `up`.
    ///
    /// # Errors
    /// If it does not start.
    pub fn boot(&mut self, options: &[&str]) -> Result<Cluster> {
        let cluster = self.cluster()?;
        let from_variable = |(option, variable): (&str, &str)| {
            let value = std::env::var(variable).ok().filter(|_| !options.contains(&option))?;
            Some([option.to_owned(), value])
        };
        let more = [("--image", "VM_IMAGE"), ("--cpus", "VM_CPUS"), ("--shards", "VM_SHARDS")]
            .map(from_variable);
        let more = more.iter().flatten().flatten().map(String::as_str);
        cluster.up(&Vec::from_iter(options.iter().copied().chain(more)))?;
        Ok(cluster)
    }
}

fn has_free_ports(cluster: &Cluster) -> bool {
    let ports = |node| [cluster.resp_port(node), cluster.http_port(node), cluster.mesh_port(node)];
    (1..=PROBED_NODES).flat_map(ports).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok())
}
