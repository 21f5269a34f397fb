//! Simulator for the ledger's consensus with Byzantine replicas. The network and the disks
//! follow a seed.
//!
//! The replicas are not whole nodes. Each is a [`bft::BftNode`] with a state machine and a signing record, so
//! that runs are short and failures are easy to read. The [`Plan`] of a run injects lost, late and duplicated
//! messages, partitions, crashes and power failures that lose unfinished writes, damaged signing records, and
//! Byzantine replicas up to the maximum number. Each Byzantine replica has its own [`bft::Behaviour`] or is a
//! twin. The [`checkers`] verify every message and decision of honest replicas. Once the network is stable,
//! all honest replicas must execute all requests of clients.
//!
//! Reading order: [`plan`], [`cluster`] with [`replica`], [`network`] and [`machine`], [`checkers`],
//! [`twins`], [`run`].

pub mod checkers;
pub mod cluster;
pub mod counts;
pub mod machine;
pub mod network;
mod outputs;
pub mod plan;
pub mod replica;
pub mod run;
pub mod twins;

pub use counts::{Counts, Kind};
pub use plan::Plan;
