//! A replicated key-value store for Redis clients.
//!
//! ```text
//! bytes -> resp::Parser -> Command -> KvService -> sessions::Coordinator -> (the log)
//!                                         ^                                     |
//! bytes <- Connection <- Reply <----------+--------- KvMachine <- handle_applied+
//! ```
//!
//! The commands and their protocol are in the crate [`kvproto`]. Modules, in reading order: [`machine`] (the
//! state machine, which every node executes), [`service`] (clients and their pending commands) and
//! [`Connection`] (a client's stream of bytes).
//!
//! The crate [`sessions`] ensures that each write is executed exactly once, and decides when a read may be
//! executed.
//!
//! The crate does not depend on a consensus protocol: it submits writes to the node's coordinator, and is
//! given the committed entries in order. It does no I/O and reads no clock.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod collections;
mod connection;
mod glob;
pub mod machine;
mod mutant;
pub mod service;
#[cfg(not(target_os = "none"))]
pub mod testing;

pub use collections::{Reading, first_in_order};
pub use connection::Connection;
pub use kvproto::{Command, CommandError, Reply, command, resp, sentinel};
pub use machine::KvMachine;
pub use mutant::Mutant;
pub use service::KvService;
