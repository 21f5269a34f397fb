//! What services ask their node to do.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::string::String;

use base::NodeId;
use block::BlockRequest;
use bytes::Bytes;
use kvproto::Command;

use crate::{
    AnyCall, Call, Capability, Job, Letter, MachineEffect, MemoryEffect, NetworkEffect, RequestId,
    Response, SecretsEffect, SigningEffect, Ticket,
};

/// An action that a service asks its node for. An effect with a [`Ticket`] has an [`crate::Outcome`].
///
/// Every service may cause the effects of the common part. The others are named after a [`Capability`].
#[derive(Debug)]
pub enum Effect {
    /// Respond to a request.
    Respond(RequestId, Response),
    /// Lift the timeout of a request from HTTP or the shell. The service must still respond eventually.
    Defer(RequestId),
    /// Send this to the same service on another node. It may be lost.
    Send(NodeId, Delivery, Bytes),
    /// Append a command for the service's state machine to the replicated log. All nodes apply it, and the
    /// outcome follows within three seconds. Commands of one node are executed in the order of their
    /// proposals.
    Propose(Ticket, Bytes),
    /// Wait until the state machine on this node includes everything that was committed until now.
    Read(Ticket),
    /// Execute a command of the key-value store.
    Execute(Owner, Box<Command>),
    /// Call another service of this node: see [`Effect::call`].
    Call(Ticket, AnyCall),
    /// The service has run out of the resource with this name, which becomes a label of a metric. The text
    /// says what happens, and what to do. It is logged now and then, and is a warning in the node's health
    /// for a minute.
    Exhausted(&'static str, Cow<'static, str>),
    /// Like [`Effect::Exhausted`], for a shortage that lasts until [`Effect::Relieved`].
    Warn(&'static str, Cow<'static, str>),
    /// The shortage with this name is over.
    Relieved(&'static str),
    /// Write a line to the node's log.
    Log(log::Level, String),

    /// Submit this request to the disk. Bits 48 to 55 of its tag must be 0: the node uses them.
    Disk(BlockRequest),
    /// Take over the disk, or confirm the image.
    Machine(MachineEffect),
    /// Borrow memory, or return it.
    Memory(MemoryEffect),
    /// Work with TCP connections or UDP.
    Network(NetworkEffect),
    /// Replace the node's key.
    Secrets(SecretsEffect),
    /// Send a letter to the service's shard on the processor with this number.
    Shards(usize, Letter),
    /// Tell the node about signatures and signers.
    Signing(SigningEffect),
    /// Cause one [`Event::Slice`](crate::Event::Slice) when the node has done its own work. The service must
    /// not ask again until then.
    Slice,
    /// Lend a job to a worker, until [`Event::Workers`](crate::Event::Workers) returns it. A service may do
    /// so once in each slice that has [free workers](crate::Slice::free_workers).
    Workers(Box<dyn Job>),
}

impl Effect {
    /// The effect that makes a call. [`crate::Outcome::into_output`] gives its result.
    pub fn call(ticket: Ticket, call: impl Call) -> Effect {
        Effect::Call(ticket, AnyCall::new(call))
    }

    /// The capability that a service needs for this effect; `None` if the effect is in the common part.
    pub fn capability(&self) -> Option<Capability> {
        match self {
            Effect::Respond(..)
            | Effect::Defer(_)
            | Effect::Send(..)
            | Effect::Propose(..)
            | Effect::Read(_)
            | Effect::Execute(..)
            | Effect::Call(..)
            | Effect::Exhausted(..)
            | Effect::Warn(..)
            | Effect::Relieved(_)
            | Effect::Log(..) => None,
            Effect::Disk(_) => Some(Capability::Disk),
            Effect::Machine(_) => Some(Capability::Machine),
            Effect::Memory(_) => Some(Capability::Memory),
            Effect::Network(_) => Some(Capability::Network),
            Effect::Secrets(_) => Some(Capability::Secrets),
            Effect::Shards(..) => Some(Capability::Shards),
            Effect::Signing(_) => Some(Capability::Signing),
            Effect::Slice => Some(Capability::Slice),
            Effect::Workers(_) => Some(Capability::Workers),
        }
    }
}

/// How a message travels.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Delivery {
    /// A short message may overtake long ones.
    Prompt,
    /// The message keeps its order among such messages, whatever their sizes, and never delays a vote.
    Ordered,
    /// The message ignores flow control, and is not retransmitted. Only Byzantine nodes in tests send such
    /// messages.
    Unthrottled,
}

/// What a command of the store belongs to.
#[derive(Clone, Copy, Debug)]
pub enum Owner {
    /// A request, whose number is the ticket. The command is cancelled when that ends, or executes another.
    Request(RequestId),
    /// The service itself, for the user of this grant.
    Service(Ticket, acl::Grant),
}
