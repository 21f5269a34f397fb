//! Follows the scheduler's state as the log changes it, checks it, and counts what happens to replicas.

use std::collections::BTreeMap;

use base::NodeId;
use sched::state::{Ending, Migration, Move, Reason, Replica, State};
use sched::{Epoch, NodeKey};

use super::programs::App;
use crate::counts::{Counts, Kind};
use crate::plan::{Moment, node};

/// What is known of the log, and of the programs that have run.
#[derive(Debug, Default)]
pub struct Placements {
    /// The most advanced state that any node has had.
    state: Option<State>,
    /// The first epoch of the replica to which each migration belongs.
    origins: BTreeMap<Epoch, Epoch>,
    /// For each replica by its first epoch, the latest one in which its program has run.
    ran: BTreeMap<Epoch, Epoch>,
}

/// The ID of a node of the scheduler.
pub fn id_of(key: NodeKey) -> NodeId {
    node(key.0)
}

impl Placements {
    /// The latest state, once there is one.
    pub fn state(&self) -> Option<&State> {
        self.state.as_ref()
    }

    /// All replicas.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        let containers = self.state.iter().flat_map(|state| state.containers().values());
        containers.flat_map(|container| container.replicas.values().map(Box::as_ref))
    }

    /// The first replica of an app.
    pub fn replica_of(&self, app: App) -> Option<&Replica> {
        self.state.as_ref()?.containers().get(app.name())?.replicas.values().next().map(Box::as_ref)
    }

    /// A node that is being drained.
    pub fn drained(&self) -> Option<NodeKey> {
        self.state()?.nodes().iter().find(|(_, node)| node.is_cordoned).map(|(key, _)| *key)
    }

    /// Takes the state of a node. Returns the critical moments that have come with it, or `None` if it is not
    /// new.
    ///
    /// # Panics
    /// If it breaks a rule.
    pub fn follow(&mut self, state: &State, counts: &mut Counts) -> Option<Vec<(Moment, NodeId)>> {
        if self.state.as_ref().is_some_and(|known| known.index() >= state.index()) {
            return None;
        }
        state.check_invariants();
        let before = self.state.replace(state.clone());
        self.check_owners_are_apart();
        let mut moments = Vec::new();
        let known = before.as_ref().map_or(&[][..], State::history);
        let is_new =
            |it: &&Move| !known.iter().any(|old| (old.epoch, old.ending) == (it.epoch, it.ending));
        for ended in state.history().iter().filter(is_new) {
            count(ended, counts);
            if let (Ending::Moved, Some(to)) = (ended.ending, ended.to) {
                moments.extend([ended.from, to].map(|key| (Moment::Moved, id_of(key))));
            }
        }
        for replica in state.containers().values().flat_map(|it| it.replicas.values()) {
            if let Some(Migration { to, epoch, .. }) = replica.migration
                && self.origins.insert(epoch, replica.origin).is_none()
            {
                moments.extend([replica.node, to.node].map(|key| (Moment::Migrating, id_of(key))));
            }
        }
        Some(moments)
    }

    /// Their group forbids them to share a node, even when its processor is oversubscribed.
    fn check_owners_are_apart(&self) {
        let nodes = App::OWNERS.map(|app| {
            let replica = self.replica_of(app).into_iter();
            replica
                .flat_map(|it| [Some(it.node), it.migration.map(|it| it.to.node)])
                .flatten()
                .collect::<Vec<_>>()
        });
        let are_apart = nodes[0].iter().all(|key| !nodes[1].contains(key));
        assert!(are_apart, "constraints: the owners have or get the nodes {nodes:?}");
    }

    /// A program has run for a slice.
    ///
    /// # Panics
    /// If it has already run on the target of a migration.
    pub fn note_slice(&mut self, id: NodeId, epoch: Epoch) {
        let origin = self.origins.get(&epoch).copied().unwrap_or(epoch);
        let latest = self.ran.insert(origin, epoch);
        assert!(latest <= Some(epoch), "one owner: node {id} runs {epoch:?} after {latest:?}");
    }

    /// A machine loses power.
    pub fn note_crash(&self, id: NodeId, is_leader: bool, counts: &mut Counts) {
        for (from, migration) in self.replicas().filter_map(|it| Some((it.node, it.migration?))) {
            counts.add(Kind::SourcesCrashed, (id_of(from) == id).into());
            counts.add(Kind::TargetsCrashed, (id_of(migration.to.node) == id).into());
            counts.add(Kind::LeadersCrashedInMoves, is_leader.into());
        }
    }
}

fn count(ended: &Move, counts: &mut Counts) {
    counts.increment(match (ended.ending, ended.reason) {
        (Ending::Moved, Reason::Request) => Kind::MovedOnRequest,
        (Ending::Moved, Reason::Drain) => Kind::MovedByDrain,
        (Ending::Moved, Reason::Preemption) => Kind::MovedByPreemption,
        (Ending::Moved, Reason::Defragmentation | Reason::Group | Reason::Spread) => {
            Kind::MovedToImprove
        }
        (Ending::Evicted, _) => Kind::Evictions,
        (Ending::NodeLost, _) => Kind::MovesLosingNode,
        (Ending::ProgramEnded, _) => Kind::MovesLosingProgram,
        (Ending::TimedOut, _) => Kind::MovesTimedOut,
        (Ending::Rejected, _) => Kind::MovesRejected,
    });
}
