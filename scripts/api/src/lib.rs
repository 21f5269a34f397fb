//! A cluster as commands see it, wherever it runs.
//!
//! [`Cluster`] is the one interface of a cluster. The crate `launcher` implements it for machines on this
//! host, and the crate `remote` for nodes that are only reached through HTTP. The crate `operations` has the
//! commands that are written against it.
//!
//! | modules | job |
//! |---|---|
//! | `description`, `folder`, `keys`, `health` | the values that describe a cluster and its nodes |
//! | `transport` | HTTP and Redis with a token and TLS, to any address |
//! | `cluster` | the interface |
//! | `client`, `nodes` | requests to one node, and to whichever node serves |
//! | `status`, `membership`, `readiness`, `patience` | what the nodes say about themselves |
//! | `trust`, `master_key` | the authority and the master key of a running cluster |
//! | `activity` | the progress of work on disks |
#![forbid(unsafe_code)]

pub mod activity;
pub mod client;
pub mod cluster;
pub mod description;
pub mod folder;
pub mod health;
pub mod keys;
pub mod master_key;
pub mod membership;
mod nodes;
pub mod patience;
pub mod readiness;
pub mod status;
pub mod transport;
pub mod trust;

pub use cluster::Cluster;
pub use nodes::{Answer, Nodes, ask, ask_and_wait, document, ports, refusal, send};
