//! Immutable files that are addressed by their SHA-256 digest: on a partition of the disk, and between nodes.
//!
//! A [`Store`] keeps them on the disk, and [`Blobs`] adds fetching them from other nodes, and scrubbing.
//! Neither does I/O, or holds more than a few blocks in memory.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod directory;
mod message;
mod scrub;
mod store;
#[cfg(test)]
mod tests;
mod transfer;

pub use directory::{BLOCK_BYTES, blocks_for};
pub use store::{Error, Event, Id, Store};
pub use transfer::{Blobs, Output};
