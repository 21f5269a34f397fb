//! What a cluster agrees on to keep strangers out: users, its certificate authority, the certificates and
//! secrets of its owner, and the record of all changes to them.
//!
//! The state has no key in clear. Secrets are sealed, and the keys of the authority are derived, with a key
//! that only the hypervisor gives to a node.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod acme;
mod additions;
mod audit;
mod change;
mod front_door;
mod issuer;
mod resealing;
mod state;
#[cfg(test)]
mod tests;
pub mod verdict;

/// The version of the cluster that introduced users and TLS.
pub const VERSION: u32 = 9;
/// The version of the cluster that introduced what [`Action::unsupported`] names.
pub const CERTIFICATES_VERSION: u32 = 11;

pub use acme::{ACME_HOSTS_MAX, Acme, AcmeAccount, AcmeChange, AcmeHost};
pub use additions::{Additions, OutsideAuthority};
pub use audit::{Anchor, Head, RECORDS_KEPT, Record, Trail};
pub use change::{Action, Change, Refused};
pub use front_door::FrontDoor;
pub use issuer::{Draft, Issuer, NODE_HOST, PROXY_PATH, SERVICE_PATH, Spread};
pub use resealing::Resealed;
pub use state::{
    Authorities, CERTIFICATES_MAX_BYTES, Members, Origin, OwnCertificate, SECRET_MAX_BYTES,
    SECRETS_MAX_BYTES, Secret, State, backup_signer,
};
