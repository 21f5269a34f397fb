//! A node of the cluster: combines the services of `apps` and `unikernel`, and passes their outputs to each
//! other.
//!
//! [`Node`] does no I/O, like every service: frames, disk completions, console input and the time go in;
//! frames, disk requests, console output and deadlines come out. The image connects it to hardware, and the
//! simulator to simulated devices; it cannot tell the difference.
//!
//! A node starts by reading its disk. Until that is done, it does not respond to anybody; then it joins the
//! cluster and opens its ports.
//!
//! A module imports only those below it:
//!
//! | modules | responsibility |
//! |---|---|
//! | `node`, [`offline`] | the event loop; the same state machines for tools that read disks |
//! | `clients` | TCP connections |
//! | `web`, `commands` | HTTP routes and shell commands |
//! | `metrics`, `reports`, `view` | what they show |
//! | `state`, `health` | what the log is applied to; problems |
//! | `hardware`, `memory`, `settings` | what the node has, and how it divides that |
//! | `services` | the list of services |
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod clients;
mod commands;
mod hardware;
mod machines;
mod memory;
mod metrics;
mod node;
pub mod offline;
mod output;
mod reports;
mod services;
mod settings;
mod state;
mod statistics;
#[cfg(test)]
mod tests;
mod view;
mod web;
mod workers;

pub use crypto::{LinkKey, Random};
pub use hardware::Hardware;
pub use node::{FinishedSpans, Node};
pub use output::{Output, RequestId};
pub use replica::{Beginning, SnapshotCounts, admission, members};
pub use reports::clock_difference;
pub use service::{
    BootDisk, Compile, FinishedJob, Identity, ImageSlot, Job, MachineArea, Nic, Offer, Stop,
};
pub use settings::{
    Access, CHANGEABLE, DNS_PORT, ETCD_PORT, HTTP_PORT, Network, Outside, RESP_PORT, Reads,
    Settings, SettingsError, Urls, image_has_setting, settings_marker,
};
pub use telemetry::MachineReport;
pub use telemetry::{Collector, Instruments, Sampling, Tracing};
pub use traffic::NicReport;
