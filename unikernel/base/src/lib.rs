//! Types shared by all layers above the drivers: identifiers, time, seeded randomness, binary codecs,
//! checksums and limits.
//!
//! Nothing here reads a clock, draws entropy or performs I/O: time and seeds are arguments, so that a node on
//! hardware and a node in the simulator run the same code and produce the same outputs.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod backoff;
mod budget;
pub mod checksum;
pub mod codec;
pub mod host;
mod id;
mod id_map;
pub mod limits;
mod name;
pub mod notation;
mod prng;
mod time;

pub use backoff::Backoff;
pub use budget::{Budget, BudgetStatus, Faults, OutOfBudget, Reservation};
pub use host::Host;
pub use id::{ClusterId, LogIndex, NodeId, Term};
pub use id_map::IdMap;
/// For maps that stay small: a sorted vector, which never shrinks. Each type of `BTreeMap` adds 5 to 11 KB to
/// the image and half a second to its build, so that is for large maps and range queries.
pub use litemap::LiteMap;
pub use name::{Name, TextVisitor};
pub use prng::Prng;
pub use time::{Duration, Instant, Timestamp, civil_date};
