//! A node's copy of the replicated log. Commands and snapshots are opaque here: it knows no state machine.
//!
//! [`ReplicatedLog`] joins Raft, its store on the disk and the links to other nodes. [`members`] decides
//! whose log it is, and [`admission`] keeps a node with an old copy of its disk out of it.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod admission;
mod budget;
mod config;
pub mod health;
pub mod members;
mod raft_trace;
mod replica;

pub use budget::Budget;
pub use config::{Config, Signed, SnapshotValidator};
pub use members::Beginning;
pub use replica::{
    LogOutput, Member, Progress, ReplicatedLog, RestoreError, Restoring, SnapshotCounts, Snapshots,
    Then,
};

/// Identifies the entries with settings that the whole cluster agrees on.
pub const SETTINGS: raft::StateMachineId = raft::StateMachineId(2);

/// The version of the cluster from which nodes that have link keys refuse frames in clear.
pub const ENCRYPTION_VERSION: u32 = 8;
