//! What a node tells its services.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use base::{Duration, Instant, NodeId};
use block::BlockCompletion;
use bytes::Bytes;

use crate::{
    AnyCall, Capability, FinishedJob, Letter, MemoryEvent, NetworkEvent, RequestId, SecretsEvent,
    SigningEvent, Slice,
};

/// The committed membership of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Membership {
    /// The voters, in ascending order.
    pub voters: Vec<NodeId>,
    /// The nodes that were removed.
    pub retired: Vec<NodeId>,
    /// The version that all members support.
    pub version: u32,
}

/// Something that has happened, other than a request or the outcome of an effect.
///
/// Every service gets the events of the common part. The others are named after a [`Capability`].
pub enum Event<'a> {
    /// Another service has made a [`Call`](crate::Call). It is answered like a request, with
    /// [`Response::returning`](crate::Response::returning) or with an error.
    Call(RequestId, AnyCall),
    /// Nobody waits for the response to this request any more: it has timed out, or its client has left.
    Cancelled(RequestId),
    /// A message from the same service on this other node, which may be malicious.
    Message(NodeId, Bytes),
    /// These are the other nodes of the cluster from now on.
    Peers(&'a BTreeSet<NodeId>),
    /// The membership may have changed.
    Membership(&'a Membership),
    /// This node knows another leader, or none.
    Leader(Option<NodeId>),
    /// The network reports that this node is gone. The report may be wrong.
    Unreachable(NodeId),
    /// The time since this instant must not count against others: the node may have been paused, or its clock
    /// may have jumped. This precedes all other calls at the current time, except for [`Event::Late`].
    Paused(Instant),
    /// The node has been unable to react for this unusually long time: its host may be overloaded.
    Late(Duration),
    /// This is the round trip to the farthest node from now on. It is zero on a LAN, and has an upper bound.
    RoundTrip(Duration),
    /// The date has changed by more than a second, in either direction: [`Instant::ORIGIN`] is now this many
    /// nanoseconds after the beginning of 1970.
    Date(u64),
    /// New secret random bits, in place of [`Start::entropy`](crate::Start::entropy): the machine may have
    /// been restored from a snapshot, and would repeat the secrets of another copy.
    Entropy(u128),

    /// The node has refused the request of a client.
    Audit(acl::Refusal),
    /// A disk request of the service has ended.
    Disk(BlockCompletion),
    /// Borrowed memory is available, or is needed.
    Memory(MemoryEvent),
    /// Something has happened to a TCP connection, at a UDP port, or to the node's address.
    Network(NetworkEvent<'a>),
    /// The users, certificates and secrets have changed, or their key has.
    Secrets(SecretsEvent<'a>),
    /// A letter from the service's shard on the processor with this number.
    Shards(usize, Letter),
    /// Something has changed that decides what the node may sign.
    Signing(SigningEvent),
    /// The service may do background work, after [`Effect::Slice`](crate::Effect::Slice).
    Slice(Slice<'a>),
    /// A worker has run a job of the service.
    Workers(FinishedJob),
}

impl Event<'_> {
    /// The capability of the services that get this event; `None` if the event is in the common part.
    pub fn capability(&self) -> Option<Capability> {
        match self {
            Event::Call(..)
            | Event::Cancelled(_)
            | Event::Message(..)
            | Event::Peers(_)
            | Event::Membership(_)
            | Event::Leader(_)
            | Event::Unreachable(_)
            | Event::Paused(_)
            | Event::Late(_)
            | Event::RoundTrip(_)
            | Event::Date(_)
            | Event::Entropy(_) => None,
            Event::Audit(_) => Some(Capability::Audit),
            Event::Disk(_) => Some(Capability::Disk),
            Event::Memory(_) => Some(Capability::Memory),
            Event::Network(_) => Some(Capability::Network),
            Event::Secrets(_) => Some(Capability::Secrets),
            Event::Shards(..) => Some(Capability::Shards),
            Event::Signing(_) => Some(Capability::Signing),
            Event::Slice(_) => Some(Capability::Slice),
            Event::Workers(_) => Some(Capability::Workers),
        }
    }
}
