//! The tests, and what they share. [`AREAS`] lists them.

mod absence;
mod alone;
mod audit;
mod backups;
mod browser;
mod byzantine;
mod captures;
mod certificates;
mod clock;
mod containers;
mod counts;
mod crowded;
mod curl;
mod damage;
mod disk;
mod dns;
mod endpoint;
mod etcd;
mod etcd_import;
mod everything;
mod expiry;
mod failures;
mod floods;
mod gateway;
mod health;
mod hosts;
mod http;
mod hypervisors;
mod install;
mod interop;
mod invalid_requests;
mod leases;
mod ledger;
mod ledger_disks;
mod ledger_members;
mod libraries;
mod list;
mod load;
mod locked;
mod members;
mod mesh;
mod metrics;
mod migration;
mod mishaps;
mod netio;
mod networks;
mod old_disks;
mod otlp;
mod packets;
mod pasting;
mod power;
mod releases;
mod removals;
mod rolling;
mod same_number;
mod scheduling;
mod scripts;
mod security;
mod serves;
mod shell;
mod sizes;
mod snapshots;
mod startup;
mod tracing;
mod tutorial;
mod upgrade;
mod workloads;

use std::path::Path;

use anyhow::Result;

pub use list::AREAS;
use runner::{SKIPPED, Skip, World};

/// The nodes of a cluster of the default size.
const NODES: [u16; 3] = [1, 2, 3];
const SERVER: &str = "target/guests/server.wasm";
const CHURN: &str = "target/guests/churn.wasm";
const WORKER: &str = "target/guests/worker.wasm";

/// Skips the test unless the host has `what`.
fn require(is_there: bool, what: &'static str) -> Result<()> {
    if is_there { Ok(()) } else { Err(Skip(what).into()) }
}

fn require_file(path: &str, what: &'static str) -> Result<()> {
    require(Path::new(path).exists(), what)
}

fn require_guests() -> Result<()> {
    [SERVER, CHURN, WORKER].iter().try_for_each(|file| require_file(file, "tests/guests/build"))
}

fn require_root() -> Result<()> {
    require(nix::unistd::geteuid().is_root(), "root")
}

/// The other two of [`NODES`], in ascending order.
fn other_nodes(node: u16) -> [u16; 2] {
    [[2, 3], [1, 3], [1, 2]][usize::from(node) - 1]
}
