//! Follows the cluster: its leader, its version, its date and the scheduler's state.

use base::Instant;
use sched::state::Command;

use super::outbox::Awaited;
use super::tunnels::Route;
use super::{Containers, POOLS_VERSION};

impl Containers {
    /// Whether the cluster has ever had an image. Until then, the service costs no entry and no message.
    pub(super) fn is_in_use(&self) -> bool {
        self.scheduler.state().index().0 > 0
    }

    /// Tells the scheduler about the leader, without which it does nothing. That waits until the cluster uses
    /// containers, and the images on the disk are known.
    pub(super) fn tell_leader(&mut self) {
        let leader = self.leader.filter(|_| self.is_disk_read && self.is_in_use());
        if leader != core::mem::replace(&mut self.told_leader, leader) {
            self.scheduler.handle_leader(leader.map(Into::into));
        }
    }

    /// Brings all parts of the service into line with the scheduler's state.
    pub(super) fn follow_state(&mut self, now: Instant) {
        self.tell_leader();
        self.conclude_uploads();
        self.follow_drain(now);
        self.endings.follow(self.scheduler.state());
        let state = self.scheduler.state();
        self.logs.prune(state, &self.runs);
        let keeps_running_here =
            |route: Route| route.owner == self.id && self.runs.keeps_running(route.epoch);
        self.tunnels.handle_state(&self.scheduler, &keeps_running_here, now);
        // While it has its allocation, a replica that starts again finds its program. If the store
        // waits for memory, the state is behind, and the allocation may be gone.
        let host = state.room().host(self.id.into()).filter(|_| !self.memory.is_recalled);
        self.programs.prune(&|digest| {
            let mut allocations = host.iter().flat_map(|host| &host.allocations);
            allocations.any(|it| it.revision.digest == *digest)
                || self.assignments.iter().any(|it| it.revision.digest == *digest)
        });
    }

    pub(super) fn handle_version(&mut self, version: u32) {
        self.runs.allows_pools = version >= POOLS_VERSION;
        if self.runs.allows_pools {
            self.scheduler.allow_latest_extensions();
        }
    }

    /// The node's clock began at this time since 1970, and not when it was thought to.
    pub(super) fn handle_date(&mut self, origin_unix_nanos: u64) {
        self.origin_unix_nanos = origin_unix_nanos;
        self.is_date_changed = true;
        // The scheduler learns the date only from its own commands.
        if self.leader == Some(self.id) && self.scheduler.state().has_schedules() {
            self.outbox.propose(Awaited::Nothing, Command::KeepRevisions.encode());
        }
    }
}
