//! What the first processor prepares for a shard.

use alloc::vec::Vec;

use base::{ClusterId, Name, NodeId};
use pool::Pool;
use service::Definition;

use crate::Layout;
use crate::owners::Owners;

/// What a shard has to know about its node from the start.
#[derive(Debug)]
pub struct Context {
    /// The service, which has [`Definition::start_shard`].
    pub service: &'static Definition,
    /// The [networks](Definition::networks) of all services.
    pub networks: Vec<u8>,
    /// The cluster, and the node.
    pub node: (ClusterId, NodeId),
    /// The node's region.
    pub region: Option<Name>,
    /// The node's zone.
    pub zone: Option<Name>,
    /// Whether the NIC is the only one, on a routed network.
    pub is_routed: bool,
    /// Seed of all randomness in the shard, apart from that of TLS.
    pub seed: u64,
}

/// All that a shard is made of. Unlike the shard, it can move to its processor.
#[derive(Debug)]
pub struct Plan {
    pub(crate) processor: usize,
    pub(crate) layout: Layout,
    pub(crate) owners: Owners,
    pub(crate) mac: [u8; 6],
    pub(crate) pool: Pool,
    pub(crate) has_queue: bool,
    pub(crate) context: Context,
}
