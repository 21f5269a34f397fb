//! What a backup says about itself.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::keys::Keys;

/// How far the log of a new cluster begins behind the backup. Indices are the versions of keys, and fencing
/// tokens. The old cluster has issued more of them after the backup, and none may be used again.
pub const INDEX_GAP: u64 = 1_000_000_000_000;

/// The member `manifest.json`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// The name of the cluster.
    pub name: String,
    /// The cluster's identity.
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
    /// Sizes and ports, which only the command line understands.
    pub settings: serde_json::Value,
}

/// Figures of the replicated state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Contents {
    /// The last entry of the log that it includes.
    pub index: u64,
    /// The number of keys.
    pub keys: u64,
    /// How many keys have a TTL.
    pub expiring_keys: u64,
    /// The memory that the keys take in a node.
    pub memory_bytes: u64,
    /// The number of services of the mesh.
    pub services: u64,
    /// The number of instances of all services.
    pub instances: u64,
    /// The number of route tables.
    pub routes: u64,
    /// The number of containers.
    pub containers: u64,
}

/// An image.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImageSummary {
    /// The image's SHA-256 digest, in hexadecimal.
    pub digest: String,
    /// The image's size.
    pub bytes: u64,
    /// The names that refer to the image.
    pub names: Vec<String>,
}

/// The end of a ledger, as the first entry of the next one names it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Link {
    /// The identity of its cluster.
    pub cluster: String,
    /// The digest of its members and their keys.
    pub group: String,
    /// The position of its last entry.
    pub entries: u64,
    /// The head there.
    pub head: String,
}

/// A ledger.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LedgerSummary {
    /// The cluster of the ledger, and where the ledger ends.
    #[serde(flatten)]
    pub end: Link,
    /// The public keys of its members.
    pub members: BTreeMap<u16, String>,
    /// The ledger that its first entry references.
    pub previous: Option<Link>,
    /// The first and the last position of each run of entries that are absent. A state that a quorum has
    /// signed continues the chain behind them.
    pub gaps: Vec<[u64; 2]>,
    /// The entries up to this position are only in the owner's archive.
    #[serde(default)]
    pub pruned: u64,
}

impl LedgerSummary {
    /// The keys of the ledger's founders.
    ///
    /// # Errors
    /// If they are invalid.
    pub fn keys(&self) -> anyhow::Result<Keys> {
        Keys::of_members(&self.end.cluster, &self.members)
    }
}

/// A sentence for each ledger that another one references, and that is not there as it was.
pub(crate) fn broken_links(ledgers: &[LedgerSummary]) -> impl Iterator<Item = String> {
    let links = ledgers.iter().filter_map(|ledger| ledger.previous.as_ref());
    // Nothing is lost with a ledger that had no entries.
    let links = links.filter(|link| link.entries > 0);
    links.filter(|link| ledgers.iter().all(|ledger| ledger.end != **link)).map(|link| {
        let cluster = &link.cluster;
        let entries = link.entries;
        format!("the earlier ledger of cluster {cluster}, up to its entry {entries}")
    })
}
