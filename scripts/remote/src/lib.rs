//! A cluster that runs elsewhere. Its description comes from its nodes, and commands use HTTP where they
//! would otherwise use the machines. `docs/operate/remote.md` is the manual.
//!
//! A [`Locator`] says which cluster is meant, and connecting gives a [`Remote`], which implements
//! [`api::Cluster`].
#![forbid(unsafe_code)]

pub mod access;
mod cluster;
pub mod contexts;
mod discovery;
pub mod disk;
mod locator;
pub mod log;
pub mod machine;

pub use cluster::{Remote, folder_of};
pub use discovery::NoEndpoint;
pub use locator::{Locator, Place};
