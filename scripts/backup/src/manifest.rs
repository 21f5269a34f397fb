//! What a backup says about itself.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::chain::Link;
use crate::keys::Keys;

/// The member `manifest.json`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// The name of the cluster.
    pub name: String,
    /// Its identity.
    pub cluster: String,
    /// When the backup began, in seconds since 1970.
    pub created: u64,
    /// The term of the last entry of the log that it includes.
    pub term: u64,
    /// The replicated state.
    #[serde(flatten)]
    pub contents: Contents,
    /// The images of containers.
    pub images: Vec<ImageSummary>,
    /// The ledgers, the oldest first.
    pub ledgers: Vec<LedgerSummary>,
    /// What no disk had, in sentences.
    pub missing: Vec<String>,
    /// Sizes and ports, which only the launcher understands.
    pub settings: serde_json::Value,
}

/// Figures of the replicated state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Contents {
    /// The last entry of the log that it includes.
    pub index: u64,
    /// The number of keys.
    pub keys: u64,
    /// How many of them have a TTL.
    pub expiring_keys: u64,
    /// The memory that they take in a node.
    pub memory_bytes: u64,
    /// The number of services of the mesh.
    pub services: u64,
    /// The number of their instances.
    pub instances: u64,
    /// The number of route tables.
    pub routes: u64,
    /// The number of containers.
    pub containers: u64,
}

/// An image.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImageSummary {
    /// Its SHA-256 digest.
    pub digest: String,
    /// Its size.
    pub bytes: u64,
    /// Its names.
    pub names: Vec<String>,
}

/// A ledger.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LedgerSummary {
    /// Whose it is, and where it ends.
    #[serde(flatten)]
    pub end: Link,
    /// The public keys of its members.
    pub members: BTreeMap<u16, String>,
    /// The ledger that its first entry references.
    pub previous: Option<Link>,
    /// The first and the last position of each run of entries that are absent. A state that a quorum has
    /// signed continues the chain behind them.
    pub gaps: Vec<[u64; 2]>,
}

impl LedgerSummary {
    /// Its keys.
    ///
    /// # Errors
    /// If they are invalid.
    pub fn keys(&self) -> anyhow::Result<Keys> {
        Keys::of_members(&self.end.cluster, &self.members)
    }
}
