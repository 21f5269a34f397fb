//! The events of the simulated cluster.

use base::{Instant, NodeId};

use crate::plan::Action;

/// A future event.
#[derive(Debug)]
pub(super) enum Event {
    /// A frame arrives from another node, or else from the users.
    Arrival { from: Option<NodeId>, to: NodeId, bytes: Vec<u8> },
    /// A disk operation completes.
    DiskDone { id: NodeId, boot: u64, operation: u64 },
    /// A worker returns its job.
    JobDone { id: NodeId, boot: u64, job: node::FinishedJob },
    /// A processor takes the oldest parcel from another one.
    Parcel { id: NodeId, boot: u64, from: usize, to: usize },
    /// A shard's timeout expires, unless the shard has set another one since.
    WakeShard { id: NodeId, processor: usize, at: Instant },
    /// A node's timeout expires, unless the node has set another one since.
    Wake { id: NodeId, at: Instant },
    /// A node gets the processor that it shares with the others.
    Turn { id: NodeId },
    /// A client sends its next request.
    Client { client: usize },
    /// The users of containers or of the mesh continue their requests.
    Users,
    /// The locks are checked, and another one may be taken.
    Locks,
    /// The operators go on with the replacement of a member.
    Operators,
    /// A random fault is injected.
    Fault,
    /// A backup takes its next step.
    Backup,
    /// A reaction to a critical moment is carried out.
    Action { act: Action, id: NodeId },
    /// A pause ends, unless it has been extended since.
    Resume { id: NodeId, until: Instant },
    /// A disk hang ends, unless it has been extended since.
    DiskResumes { id: NodeId, until: Instant },
    /// The power of a machine is restored.
    Power { id: NodeId, boot: u64 },
}
