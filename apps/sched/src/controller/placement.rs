//! Chooses nodes for replicas.

use alloc::rc::Rc;

use crate::planted::Bug;
use crate::room::{Host, Obstacle, Role, Room, Seat};
use crate::state::{Pending, Revision, Spot, State};
use crate::{ReplicaId, SchedulingStrategy};

/// The room of the cluster, less what the plan in the making takes.
#[derive(Clone, Debug)]
pub(crate) struct Draft {
    pub(crate) room: Room,
    /// How many more replicas the state can hold.
    pub(crate) replicas_left: usize,
}

impl Draft {
    pub(crate) fn of(state: &State) -> Draft {
        Draft { room: state.room().clone(), replicas_left: state.replicas_left() }
    }

    /// Why a new replica cannot be placed, if it cannot.
    pub(crate) fn obstacle(&self, id: &ReplicaId, revision: &Revision) -> Option<Pending> {
        if self.replicas_left == 0 {
            return Some(Pending::TooManyReplicas);
        }
        self.choose(id, revision, SchedulingStrategy::FirstFit, &|_| true, &mut 0).err()
    }

    /// Chooses a node for a new replica, and gives it a seat there.
    pub(super) fn take(
        &mut self,
        id: &ReplicaId,
        revision: &Rc<Revision>,
        strategy: SchedulingStrategy,
        work: &mut usize,
    ) -> Result<Spot, Pending> {
        if self.replicas_left == 0 {
            return Err(Pending::TooManyReplicas);
        }
        let spot = self.choose(id, revision, strategy, &|_| true, work)?;
        self.seat(id, revision, spot, Role::Resident);
        self.replicas_left -= 1;
        Ok(spot)
    }

    pub(crate) fn seat(&mut self, id: &ReplicaId, revision: &Rc<Revision>, spot: Spot, role: Role) {
        let (id, revision) = (id.clone(), revision.clone());
        self.room.add(spot.node, &Seat { id, revision, gpus: spot.gpus, role });
    }

    /// The best spot for a replica among the nodes that are `allowed`, and on which it has no seat yet, or why
    /// there is none. It adds the nodes that it has looked at to `work`.
    pub(crate) fn choose(
        &self,
        id: &ReplicaId,
        revision: &Revision,
        _strategy: SchedulingStrategy,
        allowed: &dyn Fn(&Host) -> bool,
        work: &mut usize,
    ) -> Result<Spot, Pending> {
        let (room, mut counts) = (&self.room, [0u16; Obstacle::ALL.len()]);
        let request = room.request(id, revision);
        for (index, host) in room.hosts().iter().enumerate().filter(|(_, host)| allowed(host)) {
            *work += 1;
            let free =
                if Bug::CapacityIgnored.is_planted() { host.capacity } else { room.free(host) };
            match request.check(index, &free) {
                Ok(_) if host.seat(id).is_some() => {}
                Ok(_) => return Ok(Spot { node: host.key, gpus: request.tightest_gpus(&free) }),
                Err(obstacle) => counts[obstacle as usize] += 1,
            }
        }
        let has_nodes = room.hosts().iter().any(|host| host.is_live);
        Err(if has_nodes { Pending::NoRoom { counts } } else { Pending::NoNodes })
    }
}
