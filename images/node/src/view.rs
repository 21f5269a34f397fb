//! The state of a node as reports see it.

use alloc::string::String;

use base::{Instant, NodeId};
use kv::KvMachine;
use kv::service::Status;
use net::links::Links;
use pool::Pool;
use raft::RaftNode;
use replica::admission::Admission;
use replica::health::Health;
use replica::members::Members;
use replica::{SnapshotCounts, Snapshots};
use store::Store;
use telemetry::Shortages;
use telemetry::{LogBuffer, MachineReport};
use traffic::Traffic;

use crate::memory::MemoryPlan;
use crate::services::Services;
use crate::settings::Settings;
use crate::statistics::ClientCounts;
use crate::workers::Workers;

/// A view of the node's state for reports.
pub(crate) struct View<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) raft: Option<&'a RaftNode>,
    pub(crate) links: Option<&'a Links>,
    /// Only on a routed network.
    pub(crate) routes: Option<&'a net::routes::Routes>,
    pub(crate) members: Option<&'a Members>,
    pub(crate) admission: Option<&'a Admission>,
    pub(crate) kv: Option<Status>,
    /// The keys and values, as far as this node has applied the log.
    pub(crate) data: &'a KvMachine,
    /// The members whose wall clocks disagree with the majority.
    pub(crate) skews: &'a [sessions::Skew],
    pub(crate) services: &'a Services,
    pub(crate) store: &'a Store,
    pub(crate) clients: &'a ClientCounts,
    pub(crate) packets: &'a Pool,
    pub(crate) traffic: &'a Traffic,
    pub(crate) snapshots: SnapshotCounts,
    /// The snapshot operation in progress.
    pub(crate) snapshot_activity: &'a Snapshots,
    pub(crate) messages_refused: u64,
    pub(crate) machine: MachineReport,
    pub(crate) workers: &'a Workers,
    pub(crate) shards: Option<&'a shard::Shards>,
    pub(crate) memory: &'a MemoryPlan,
    pub(crate) now: Instant,
    /// The other nodes and this one, each with the URL of its console.
    pub(crate) urls: &'a [(NodeId, String)],
    pub(crate) security: &'a security::State,
    /// The date of the cluster.
    pub(crate) unix_seconds: u64,
    pub(crate) log: &'a LogBuffer,
    /// Whether the node is shutting down.
    pub(crate) is_leaving: bool,
    pub(crate) health: &'a dyn HealthSource,
    pub(crate) shortages: &'a Shortages,
}

/// Works out the node's health, which few reports need.
pub(crate) trait HealthSource {
    fn health(&self, now: Instant) -> Health;
}

impl View<'_> {
    pub(crate) fn health(&self) -> Health {
        self.health.health(self.now)
    }
}
