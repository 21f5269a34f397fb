//! The operations on a cluster as a whole. Each is written once: against [`api::Cluster`] if it works
//! wherever the cluster runs, and against [`launcher::Local`] if it needs the hypervisor.
//!
//! [`Target`] is the cluster that a command line has selected, and gives an operation one of the two.
#![forbid(unsafe_code)]

pub mod backups;
pub mod containers;
pub mod diagnosis;
pub mod down;
pub mod drain;
pub mod host_ports;
pub mod ledger;
mod links;
pub mod members;
pub mod overview;
pub mod power;
mod report;
pub mod restart;
pub mod settings;
mod target;
pub mod up;
pub mod upgrade;

pub use target::{Location, Target};
