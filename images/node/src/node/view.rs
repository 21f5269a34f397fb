//! The state of a node as reports see it.

use base::{Duration, Instant};
use kv::KvMachine;
use kv::service::{self, InfoFacts};
use net::links::Links;
use pool::Pool;
use raft::{RaftNode, RaftState};
use store::Store;

use super::Node;
use crate::admission::Admission;
use crate::clients::{ClientCounts, RESP_PORT};
use crate::health::Health;
use crate::journal::Journal;
use crate::members::Members;
use crate::memory::MemoryPlan;
use crate::replica::{SnapshotCounts, Snapshots};
use crate::service::Services;
use crate::settings::Settings;
use crate::traffic::Traffic;
use crate::web::Gate;

/// Maximum age of the data in `INFO` replies.
const FACTS_EVERY: Duration = Duration::from_millis(100);

/// Data for reports, other than that of consensus and connections.
#[derive(Debug)]
pub(super) struct About {
    pub(super) settings: Settings,
    pub(super) packets: Pool,
    pub(super) machine: MachineReport,
    pub(super) memory: MemoryPlan,
}

/// Statistics of the machine, for reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MachineReport {
    /// Heap memory in use.
    pub heap_bytes: u64,
    /// Highest heap usage so far.
    pub heap_peak_bytes: u64,
    /// Heap size.
    pub heap_capacity_bytes: u64,
    /// Number of interrupts from devices …
    pub device_interrupts: u64,
    /// … and from the timer.
    pub timer_interrupts: u64,
}

/// A view of the node's state for reports.
pub(crate) struct View<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) raft: Option<&'a RaftNode>,
    pub(crate) links: Option<&'a Links>,
    pub(crate) members: Option<&'a Members>,
    pub(crate) admission: Option<&'a Admission>,
    pub(crate) kv: Option<service::Status>,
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
    pub(crate) memory: &'a MemoryPlan,
    pub(crate) now: Instant,
    node: &'a Node,
}

impl View<'_> {
    pub(crate) fn health(&self) -> Health {
        self.node.health(self.now)
    }

    pub(crate) fn gate(&self) -> &Gate {
        self.node.clients.gate()
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.node.journal
    }

    /// Whether the node is shutting down.
    pub(crate) fn is_leaving(&self) -> bool {
        self.node.leaving.is_some()
    }
}

impl Node {
    pub(super) fn view<'a>(&'a self, clients: &'a ClientCounts, now: Instant) -> View<'a> {
        let Node { about, replica, services, traffic, state, .. } = self;
        let member = replica.member();
        View {
            settings: &about.settings,
            raft: member.map(|member| &member.raft),
            links: member.map(|member| &member.links),
            members: member.map(|member| &member.members),
            admission: member.map(|member| &member.admission),
            kv: state.serving().map(|kv| kv.status()),
            data: state.machine(),
            skews: self.timekeeper.skews(),
            services,
            store: replica.store(),
            clients,
            packets: &about.packets,
            traffic,
            snapshots: replica.snapshots().counts(),
            snapshot_activity: replica.snapshots(),
            messages_refused: replica.messages_refused(),
            machine: about.machine,
            memory: &about.memory,
            now,
            node: self,
        }
    }

    /// Updates the data for `INFO` if it is too old.
    pub(super) fn renew_facts(&mut self, now: Instant) {
        if now < self.facts_due {
            return;
        }
        let (Some(kv), Some(member)) = (self.state.serving_mut(), self.replica.member()) else {
            return;
        };
        let raft = member.raft.status(now);
        let disk = self.replica.store().status();
        kv.handle_facts(InfoFacts {
            version: env!("CARGO_PKG_VERSION"),
            port: RESP_PORT,
            clients_max: self.about.memory.connections.clients,
            rejected_connections: self.clients.counts().rejected,
            role: match raft.state {
                RaftState::Follower => service::Role::Follower,
                RaftState::Candidate => service::Role::Candidate,
                RaftState::Leader => service::Role::Leader,
            },
            voters: raft.voters.len(),
            last_index: raft.last_index,
            persisted_index: raft.persisted_index,
            commit_index: raft.commit_index.0,
            log_bytes: disk.body_bytes_used,
            log_bytes_max: disk.body_bytes,
            heap_bytes: self.about.machine.heap_bytes,
        });
        self.facts_due = now + FACTS_EVERY;
    }
}
