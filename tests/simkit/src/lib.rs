//! What all deterministic simulators share: a [`Queue`] of events, a faulty [`Network`], [`Counts`] of what
//! has happened, and functions that run [`seeds`]. Each simulator adds its own nodes, faults and checkers.
//! A checker reports a violation by panicking.
//!
//! Tests name seeds that are known to find a bug. Such a seed only keeps its meaning as long as random
//! numbers are drawn in the same order.
#![forbid(unsafe_code)]

mod counts;
pub mod linearizability;
mod network;
mod queue;
pub mod queue_history;
pub mod seeds;

pub use counts::Counts;
pub use network::{Conditions, FrameEvent, Network};
pub use queue::Queue;
