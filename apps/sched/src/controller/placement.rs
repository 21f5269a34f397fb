//! Chooses nodes for replicas.

use alloc::vec::Vec;

use crate::planted::Bug;
use crate::resources::Resource;
use crate::state::{Pending, State};
use crate::{NodeKey, ResourceRequirement};

/// A node with a lease, and what it has left.
#[derive(Debug)]
struct Candidate {
    node: NodeKey,
    free: ResourceRequirement,
}

/// The strategy: returns the index of the first candidate with room, or why there is none. Replicas of the
/// log only verify that its choice fits, so it can differ between versions. It adds the nodes that it has
/// looked at to `work`.
fn first_fit(
    candidates: &[Candidate],
    needs: &ResourceRequirement,
    work: &mut usize,
) -> Result<usize, Pending> {
    let (mut cpu, mut memory, mut bandwidth) = (0u16, 0u16, 0u16);
    for (index, candidate) in candidates.iter().enumerate() {
        *work += 1;
        let count = match needs.shortage(&candidate.free) {
            None => return Ok(index),
            Some(_) if Bug::CapacityIgnored.is_planted() => return Ok(index),
            Some(Resource::Cpu) => &mut cpu,
            Some(Resource::Memory) => &mut memory,
            Some(Resource::Bandwidth) => &mut bandwidth,
        };
        *count = count.saturating_add(1);
    }
    Err(if candidates.is_empty() {
        Pending::NoNodes
    } else {
        Pending::NoRoom { cpu, memory, bandwidth }
    })
}

/// The free room of the cluster, less what the plan in the making takes.
#[derive(Debug)]
pub(crate) struct Room {
    candidates: Vec<Candidate>,
    replicas_left: usize,
}

impl Room {
    pub(crate) fn of(state: &State) -> Room {
        let live = state.nodes().iter().filter(|(_, node)| node.is_live);
        let candidates =
            live.map(|(&key, node)| Candidate { node: key, free: state.free(node) }).collect();
        Room { candidates, replicas_left: state.replicas_left() }
    }

    /// The number of nodes with a lease.
    pub(super) fn node_count(&self) -> usize {
        self.candidates.len()
    }

    /// Why a replica with these needs cannot be placed, if it cannot.
    pub(crate) fn obstacle(&self, needs: &ResourceRequirement) -> Option<Pending> {
        self.choose(needs, &mut 0).err()
    }

    pub(super) fn take(
        &mut self,
        needs: &ResourceRequirement,
        work: &mut usize,
    ) -> Result<NodeKey, Pending> {
        let index = self.choose(needs, work)?;
        let chosen = &mut self.candidates[index];
        chosen.free = chosen.free.minus(needs);
        self.replicas_left -= 1;
        Ok(chosen.node)
    }

    fn choose(&self, needs: &ResourceRequirement, work: &mut usize) -> Result<usize, Pending> {
        if self.replicas_left == 0 {
            return Err(Pending::TooManyReplicas);
        }
        first_fit(&self.candidates, needs, work)
    }
}
