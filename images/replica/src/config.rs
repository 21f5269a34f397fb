//! What the log needs to know about its node.

use alloc::boxed::Box;

use base::{ClusterId, Faults, LogIndex};
use net::links::Secrets;
use telemetry::Probe;

use crate::members::{Beginning, LedgerGroup};

/// Configuration of a replica.
#[derive(Debug)]
pub struct Config {
    /// The configuration of consensus.
    pub raft: raft::Config,
    /// Whether the node founds the cluster or joins it.
    pub beginning: Beginning,
    /// What a founder with an empty disk waits for.
    pub founding: crate::admission::Founding,
    /// The replicas of the ledger, if this node has an identity.
    pub ledger_group: LedgerGroup,
    /// The cluster.
    pub cluster: ClusterId,
    /// Determines all randomness.
    pub seed: u64,
    /// Distinguishes this start of the node from others for its peers; not 0.
    pub nonce: u32,
    /// How long a start waits for members that do not answer.
    pub admission_timeout: base::Duration,
    /// Whether the node starts by holding back new formats.
    pub holds_formats: bool,
    /// What the service that signs has found on the disk.
    pub signed: Signed,
    /// Number of entries between snapshots. If space is short, they are taken earlier.
    pub snapshot_entries: u64,
    /// Maximum size of the data in memory.
    pub data_bytes: u64,
    /// The settings that this node supports, given `data_bytes` and the maximum size of a snapshot in bytes.
    pub supported_settings: fn(u64, u64) -> sessions::Settings,
    /// Starts to check a snapshot from a leader.
    pub new_validator: fn() -> Box<dyn SnapshotValidator>,
    /// What encrypts the links, if the node has a key.
    pub secrets: Option<Secrets>,
    /// Maximum packet size on the cluster network.
    pub mtu: usize,
    /// Memory for messages between nodes.
    pub links_bytes: usize,
    /// Injects allocation failures in tests.
    pub faults: Faults,
    /// The node's telemetry.
    pub probe: Probe,
}

/// What this node has signed, as far as the service that signs has reported that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signed {
    /// The service that signs is still reading its disk.
    Unknown,
    /// The number of durable records; `None` if that service does not run here.
    Known(Option<u64>),
}

/// Parses a snapshot without restoring it, so that an invalid one does not replace the node's state.
pub trait SnapshotValidator: core::fmt::Debug {
    /// Takes the next part, and returns whether the snapshot is valid so far.
    fn check(&mut self, bytes: &[u8]) -> bool;

    /// The last entry that the snapshot includes; `None` if it is incomplete.
    fn finish(&self) -> Option<LogIndex>;
}
