//! Tells the monitor of the node's health what happens.

use base::Instant;
use replica::Member;
use replica::health::{Facts, Health};

use super::Node;
use crate::view::HealthSource;

impl Node {
    /// Lets the deadlines of requests allow for the distance to the other members.
    pub(super) fn tell_coordinator_round_trip(&mut self, now: Instant) {
        if let Some((coordinator, member)) = self.state.coordinator_mut().zip(self.replica.member())
        {
            coordinator.patience_mut().set_round_trip(member.raft.round_trip(), now);
        }
    }

    /// Lets the deadlines of writes allow for large ones, of this node or of others.
    fn tell_coordinator_transfer(&mut self, now: Instant) {
        if let Some((coordinator, member)) = self.state.coordinator_mut().zip(self.replica.member())
            && member.raft.leader().is_some()
            && self.monitor.is_connected()
        {
            let bytes = coordinator.write_bytes().max(member.raft.next_uncommitted_bytes());
            coordinator.patience_mut().note_transfer(bytes, member.raft.commit_index(), now);
        }
    }

    /// Lets the monitor observe the node. Returns whether that has caused an output.
    pub(super) fn watch_health(&mut self, now: Instant) -> bool {
        let Some(raft) = self.replica.member().map(|member| &member.raft) else { return false };
        let is_alone = raft.configuration().voters.len() == 1;
        if !self.monitor.is_due(raft.leader(), is_alone, now) {
            return false;
        }
        let probes = self.health_facts(now).is_some_and(|facts| self.monitor.observe(facts, now));
        self.review_warnings(now);
        self.review_primary(now);
        // There may have been no coordinator yet when the round trip changed.
        self.tell_coordinator_round_trip(now);
        self.tell_coordinator_transfer(now);
        if probes {
            self.replica.probe_leader();
        }
        probes
    }

    #[inline(never)]
    fn health_facts(&self, now: Instant) -> Option<Facts> {
        let member = self.replica.member()?;
        let snapshots = self.replica.snapshots();
        let raft = &member.raft;
        let machine = self.state.machine();
        Some(Facts {
            standing: member.members.standing(raft),
            leader: raft.leader(),
            is_leader: raft.is_leader(),
            term: raft.term(),
            last_index: raft.last_index(),
            commit: raft.commit_index(),
            applied: raft.last_applied(),
            pace: raft.pace(now),
            round_trip: raft.round_trip(),
            damage: raft.damage_status(),
            lacks_memory: match machine.is_restoring() {
                true => machine.is_short_by_lending(),
                false => !machine.can_apply() && !machine.is_deleting(),
            },
            is_taking_snapshot: snapshots.is_taking(),
            snapshots_abandoned: snapshots.counts().abandoned,
            restored_bytes: self.replica.restored_bytes(),
        })
    }
}

impl HealthSource for Node {
    fn health(&self, now: Instant) -> Health {
        let facts = self.health_facts(now);
        let health = facts.map_or_else(Health::reading_disk, |it| self.monitor.health(&it));
        let is_cut_off = |it: &Member| it.links.is_disconnected() && !it.raft.contacts().is_empty();
        match self.replica.member() {
            Some(member) if health.is_live && is_cut_off(member) => Health::disconnected(),
            Some(member) => member.admission.unfounded().as_ref().map_or(health, Health::unfounded),
            None => health,
        }
    }
}
