//! DNS without I/O: a stub [`Resolver`] for the names of instances, and the authoritative server of the zone
//! `mesh`, over UDP ([`respond`]) and TCP ([`Session`]). Only IPv4 addresses are supported.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod message;
mod reply;
mod resolver;
mod session;
mod zone;

pub use message::is_host_name;
pub use resolver::{ADDRESSES_MAX, Problem, QUERY_PORTS, Query, Resolver, respond_with};
pub use session::{SESSIONS_MAX, Session};
pub use zone::{Lookup, Target, respond};

/// The port of servers, for UDP and TCP.
pub const PORT: u16 = 53;
