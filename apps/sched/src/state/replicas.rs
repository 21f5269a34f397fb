//! The life of a replica in the log.
//!
//! An epoch ends in only three ways: its owner reports that the program has stopped for good, hands its state
//! to [another node](super::Migration), or loses its session. So an owner with a lease may act on its copy of
//! the state, however old that is.

use super::{Container, Ending, Exit, Former, Observation, Phase, Reason, Replica, Spot, State};
use crate::capacity::Role;
use crate::{Name, NodeKey, ReplicaId};

impl State {
    /// Creates a replica of the target revision, in a phase before its start.
    pub(super) fn place(&mut self, id: &ReplicaId, spot: Spot, phase: Phase) -> Option<()> {
        let container = self.containers.get(&id.container)?;
        let is_wanted = match phase {
            Phase::Reserved => container.reservations().count() < container.policy.reserved.into(),
            _ => container.current().count() < container.wanted().into(),
        };
        let is_free = id.number > 0 && !container.replicas.contains_key(&id.number);
        (is_wanted && is_free && self.replicas_left() > 0).then_some(())?;
        let revision = container.target_number();
        let role = if phase == Phase::Nominated { Role::Nominated } else { Role::Resident };
        self.admits(id, revision, spot, role).ok()?;
        let epoch = self.take_epoch()?;
        let mut replica = Replica {
            node: spot.node,
            gpus: spot.gpus,
            epoch,
            origin: epoch,
            revision,
            phase,
            restarts: 0,
            last_exit: None,
            last_exit_unix_seconds: 0,
            crashes: 0,
            restart_requests: 0,
            settled_ms: self.clock_ms,
            failures: 0,
            migration: None,
        };
        if phase != Phase::Reserved {
            self.inherit(id, &mut replica);
        }
        self.change(id, replica);
        Some(())
    }

    pub(super) fn drain(&mut self, id: &ReplicaId) -> Option<()> {
        self.end_migration(id, Ending::ProgramEnded);
        let replica = *self.replica(id)?;
        if replica.phase.is_final() || replica.phase.is_dormant() {
            return self.remove_replica(id);
        }
        self.change(id, Replica { phase: Phase::Draining, ..replica });
        Some(())
    }

    /// Whether a replica may be stopped for the sake of others: its container's budget allows it, and it does
    /// not leave a group below its minimum.
    pub fn may_evict(&self, id: &ReplicaId) -> bool {
        self.may_evict_after(id, &[])
    }

    /// Whether a replica may be stopped for the sake of others, if the replicas in `stopped` are stopped
    /// first.
    pub(crate) fn may_evict_after(&self, id: &ReplicaId, stopped: &[&ReplicaId]) -> bool {
        let Some((container, replica)) = self.containers.get(&id.container).zip(self.replica(id))
        else {
            return false;
        };
        let count = |counts: &dyn Fn(&ReplicaId, &Replica) -> bool| {
            stopped.iter().filter(|id| self.replica(id).is_some_and(|it| counts(id, it))).count()
        };
        let has_budget = || {
            let is_peer = |other: &ReplicaId, it: &Replica| {
                other.container == id.container && it.phase.is_ready()
            };
            container.disruptions_left() > count(&is_peer)
        };
        // A group that is below its minimum anyway has nothing to lose.
        let is_at_minimum = |group: &Name| {
            let min = self.members_min(group);
            min > 0
                && self.members(group)
                    == min + count(&|id, it| self.memberships(id, it).contains(group))
        };
        !(replica.phase.is_final() || replica.phase == Phase::Draining)
            && (!replica.phase.is_ready()
                || container.policy.disruptions_max.is_none()
                || has_budget())
            && !self.memberships(id, replica).iter().any(is_at_minimum)
    }

    pub(super) fn evict(&mut self, id: &ReplicaId, reason: Reason) -> Option<()> {
        let replica = *self.replica(id).filter(|_| self.may_evict(id))?;
        self.drain(id)?;
        self.vacate(
            id,
            replica,
            if reason == Reason::Drain { Exit::Drained } else { Exit::Preempted },
        );
        self.remember(id, replica.epoch, replica.node, None, reason, Ending::Evicted);
        Some(())
    }

    /// Returns `None` if the node does not own the replica, or the observation says nothing that counts.
    pub(super) fn observe(&mut self, node: NodeKey, seen: &Observation) -> Option<()> {
        let id = self.nodes.get(&node)?.replicas.get(&seen.epoch)?.clone();
        let container = self.containers.get_mut(&id.container)?;
        let before = **container.replicas.get(&id.number)?;
        if before.phase == Phase::Draining {
            seen.phase.is_none_or(Phase::is_final).then_some(())?;
            if let Some(update) = &mut container.update {
                // The next new replica may have been waiting for this room.
                update.progress_ms = self.clock_ms;
            }
            return self.remove_replica(&id);
        }
        let is_own_phase = |phase: &Phase| *phase != Phase::Draining && !phase.is_dormant();
        let phase = match seen.phase.filter(is_own_phase).filter(|_| !before.phase.is_dormant())? {
            Phase::Succeeded if is_to_replace_a_server(container, &before, self.is_extended) => {
                Phase::Failed
            }
            phase => phase,
        };
        if !matches!(phase, Phase::Running | Phase::Healthy) {
            self.end_migration(&id, Ending::ProgramEnded);
        }
        let restarts = seen.restarts;
        let last_exit = seen.last_exit;
        let mut after = Replica { phase, restarts, last_exit, ..*self.replica(&id)? };
        if self.is_extended {
            self.note_exits(&before, &mut after);
            self.note_start(&id.container, &before, seen);
        }
        self.change(&id, after);
        let container = self.containers.get_mut(&id.container)?;
        // Other changes leave plans valid, so that replicas that keep crashing cannot starve the planner.
        if before.phase.is_ready() != phase.is_ready() {
            container.changed = self.index;
        }
        if let Some(mut update) = container.update
            && container.ready() > update.ready_max
        {
            update.ready_max = container.ready();
            update.progress_ms = self.clock_ms;
            container.update = Some(update);
        }
        Some(())
    }

    /// A report may cover any number of exits.
    fn note_exits(&self, before: &Replica, after: &mut Replica) {
        let exits = |it: &Replica| {
            it.restarts
                .saturating_add((it.phase == Phase::BackingOff || it.phase.is_final()).into())
        };
        let further = exits(after).saturating_sub(exits(before));
        if further > 0 || after.last_exit != before.last_exit {
            after.last_exit_unix_seconds = self.unix_seconds();
        }
        if after.phase.is_ready() {
            after.crashes = 0;
        } else if after.last_exit.is_some_and(Exit::is_own) {
            after.crashes = after.crashes.saturating_add(further.try_into().unwrap_or(u8::MAX));
        }
    }

    fn note_start(&mut self, name: &Name, before: &Replica, seen: &Observation) -> Option<()> {
        let container = self.containers.get_mut(name)?;
        if seen.has_listened && container.awaits_listener(container.revision(before.revision)?) {
            container.listens_since = before.revision;
        }
        // Loading a large image may have taken all the time that the program has to become healthy.
        let is_loaded = (before.phase, seen.phase) == (Phase::Starting, Some(Phase::Running))
            && before.last_exit.is_none_or(|it| it == Exit::Operator);
        let update =
            container.update.as_mut().filter(|it| is_loaded && it.revision == before.revision)?;
        update.progress_ms = self.clock_ms;
        Some(())
    }

    pub(super) fn remove_replica(&mut self, id: &ReplicaId) -> Option<()> {
        self.end_migration(id, Ending::NodeLost);
        let container = self.containers.get_mut(&id.container)?;
        let replica = container.replicas.remove(&id.number)?;
        if replica.phase != Phase::Draining {
            container.changed = self.index;
        }
        let has_output = replica.phase == Phase::Draining || replica.phase.is_final();
        // The other replicas of a failed update must not hide the one that has made it fail.
        let is_kept = container.failure.is_some()
            && !(replica.phase.is_final() && replica.revision == container.stable);
        if self.is_extended && has_output && !is_kept {
            container.previous = Some(Former::of((id.number, &replica)));
        }
        self.deallocate(id, &replica);
        if replica.phase == Phase::Nominated {
            self.return_vacancy(id, *replica);
        }
        self.release_unused(&id.container);
        Some(())
    }
}

/// Whether a replica has a port, and has yet to show that it can take over from one that serves. Ending does
/// not show that, whatever its exit code. Without extensions, every program with a port counts as a server.
fn is_to_replace_a_server(container: &Container, replica: &Replica, is_extended: bool) -> bool {
    let serves = |old: &Replica| old.revision != replica.revision && old.phase == Phase::Healthy;
    container.update.is_some_and(|update| update.revision == replica.revision)
        && !container.target().template.ports.is_empty()
        && (!is_extended || container.must_listen(container.target()))
        && container.replicas.values().any(|it| serves(it))
}
