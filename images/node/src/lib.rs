//! A node of the cluster: combines the services of `apps` and `unikernel`, and passes their outputs to each
//! other.
//!
//! [`Node`] does no I/O, like every service: frames, disk completions, console input and the time go in;
//! frames, disk requests, console output and deadlines come out. The image connects it to hardware, and the
//! simulator to simulated devices; it cannot tell the difference.
//!
//! A node starts by reading its disk. Until that is done, it does not respond to anybody; then it joins the
//! cluster and opens its ports. Modules in reading order: [`Settings`], `node`, `service` (the interface of
//! services, which are in `services`), `replica` (Raft, the log and the links), `state` (what the log is
//! applied to), `clients` (TCP connections), `traffic` (queues of the network cards, flows, statistics),
//! `web` and `metrics` (HTTP), `commands` and `views` (the shell), `raft_trace` (the Raft trace for external
//! checkers), `telemetry` (distributed tracing).
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod admission;
mod budget;
mod clients;
mod commands;
mod health;
mod journal;
mod machines;
pub mod members;
mod memory;
mod metrics;
mod node;
pub mod offline;
mod output;
mod raft_trace;
mod replica;
mod service;
mod services;
mod settings;
mod state;
mod telemetry;
mod traffic;
mod views;
mod web;
#[cfg(test)]
mod world;

pub use clients::{HTTP_PORT, RESP_PORT};
pub use journal::{Journal, Level, Line};
pub use mesh::MESH_PORT;
pub use node::{FinishedSpans, Hardware, MachineReport, Node};
pub use output::{Card, Output, RequestId, Stop};
pub use replica::SnapshotCounts;
pub use services::containers::ImageHardware;
#[cfg(feature = "slicing")]
pub use services::containers::slicing::{
    ContainerMutant, Ending, FinalState, Slicer, SlicerReport,
};
pub use services::ledger::{Identity, IdentityError, LedgerHardware, Part, Region};
pub use settings::{
    Access, Beginning, Collector, Offer, Outside, Reads, Sampling, Settings, SettingsError,
    Tracing, Urls, image_has_setting, settings_marker,
};
pub use telemetry::Instruments;
pub use traffic::CardReport;
