//! Backups of a cluster, new clusters from them, and audits and archives of ledgers.
//! `docs/operate/backup.md` describes the file of a backup.
//!
//! ```text
//! disks of nodes -> Collector -> file -> Backup -> disks of a new cluster
//! ```
//!
//! Disks are read and written by the same store and state machines as in a node. The crate opens no file and
//! reads no clock, so the simulator runs it, too.
#![forbid(unsafe_code)]

mod archive;
mod archiving;
pub mod audit;
mod chain;
mod collector;
mod container;
mod continuing;
mod device;
mod disk;
mod envelope;
mod file;
mod founding;
mod genesis;
mod images;
mod in_place;
mod keys;
mod log;
mod manifest;
mod master_key;
mod merging;
mod overwriting;
mod partition;
mod state;
#[cfg(test)]
mod tests;

pub use archive::{ARCHIVE_MAGIC, Records};
pub use archiving::{ArchiveProver, ArchiveWriter, Cut, verify_archive};
pub use chain::Chain;
pub use collector::{Collector, Origin};
pub use container::FILE_MAGIC;
pub use continuing::{check_ledger_unused, install_ledger};
pub use device::{Device, Sparse};
pub use disk::{LastVote, LogEnd, NodeDisk, Replayed};
pub use envelope::{ENVELOPE_MAGIC, OtherKey, Sealed, hash_of, seal, seal_for, unseal};
pub use file::Backup;
pub use founding::{NewCluster, Shape};
pub use in_place::{Beginning, InPlace, Plan};
pub use keys::Keys;
pub use kv::Reading;
pub use manifest::{Contents, INDEX_GAP, ImageSummary, LedgerSummary, Link, Manifest};
pub use master_key::{MasterKey, PublicKey};
pub use overwriting::NotEmpty;
pub use partition::DataPartition;
pub use state::{Occasion, State};
