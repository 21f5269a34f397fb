//! The data plane of the service mesh: a streaming proxy for HTTP/1.1, HTTP/2 and TCP.
//!
//! The proxy moves bytes and decides nothing. A [`Director`] tells it where requests go, and a [`Network`]
//! provides the byte streams. The crate does no I/O, and reads no clock.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod connections;
mod date;
mod director;
mod engine;
mod entrance;
mod forwarded;
mod local;
mod memory;
mod message;
mod network;
mod schedule;
mod shares;
mod slab;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod tls;

pub use director::{
    AttemptKind, AttemptOutcome, CALLER_FIELD, Client, Director, Failure, LocalResponse, Outcome,
    Plan, PortUse, Routing, Target, Tenant, Wire,
};
pub use engine::{Config, Proxy, Status};
pub use entrance::{Admission, CALL_FIELD, Call, ERROR_FIELD, Entrance, Program};
pub use http1::{Fields, RequestHead, ResponseHead};
pub use network::{Callee, Network, Origin, Room, StreamId, Termination};
pub use shares::{Resource, Shortage, Usage};
