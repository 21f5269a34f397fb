//! The language of the key-value store: its commands, their encoding in the log, and the Redis protocol.
//!
//! ```text
//! bytes -> resp::Parser -> Command -> (the store: crate kv) -> Reply -> resp::encode -> bytes
//! ```
//!
//! Services need nothing else to use the store, so they do not depend on how it keeps data or runs scripts.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod command;
pub mod resp;
pub mod sentinel;

pub use command::{Command, CommandError};
pub use resp::Reply;

/// The first version of the cluster with hashes, sorted sets, lists, scripts and ordered keys.
pub const TYPES_VERSION: u32 = 10;
/// The first version of the cluster with databases, large collections, blocking commands, the larger limits
/// of scripts, and those of etcd's keys, values and leases.
pub const APPLICATIONS_VERSION: u32 = 12;
