//! What is taken of each node, by whom, and where the members of each group are.
//!
//! The state keeps a [`Capacity`] up to date, and verifies every placement with it. The planner tries things
//! on a copy, so both apply the same rules. A copy shares the nodes and groups that it has not changed.

mod code;
mod host;
mod request;

use alloc::rc::Rc;
use alloc::vec::Vec;

pub use host::{Allocation, Host, Role};
pub use request::{Obstacle, Request, Verdict};

use base::LiteMap;

use crate::resources::{Load, MEMORY, STORAGE};
use crate::spec::{Group, Settings};
use crate::{Name, NodeKey};

/// A group, and where its members are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMembers {
    /// Its rules.
    pub group: Rc<Group>,
    /// The allocations of its members, in the order of their replicas and nodes. One that migrates has two.
    pub members: Vec<(NodeKey, Allocation)>,
}

/// The capacity of a cluster, and its use.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Capacity {
    /// In the order of their keys.
    hosts: Vec<Rc<Host>>,
    groups: LiteMap<Name, Rc<GroupMembers>>,
    /// The memory that the store takes on every node.
    pub(crate) store_bytes: u64,
}

impl Capacity {
    /// All nodes in the order of their keys, including those that take no replicas.
    pub fn hosts(&self) -> &[Rc<Host>] {
        &self.hosts
    }

    /// The index of a node in [`Capacity::hosts`].
    pub fn index_of(&self, node: NodeKey) -> Option<usize> {
        self.hosts.binary_search_by_key(&node, |host| host.key).ok()
    }

    /// The node with this key.
    pub fn host(&self, node: NodeKey) -> Option<&Host> {
        Some(&self.hosts[self.index_of(node)?])
    }

    /// All groups.
    pub fn groups(&self) -> &LiteMap<Name, Rc<GroupMembers>> {
        &self.groups
    }

    /// What a node has left for a further replica that is to start at once.
    pub fn free(&self, host: &Host) -> Load {
        self.left(host, &host.held.plus(&host.nominated))
    }

    /// What it will have left when the replicas that are leaving have gone.
    pub fn free_later(&self, host: &Host) -> Load {
        self.left(host, &host.held.plus(&host.nominated).minus(&host.leaving))
    }

    /// What it has left beside these replicas, the store and its images.
    pub fn left(&self, host: &Host, taken: &Load) -> Load {
        let mut free = host.capacity.minus(taken);
        free.amounts[MEMORY] = free.amounts[MEMORY].saturating_sub(self.store_bytes);
        free.amounts[STORAGE] = free.amounts[STORAGE].saturating_sub(host.image_bytes);
        free
    }

    /// Gives a replica an allocation on a node, without any check. It must not have one there.
    pub fn add(&mut self, node: NodeKey, allocation: &Allocation) {
        let Some(host) = self.host_mut(node) else { return };
        host.add(allocation);
        for name in &allocation.revision.template.constraints.groups {
            let Some(membership) = self.groups.get_mut(name) else { continue };
            let members = &mut Rc::make_mut(membership).members;
            let position =
                members.partition_point(|(at, it)| (&it.id, *at) < (&allocation.id, node));
            members.insert(position, (node, allocation.clone()));
        }
    }

    /// Takes away the allocation of a replica on a node, and returns it.
    pub fn remove(&mut self, node: NodeKey, id: &crate::ReplicaId) -> Option<Allocation> {
        let allocation = self.host_mut(node)?.remove(id)?;
        for name in &allocation.revision.template.constraints.groups {
            let Some(membership) = self.groups.get_mut(name) else { continue };
            Rc::make_mut(membership).members.retain(|(at, it)| (*at, &it.id) != (node, id));
        }
        Some(allocation)
    }

    pub(crate) fn host_mut(&mut self, node: NodeKey) -> Option<&mut Host> {
        let index = self.index_of(node)?;
        Some(Rc::make_mut(&mut self.hosts[index]))
    }

    /// Adds a node, or takes note of its changed record.
    pub(crate) fn put_node(&mut self, key: NodeKey, node: &crate::Node, settings: &Settings) {
        if let Err(index) = self.hosts.binary_search_by_key(&key, |host| host.key) {
            self.hosts.insert(index, Rc::new(Host::new(key, node.profile.clone())));
        }
        if let Some(host) = self.host_mut(key) {
            host.follow(node, settings);
        }
    }

    pub(crate) fn remove_node(&mut self, key: NodeKey) {
        self.hosts.retain(|host| host.key != key);
    }

    /// Adds a group, or changes its rules.
    pub(crate) fn put_group(&mut self, name: Name, group: Rc<Group>) {
        let members = self.groups.get(&name).map(|it| it.members.clone()).unwrap_or_default();
        self.groups.insert(name, Rc::new(GroupMembers { group, members }));
    }

    pub(crate) fn remove_group(&mut self, name: &Name) {
        self.groups.remove(name);
    }
}
