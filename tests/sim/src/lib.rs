//! Deterministic simulator: runs whole nodes, the same code as in the image, on a simulated network and
//! disks.
//!
//! The seed determines everything, and no clock is read, so `cargo run -p sim -- --seed 7` repeats a run
//! exactly. A run has two phases. In the first phase, its [`plan::Plan`] injects faults at random and at
//! critical moments: power failures, partitions, one-way blocks, lost and late frames, slow and hung disks,
//! clock jumps, and operators' commands. Clients send requests all the time, and the [`checkers`] verify
//! safety after every step. In the second phase there are no faults, and the cluster must recover within a
//! bound, agree, and stay stable. Then [`linearizability`] checks what the clients saw. The number of
//! injected faults of each kind is in [`counts`].
//!
//! Reading order: [`plan`] (which faults are injected), [`world`] (the simulated cluster), its parts
//! [`disk`], [`machine`] and [`clients`], the checks in [`checkers`] and [`linearizability`],
//! then [`runner`] (many seeds), [`report`] (their results) and [`trace`] (the events of one run).
//!
//! In a [`scenario`], a text file takes the place of the random faults.
//!
//! Some runs also have [`containers`], [`etcd`] clients, job [`queues`], or traffic through the [`mesh`].
//! The ledger's consensus also has a simulator of its own, with Byzantine replicas: [`byzantine`]. So have
//! the [`disasters`] that leave a cluster without a majority, and the recovery from them.
//!
//! The event queue, the network, the counters and the threads that run seeds are those of [`simkit`].
#![forbid(unsafe_code)]

pub mod bug;
pub mod byzantine;
pub mod checkers;
pub mod clients;
pub mod clock;
pub mod containers;
pub mod counts;
pub mod disasters;
pub mod disk;
pub mod etcd;
pub mod http;
pub mod ledger;
pub mod local_clock;
pub mod machine;
pub mod mesh;
pub mod plan;
pub mod queues;
pub mod report;
pub mod reproduce;
pub mod runner;
pub mod scenario;
mod shards;
pub mod soak;
pub mod trace;
pub mod world;

pub use simkit::linearizability;
