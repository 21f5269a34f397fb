//! A byte stream between two nodes, one [`End`] of which can be saved, and go on at another node.
//!
//! TCP cannot do that: its state is bound to an address. Here each end keeps its output until the other has
//! acknowledged it, so whatever is lost while an end moves is sent again, and arrives once.
//!
//! [`Segment`]s may be lost and duplicated. They should arrive in order, because those behind a gap are
//! dropped. The owner of an end decides where they go, and whose it accepts. The crate does no I/O, and reads
//! no clock.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod end;
mod segment;
#[cfg(test)]
mod tests;

pub use end::{End, Fate};
pub use segment::{Flags, Segment};
