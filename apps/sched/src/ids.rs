//! What identifies containers, images, nodes and replicas.

use core::fmt;

use base::codec::record;
use base::{Name, NodeId};

/// The number of a node. Unlike a [`NodeId`], it also covers simulated clusters of thousands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NodeKey(pub u16);

record!(NodeKey(number));

impl From<NodeId> for NodeKey {
    fn from(id: NodeId) -> NodeKey {
        NodeKey(id.get())
    }
}

impl fmt::Display for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies one node's ownership of one replica. Each placement gets a higher one than all before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Epoch(pub u64);

record!(Epoch(number));

/// The name of a replica, such as `web/2`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReplicaId {
    /// Its container.
    pub container: Name,
    /// From 1 on. A new replica gets the lowest number that is free.
    pub number: u16,
}

record!(ReplicaId { container, number });

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.container, self.number)
    }
}
