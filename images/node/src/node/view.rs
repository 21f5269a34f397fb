//! Collects what reports and `INFO` show.

use base::{Duration, Instant};
use kv::service::{self, InfoFacts};
use pool::Pool;
use raft::RaftState;
use telemetry::MachineReport;

use super::Node;
use crate::memory::MemoryPlan;
use crate::settings::{RESP_PORT, Settings};
use crate::statistics::ClientCounts;
use crate::view::View;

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

impl Node {
    pub(super) fn view<'a>(&'a self, clients: &'a ClientCounts, now: Instant) -> View<'a> {
        let Node { about, replica, services, traffic, state, .. } = self;
        let member = replica.member();
        View {
            settings: &about.settings,
            raft: member.map(|member| &member.raft),
            links: member.map(|member| &member.links),
            routes: self.routed.as_ref().map(|it| &it.routes),
            members: member.map(|member| &member.members),
            admission: member.map(|member| &member.admission),
            kv: state.serving().map(|serving| serving.kv.status(&serving.coordinator)),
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
            workers: &self.workers,
            shards: self.sharded.as_ref().map(|it| &it.shards),
            memory: &about.memory,
            now,
            urls: self.clients.gate().nodes(),
            security: &self.guard.state,
            unix_seconds: self.origin_unix_nanos.saturating_add(now.as_nanos()) / 1_000_000_000,
            log: &self.log,
            is_leaving: self.leaving.is_some(),
            health: self,
            shortages: &self.shortages,
        }
    }

    /// Updates the data for `INFO` if it is too old.
    pub(super) fn renew_facts(&mut self, now: Instant) {
        if now < self.facts_due {
            return;
        }
        let rejected_connections = self.client_counts().rejected;
        let (Some(kv), Some(member)) = (self.state.store_mut(), self.replica.member()) else {
            return;
        };
        let raft = member.raft.status(now);
        let disk = self.replica.store().status();
        kv.handle_facts(InfoFacts {
            version: env!("CARGO_PKG_VERSION"),
            port: RESP_PORT,
            clients_max: self.about.memory.connections.clients,
            rejected_connections,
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
