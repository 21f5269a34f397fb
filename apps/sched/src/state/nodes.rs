//! The sessions of nodes, and the terms of leaders.

use alloc::collections::BTreeMap;
use alloc::rc::Rc;

use base::LogIndex;
use base::codec::record;

use super::capacities::check_room;
use super::{Effect, Ending, Exit, Holding, Outcome, Refusal, RefusalKind, State};
use crate::{Epoch, NodeKey, Profile, ReplicaId};

/// A node that runs containers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// What it has said about itself.
    pub profile: Rc<Profile>,
    /// The index at which it has last joined. Its lease and its replicas belong to this session.
    pub session: LogIndex,
    /// Which start of the node has joined.
    pub boot: u64,
    /// Whether the session has not expired.
    pub is_live: bool,
    /// Whether it is being drained. That outlasts its sessions.
    pub is_cordoned: bool,
    /// The replicas that it owns.
    pub replicas: BTreeMap<Epoch, ReplicaId>,
    /// The replicas that are migrating to the node, by their next epochs.
    pub arrivals: BTreeMap<Epoch, ReplicaId>,
}

record!(Node { profile, session, boot, is_live, is_cordoned; replicas, arrivals });

/// The time during which one controller grants leases and makes plans.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ControllerTerm {
    /// The index at which it began, which identifies it.
    pub since: LogIndex,
    /// The leader.
    pub node: NodeKey,
    /// Which start of that node.
    pub boot: u64,
}

record!(ControllerTerm { since, node, boot });

impl State {
    pub(crate) fn is_live(&self, node: NodeKey) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.is_live)
    }

    pub(crate) fn has_session(&self, node: NodeKey, session: LogIndex) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.is_live && node.session == session)
    }

    /// A node joins only while it runs nothing, so its replicas are free at once. The comparison with
    /// `previous` keeps a delayed command from ending a later session.
    pub(super) fn join(
        &mut self,
        key: NodeKey,
        boot: u64,
        previous: LogIndex,
        profile: Rc<Profile>,
    ) -> Outcome {
        profile.validate().map_err(|problem| Refusal::new(RefusalKind::Invalid, "", problem))?;
        let last = self.nodes.get(&key).map(|node| node.session);
        Refusal::conflict_unless(
            last.unwrap_or_default() == previous,
            "the node has joined since",
        )?;
        check_room(self.nodes.len() + usize::from(last.is_none()), self.capacities.nodes, "nodes")?;
        self.end_session(key);
        let is_cordoned = self.nodes.get(&key).is_some_and(|node| node.is_cordoned);
        let session = self.index;
        let (replicas, arrivals) = Default::default();
        let node = Node { profile, session, boot, is_live: true, is_cordoned, replicas, arrivals };
        self.room.put_node(key, &node, &self.settings);
        self.nodes.insert(key, node);
        Ok(Effect::Created)
    }

    /// The images of the node stay on record, because it may come back with its disk.
    pub(super) fn end_session(&mut self, key: NodeKey) {
        let Some(node) = self.nodes.get_mut(&key) else { return };
        node.is_live = false;
        self.room.put_node(key, node, &self.settings);
        let (replicas, arrivals) = (node.replicas.clone(), node.arrivals.clone());
        arrivals.values().for_each(|id| _ = self.end_migration(id, Ending::NodeLost));
        replicas.values().for_each(|id| self.replace(id, Exit::NodeLost));
        for (digest, image) in self.images.iter_mut() {
            if image.holders.get(&key) == Some(&Holding::Requested) {
                image.set_holding(digest, key, None, &mut self.room);
            }
        }
    }

    pub(super) fn cordon(&mut self, key: NodeKey, is_cordoned: bool) -> Outcome {
        let Some(node) = self.nodes.get_mut(&key).filter(|node| node.is_cordoned != is_cordoned)
        else {
            let is_known = self.nodes.contains_key(&key) || !is_cordoned;
            Refusal::conflict_unless(is_known, "that node has not joined the scheduler")?;
            return Ok(Effect::Unchanged);
        };
        node.is_cordoned = is_cordoned;
        self.room.put_node(key, node, &self.settings);
        Ok(Effect::Updated)
    }

    pub(super) fn forget(&mut self, key: NodeKey) -> Option<()> {
        self.nodes.get(&key).filter(|node| !node.is_live)?;
        self.nodes.remove(&key);
        self.room.remove_node(key);
        self.images.iter_mut().for_each(|(_, image)| _ = image.holders.remove(&key));
        self.accept_uploads();
        Some(())
    }

    /// Removes everything that names a node, for a new cluster that continues from this state. Epochs go on
    /// from where they are.
    pub fn forget_nodes(&mut self) {
        while let Some((&key, _)) = self.nodes.last() {
            self.end_session(key);
            self.forget(key);
        }
        // Backups leave these images out.
        while let Some(digest) = { self.spare_images().next() } {
            self.collect(&digest);
        }
        self.term = None;
        self.history.clear();
        for container in self.containers.values_mut() {
            (container.previous, container.vacancies) = Default::default();
        }
        self.usage.vacancies = 0;
    }

    pub(super) fn lead(&mut self, node: NodeKey, boot: u64, previous: LogIndex) -> Outcome {
        let last = self.term.map(|term| term.since).unwrap_or_default();
        Refusal::conflict_unless(last == previous, "another reign has begun since")?;
        self.term = Some(ControllerTerm { since: self.index, node, boot });
        Ok(Effect::Updated)
    }
}
