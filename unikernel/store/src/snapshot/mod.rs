//! Snapshots: the state at some index, which replaces all records up to it.
//!
//! There are two areas, used alternately, so that the newest complete snapshot stays intact while the next
//! one is written. Each starts with the head of the snapshot and a copy of it:
//!
//! ```text
//! head, copy        as many sectors as the superblock says: 8 each up to an area of 43 MiB
//! data              blocks of 64 KiB; the last one is shorter, and padded to a sector
//!
//! head:
//!  0 magic "COTSNAP\0"   8 version (u32)   12 blocks (u32)   16 sequence   24 index   32 term
//! 40 length of the data (u64)   48 length of the configuration (u32)   52 the configuration
//! .. the CRC-32C of each block (u32 each)   .. checksum of everything above (u32)   .. zero
//! ```
//!
//! The data is written and flushed first, then the head. **A durable head installs the snapshot.** Of two
//! complete heads the one with the higher sequence number counts. Before a new snapshot overwrites the data
//! in an area, the old head there is erased and that is flushed, so that no head ever describes data that is
//! gone.
//!
//! A head is only read and written up to its last checksum: the memory needed for a snapshot is 4 bytes per
//! block, independent of the size of the area.
//!
//! Snapshots are written, verified and read in blocks. The log takes priority: at most one block is being
//! read or written at a time, and at most four are written between two flushes, so that a flush of the log
//! never carries a whole snapshot.

mod head;
mod heads;
mod reading;
mod writing;

use alloc::sync::Arc;

use base::{LogIndex, Term};
use bytes::Bytes;

pub(crate) use head::Head;
pub(crate) use heads::{Heads, erase};
pub(crate) use reading::SnapshotReader;
pub(crate) use writing::SnapshotWriter;

/// The unit in which snapshots are written, verified and read. Reads that do not cross a multiple of it are
/// cheapest.
pub const SNAPSHOT_BLOCK_BYTES: usize = 64 * 1024;

/// Metadata of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotMeta {
    /// The last record that it covers.
    pub index: LogIndex,
    /// The term of that record.
    pub term: Term,
    /// Data that the caller needs without reading the snapshot: at most 1 KiB.
    pub configuration: Bytes,
}

/// A snapshot on the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredSnapshot {
    /// Its metadata.
    pub meta: SnapshotMeta,
    /// Size of its data.
    pub total_bytes: u64,
}

/// A complete snapshot, and its location.
#[derive(Clone, Debug)]
pub(crate) struct Installed {
    /// The index of its area.
    pub(crate) area_index: usize,
    pub(crate) head: Arc<Head>,
}

impl Installed {
    pub(crate) fn stored(&self) -> StoredSnapshot {
        StoredSnapshot { meta: self.head.meta.clone(), total_bytes: self.head.total_bytes }
    }
}
