//! The contract between a node and its services.
//!
//! A [`Service`] is a value without a clock, socket, disk, thread or randomness of its own: requests,
//! [`Event`]s and the time go in, and [`Effect`]s come out, which can be carried out immediately. Each call
//! does a bounded amount of work. The node knows a service only by its [`Definition`], which declares its
//! commands, routes, memory, partitions and state machine.
//!
//! The contract has a small common part. Everything else belongs to a [`Capability`], which a service asks
//! for by name.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod call;
mod capability;
mod compile;
mod definition;
mod effect;
mod event;
pub mod handshake;
mod identity;
mod job;
mod local;
mod offer;
mod outcome;
mod peers;
pub mod query;
mod request;
mod response;
mod shard;
mod slice;
mod start;
mod state_machine;
mod stream;
mod stream_id;
#[cfg(not(target_os = "none"))]
pub mod testing;
mod ticket;

use core::any::Any;

use base::Instant;
use telemetry::Page;

pub use acl::{Area, Caller, Permission};
pub use call::{AnyCall, AnyOutput, Call, CollectMetrics};
pub use capability::{
    Loan, MachineEffect, MemoryEffect, MemoryEvent, NetworkEffect, NetworkEvent, SecretsEffect,
    SecretsEvent, SigningEffect, SigningEvent,
};
pub use compile::Compile;
pub use definition::{Account, Capability, Definition, DiskLayout, VolumeDefinition};
pub use effect::{Delivery, Effect, Owner};
pub use event::{Event, Membership};
pub use identity::{Identity, IdentityError};
pub use job::{FinishedJob, Job};
pub use local::LocalStreams;
pub use net::host::Datagram;
pub use offer::{Labels, Offer};
pub use outcome::Outcome;
pub use peers::Peers;
pub use request::{
    AnyOperation, NEXT_PART, Needs, RedisCommand, Request, RequestId, Route, RouteArguments,
    ShellCommand, parse,
};
pub use response::{ErrorCode, Response, ServiceError, forbidden, invalid};
pub use shard::{Letter, Permit, ShardStart, Window};
pub use slice::Slice;
pub use start::{
    BootDisk, ImageSlot, Machine, MachineArea, MemorySizes, Start, Started, Stop, Volume,
};
pub use state_machine::{MachineDefinition, Position, SECURITY_MACHINE, StateMachine};
pub use stream::{Callee, Capacity, Carrier, ClientHello, OutsideError, Peer, Stream, Streams};
pub use stream_id::{Nic, StreamId, StreamNews};
pub use ticket::Ticket;

/// Only tests check invariants. Without this, the image would contain the checks, as they are in a vtable.
pub const CHECKS_INVARIANTS: bool = cfg!(not(target_os = "none"));

/// A running service.
pub trait Service: Any {
    /// Handles a request from a client of this node. It must be answered by exactly one [`Effect::Respond`]
    /// with this ID, now or later.
    fn handle_request(&mut self, id: RequestId, request: Request, now: Instant);

    /// Handles the outcome of an effect that has a ticket.
    fn handle_outcome(&mut self, _ticket: Ticket, _outcome: Outcome, _now: Instant) {}

    /// Handles anything else that happens. A service ignores the events that do not concern it.
    fn handle_event(&mut self, event: Event<'_>, now: Instant);

    /// Called when the deadline of [`Service::poll_timeout`] has passed, and possibly at other times.
    fn handle_timeout(&mut self, _now: Instant) {}

    /// When to call [`Service::handle_timeout`].
    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    /// The next effect. After the last one, the service is left alone until its deadline or its next input.
    fn poll_effect(&mut self, now: Instant) -> Option<Effect>;

    /// The service's state machine, if its definition names one other than the [`SECURITY_MACHINE`].
    fn state_machine(&mut self) -> Option<&mut dyn StateMachine> {
        None
    }

    /// Adds the service's metrics to the page.
    fn write_metrics(&self, _page: &mut Page, _now: Instant) {}

    /// Memory usage in bytes.
    fn memory_bytes(&self) -> usize {
        0
    }

    /// Checks the invariants of the service, if [`CHECKS_INVARIANTS`] is set.
    ///
    /// # Panics
    /// If an invariant is violated, which is a bug.
    fn check_invariants(&self) {}
}

/// A *shard* of a service. Like the service it has no clock, thread or lock, and it talks to the service only
/// in letters. It gets some of the connections to the service's ports.
///
/// A connection that the shard's own stack cannot make, such as one to a container, stays
/// [local](StreamId::is_local), and the shard also gets its other end.
pub trait Shard {
    /// Takes a letter of the service.
    fn handle_letter(&mut self, letter: Letter, now: Instant);

    /// Handles the news of a connection, or works with all of them.
    fn handle_network(&mut self, event: NetworkEvent<'_>, now: Instant);

    /// An outgoing connection is established, or has failed.
    fn handle_opened(&mut self, id: StreamId, is_open: bool);

    /// Whether it needs a [`NetworkEvent::Relay`].
    fn wants_relay(&self, now: Instant) -> bool;

    /// A letter for the service, if one is due.
    fn poll_letter(&mut self, now: Instant) -> Option<Letter>;

    /// When either of those two may have another result.
    fn poll_timeout(&self, now: Instant) -> Option<Instant>;

    /// Checks its invariants, if [`CHECKS_INVARIANTS`] is set.
    ///
    /// # Panics
    /// If one is violated, which is a bug.
    fn check_invariants(&self);
}
