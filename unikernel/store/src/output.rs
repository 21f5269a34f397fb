//! The interface of the store: records, outputs and status.

use alloc::vec::Vec;

use base::{LogIndex, Term};
use block::BlockRequest;
use bytes::Bytes;

use crate::error::{Damage, Failure};
use crate::hard_state::HardState;
use crate::snapshot::{SnapshotMeta, StoredSnapshot};

/// A record of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// Its index, counted from 1.
    pub index: LogIndex,
    /// Its term.
    pub term: Term,
    /// Its kind, a number defined by the caller.
    pub kind: u8,
    /// Its content.
    pub payload: Bytes,
}

/// The result of recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// Number of starts of the node with this disk, including this one. Durable.
    pub epoch: u64,
    /// The hard state.
    pub hard_state: HardState,
    /// The notes that were last passed to [`crate::Store::keep_notes`]; empty if there are none.
    pub notes: Vec<u8>,
    /// The current snapshot.
    pub snapshot: Option<StoredSnapshot>,
    /// The first record in the log; the next index if it is empty.
    pub first_index: LogIndex,
    /// The term of the record before the first one, 0 if there never was one.
    pub front_term: Term,
    /// The end of the log.
    pub last_index: LogIndex,
    /// The terms of all records: the first index of each run, and its term.
    pub terms: Vec<(LogIndex, Term)>,
    /// Records of the kinds in [`Config::wanted_kinds`]: the last ones, if there are more than the limit.
    pub wanted: Vec<LogIndex>,
    /// Number of records of a torn batch that were dropped. They were never reported as durable.
    pub torn: u64,
    /// Number of headers that were restored from their copies.
    pub repaired: usize,
    /// The disk was empty, and has been formatted.
    pub is_fresh: bool,
    /// The disk has grown, and the store has just moved to the new space.
    pub has_moved: bool,
}

/// Requests to the disk, and results.
#[derive(Debug)]
pub enum Output {
    /// Submit this request to the disk.
    Request(BlockRequest),
    /// Recovery is complete, and the store is ready.
    Recovered(Recovered),
    /// All writes up to this ticket are durable.
    Persisted(u64),
    /// The requested records, consecutive. Empty if the first one was removed, or is damaged.
    Read(u64, Vec<Record>),
    /// A durable record is damaged. Reads end before it until it is repaired.
    Damaged(Damage),
    /// A record passed to [`crate::Store::repair`] has replaced the damaged one, and is durable.
    Repaired(LogIndex),
    /// A record passed to [`crate::Store::repair`] does not match the damaged one; nothing has changed.
    NotRepaired(LogIndex),
    /// The records before this one were verified, as requested with [`crate::Store::scrub`].
    Scrubbed(LogIndex),
    /// Progress of the snapshot that is being written: there is room for more data.
    SnapshotStored {
        /// Metadata of the snapshot.
        meta: SnapshotMeta,
        /// Everything before this offset was accepted. It is only durable when the snapshot is.
        offset: u64,
    },
    /// This snapshot is durable, and is now the current one.
    SnapshotDurable(SnapshotMeta),
    /// Data of a snapshot.
    SnapshotRead {
        /// The ID of the read.
        id: u64,
        /// Metadata of the snapshot, which may be a more recent one than requested.
        meta: SnapshotMeta,
        /// Offset of the data.
        offset: u64,
        /// Total size of the snapshot.
        total_bytes: u64,
        /// The verified data. Empty at the end of the snapshot, or if there is no snapshot any more.
        bytes: Bytes,
    },
    /// A block of the current snapshot is damaged.
    SnapshotDamaged {
        /// The ID of the read.
        id: u64,
        /// Metadata of the snapshot.
        meta: SnapshotMeta,
        /// Offset of the block.
        offset: u64,
    },
    /// The store has stopped; there are no further outputs.
    Failed(Failure),
}

/// Status of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// Format of the disk: 3 or 4; 0 during recovery.
    pub format: u32,
    /// The first record in the log.
    pub first_index: LogIndex,
    /// The last durable record.
    pub durable_last: LogIndex,
    /// Number of record slots.
    pub slots: u64,
    /// Number of slots in use or needed for pending writes.
    pub slots_used: u64,
    /// Size of the bodies in use, including padding and truncated records.
    pub body_bytes_used: u64,
    /// Capacity for bodies, in bytes.
    pub body_bytes: u64,
    /// The last record that the snapshot covers, 0 if there is none.
    pub snapshot_index: LogIndex,
    /// Size of the snapshot.
    pub snapshot_bytes: u64,
    /// Maximum size of a snapshot on this disk.
    pub snapshot_max_bytes: u64,
    /// Batches written since the start.
    pub batches: u64,
    /// Records written since the start.
    pub records: u64,
    /// Flushes since the start.
    pub flushes: u64,
    /// Number of starts of the node with this disk.
    pub epoch: u64,
    /// Damaged records found since the start.
    pub damaged: u64,
    /// Records repaired since the start.
    pub repaired: u64,
    /// Records verified in the background since the start.
    pub scrubbed: u64,
}
