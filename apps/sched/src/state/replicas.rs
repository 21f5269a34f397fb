//! The life of a replica in the log.
//!
//! An epoch ends in only two ways: its owner reports that the program has stopped for good, or the owner's
//! session ends. So an owner with a lease may act on its copy of the state, however old that is.

use super::{Container, Observation, Phase, Replica, State};
use crate::planted::Bug;
use crate::{Epoch, NodeKey, ReplicaId, ResourceRequirement};

impl State {
    pub(super) fn place(&mut self, id: &ReplicaId, node: NodeKey) -> Option<()> {
        let container = self.containers.get(&id.container)?;
        let is_wanted = container.current().count() < container.policy.replicas.into();
        let is_free = id.number > 0 && !container.replicas.contains_key(&id.number);
        (is_wanted && is_free && self.replicas_left() > 0).then_some(())?;
        let replica = Replica {
            node,
            epoch: Epoch(self.last_epoch.0.checked_add(1)?),
            revision: container.target_number(),
            phase: Phase::Starting,
            restarts: 0,
            last_exit: None,
        };
        self.reserve(id, &replica)?;
        self.containers.get_mut(&id.container)?.replicas.insert(id.number, replica);
        self.last_epoch = replica.epoch;
        self.usage.placed += 1;
        Some(())
    }

    pub(super) fn drain(&mut self, id: &ReplicaId) -> Option<()> {
        let replica = self.containers.get_mut(&id.container)?.replicas.get_mut(&id.number)?;
        if replica.phase.is_final() {
            return self.remove_replica(id);
        }
        replica.phase = Phase::Draining;
        Some(())
    }

    /// Returns `None` if the node does not own the replica, or the observation says nothing that counts.
    pub(super) fn observe(&mut self, node: NodeKey, seen: &Observation) -> Option<()> {
        let id = self.nodes.get(&node)?.replicas.get(&seen.epoch)?.clone();
        let container = self.containers.get_mut(&id.container)?;
        let before = *container.replicas.get(&id.number)?;
        if before.phase == Phase::Draining {
            seen.phase.is_none_or(Phase::is_final).then_some(())?;
            if let Some(update) = &mut container.update {
                // The next new replica may have been waiting for this room.
                update.progress_ms = self.clock_ms;
            }
            return self.remove_replica(&id);
        }
        let phase = match seen.phase.filter(|phase| *phase != Phase::Draining)? {
            Phase::Succeeded if is_to_replace_a_server(container, &before) => Phase::Failed,
            phase => phase,
        };
        let replica =
            Replica { phase, restarts: seen.restarts, last_exit: seen.last_exit, ..before };
        container.replicas.insert(id.number, replica);
        // Other changes leave plans valid, so that replicas that keep crashing cannot starve the planner.
        if before.phase.is_ready() != phase.is_ready() {
            container.changed = self.index;
        }
        if let Some(mut update) = container.update
            && container.ready() > update.ready_max
        {
            (update.ready_max, update.progress_ms) = (container.ready(), self.clock_ms);
            container.update = Some(update);
        }
        if phase.is_final() {
            self.release(&id, &replica);
        }
        Some(())
    }

    pub(super) fn remove_replica(&mut self, id: &ReplicaId) -> Option<()> {
        let container = self.containers.get_mut(&id.container)?;
        let replica = container.replicas.remove(&id.number)?;
        if replica.phase != Phase::Draining {
            container.changed = self.index;
        }
        self.usage.placed -= 1;
        self.release(id, &replica);
        self.release_unused(&id.container);
        Some(())
    }

    /// Gives a replica to its node, if that has a lease and room.
    pub(super) fn reserve(&mut self, id: &ReplicaId, replica: &Replica) -> Option<()> {
        let needs = self.needs(id, replica)?;
        let free = self.free(self.nodes.get(&replica.node).filter(|node| node.is_live)?);
        (needs.shortage(&free).is_none() || Bug::CapacityIgnored.is_planted()).then_some(())?;
        let node = self.nodes.get_mut(&replica.node)?;
        node.used = node.used.plus(&needs);
        node.replicas.insert(replica.epoch, id.clone());
        Some(())
    }

    fn release(&mut self, id: &ReplicaId, replica: &Replica) {
        if let Some(needs) = self.needs(id, replica)
            && let Some(node) = self.nodes.get_mut(&replica.node)
            && node.replicas.remove(&replica.epoch).is_some()
        {
            node.used = node.used.minus(&needs);
        }
    }

    fn needs(&self, id: &ReplicaId, replica: &Replica) -> Option<ResourceRequirement> {
        Some(self.containers.get(&id.container)?.revision(replica.revision)?.template.resources)
    }
}

/// Whether a replica has a port, and has yet to show that it can take over from one that serves. Ending does
/// not show that, whatever its exit code.
fn is_to_replace_a_server(container: &Container, replica: &Replica) -> bool {
    let serves = |old: &Replica| old.revision != replica.revision && old.phase == Phase::Healthy;
    container.update.is_some_and(|update| update.revision == replica.revision)
        && !container.target().template.ports.is_empty()
        && container.replicas.values().any(serves)
}
