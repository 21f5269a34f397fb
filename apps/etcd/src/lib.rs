//! Version 3 of etcd's API, on the key space of [`kv`].
//!
//! ```text
//! bytes <-> grpc::Connection <-> Server -> (the log) -> execute -> KvMachine
//!                                  ^-------- reads and watches ------+
//! ```
//!
//! `store` has the meaning of requests, which must be the same on all nodes. `server` has the calls of one
//! node. The crate does no I/O and reads no clock.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod encode;
mod error;
mod request;
mod rights;
mod server;
mod store;

pub use server::{Counts, Facts, Host, Member, MethodCounts, Server, Version};
pub use store::{execute, frees_memory};

/// The version of the cluster from which the log may have commands of this crate.
pub const VERSION: u32 = kv::machine::TYPES_VERSION;
