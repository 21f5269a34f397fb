//! The control plane for containers: which replica runs where, with exactly one owner.
//!
//! Data flows one way through three parts, which a [`Scheduler`] combines on each node:
//!
//! - The [`state`] is replicated. It holds nodes, images, containers with their [`spec`], and replicas.
//! - The controller runs on the leader. It reads the state, and proposes what should change.
//! - The agent runs everywhere. It reads the state, and tells its node what to start and stop.
//!
//! The crate does no I/O, and reads no clock.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(feature = "testing")]
extern crate std;

mod agent;
pub mod capacity;
mod controller;
mod encoding;
pub mod explain;
mod ids;
mod message;
mod output;
pub mod packing;
mod planted;
pub mod resources;
mod scheduler;
pub mod spec;
pub mod state;
pub mod status;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use agent::Event;
pub use base::Name;
pub use ids::{Epoch, NodeKey, ReplicaId};
pub use output::{Output, Ticket};
pub use resources::{GpuSet, Profile, ResourceRequirement};
pub use scheduler::{Config, Scheduler};
pub use spec::{PlacementGroup, SchedulingStrategy};
pub use state::{Container, Node};
