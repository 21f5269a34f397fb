//! What a node tells its services.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::any::Any;
use core::net::{Ipv4Addr, SocketAddrV4};

use base::{Instant, NodeId};
use block::BlockCompletion;
use bytes::Bytes;

use crate::{Datagram, RequestId, Slice, Stream, StreamId, Streams};

/// The committed membership of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Roster {
    /// The voters, in ascending order.
    pub voters: Vec<NodeId>,
    /// The nodes that were removed.
    pub retired: Vec<NodeId>,
    /// The version that all members support.
    pub version: u32,
}

/// Something that has happened, other than a request or the outcome of an effect.
pub enum Event<'a> {
    /// Another service has made a [`Call`](crate::Call). It is answered like a request, but the caller only
    /// learns its error, or its fields.
    Call(RequestId, Box<dyn Any>),
    /// Nobody waits for the response to this request any more: it has timed out, or its client has left.
    Cancelled(RequestId),
    /// A message from the same service on this other node, which may be malicious.
    Message(NodeId, Bytes),
    /// A disk request of the service has ended.
    Disk(BlockCompletion),
    /// These are the other nodes of the cluster from now on.
    Peers(&'a BTreeSet<NodeId>),
    /// The membership may have changed.
    Roster(&'a Roster),
    /// This node knows another leader, or none.
    Leader(Option<NodeId>),
    /// The network reports that this node is gone. The report may be wrong.
    Unreachable(NodeId),
    /// Whether this node may take part in consensus from now on. Unless it may, no message leaves or arrives.
    Admitted(bool),
    /// This node has lost state, and will never be admitted.
    Rejected,
    /// The time since this instant must not count against others: the node may have been paused, or its clock
    /// may have jumped. This precedes all other calls at the current time, except for [`Event::Late`].
    Paused(Instant),
    /// The node has been unable to react for this unusually long time: its host may be overloaded.
    Late(base::Duration),
    /// This is the round trip to the farthest node from now on. It is zero on a LAN, and has an upper bound.
    RoundTrip(base::Duration),
    /// The date has changed by more than a second, in either direction: [`Instant::ORIGIN`] is now this many
    /// nanoseconds after the beginning of 1970.
    Date(u64),
    /// The same by this machine's own clock, which other nodes cannot influence.
    OwnDate(u64),
    /// New secret random bits, in place of [`Start::entropy`](crate::Start::entropy): the machine may have
    /// been restored from a snapshot, and would repeat the secrets of another copy.
    Entropy(u128),
    /// On a routed network: the node has this address and these DNS servers from now on.
    Network(Option<Ipv4Addr>, &'a [SocketAddrV4]),
    /// A UDP datagram has arrived at a port of the service. Its sender may be forged.
    Datagram(Datagram),
    /// The service has this many bytes of [spare memory](crate::Resource::SpareMemory) from now on. If that
    /// is less than before, it must free the rest at once.
    SpareMemory(usize),
    /// Whether committed entries or a snapshot wait for memory that the store has lent, from now on.
    StoreBlocked(bool),
    /// These are the users, certificates and secrets from now on.
    Security(&'a alloc::sync::Arc<security::State>),
    /// This takes the place of [`Start::sealing`](crate::Start::sealing).
    Key(&'a crypto::SealingKey),
    /// A client's request was refused. Only one service is told.
    Refused(acl::Refusal),
    /// A client has connected to a port of the service. [`Event::Ready`] follows.
    Accepted(Stream<'a>),
    /// A connection is established, has received data, or has room for more output. Data that is not received
    /// now is offered again.
    Ready(Stream<'a>),
    /// A connection is closed.
    Closed(StreamId),
    /// All connections of the service, after [`StreamAction::Relay`](crate::StreamAction::Relay).
    Relay(&'a mut dyn Streams),
    /// The service may do background work, after [`Effect::WantSlice`](crate::Effect::WantSlice).
    Slice(Slice<'a>),
}
