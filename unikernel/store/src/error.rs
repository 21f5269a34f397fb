//! Errors: why a request is rejected, and why a store stops.

use alloc::string::String;
use core::fmt;

use base::{LogIndex, Term};
use block::BlockError;

/// What to do about a disk that cannot be recovered.
const REPLACE: &str =
    "replace the node: remove it, then add a new one ('coterie remove NODE', 'add')";

/// The damaged part of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Where {
    /// Its header, and the copy of the header.
    Header,
    /// Its payload.
    Body,
    /// The snapshot that covers it, and all records before it.
    Snapshot,
}

/// Unreadable data that was acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Damage {
    /// Index of the record.
    pub index: LogIndex,
    /// Its term, if its header has survived, so that the record is identified.
    pub term: Option<Term>,
    /// The damaged part.
    pub what: Where,
    /// The sector, as far as it is known.
    pub sector: u64,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.what {
            Where::Header => "header of log",
            Where::Body => "body of log",
            Where::Snapshot => "snapshot up to",
        };
        write!(f, "the {what} entry {} is damaged (sector {})", self.index, self.sector)
    }
}

/// Why the store has stopped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failure {
    /// The disk is empty, but formatting is not allowed, because it is expected to contain data.
    #[error(
        "the disk is empty, and coterie.format=yes is not set: a node that has lost its \
         disk must not rejoin under its old ID; remove it from the cluster, then add a \
         new one"
    )]
    Empty,
    /// The disk contains other data.
    #[error("the disk contains other data; attach an empty disk")]
    NotOurs,
    /// The disk belongs to this other node, or to another cluster.
    #[error("the disk belongs to {0}; attach the disk of this node")]
    WrongOwner(String),
    /// The disk has this unsupported format version.
    #[error(
        "the disk has format {0}, which this version does not support; attach \
         an empty disk"
    )]
    OtherVersion(u32),
    /// The disk is smaller than when it was formatted.
    #[error(
        "the size of the disk has changed since it was formatted; restore the \
         original size"
    )]
    Resized,
    /// Both copies of the superblock in the log's partition are unreadable.
    #[error(
        "both copies of the superblock of the replicated log are damaged, so the log \
         cannot be found; {REPLACE}"
    )]
    SuperblockLost,
    /// The hard state is unreadable: the node does not know what it has promised.
    #[error(
        "the hard state is damaged, in both copies, so this node does not know how it \
         voted; {REPLACE}"
    )]
    HardStateLost,
    /// A record that may have been acknowledged is damaged.
    #[error("{0}, in both copies, and this node may have acknowledged it; {REPLACE}")]
    Damaged(Damage),
    /// The disk reported an error. It is unknown which of the latest writes are durable.
    #[error("{0}")]
    Io(BlockError),
}

/// Why a write is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PersistError {
    /// The disk is full.
    Full,
    /// The store is not ready, or has stopped.
    NotReady,
}

/// Why the log cannot be compacted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompactError {
    /// No durable snapshot covers the records to be removed.
    BeyondSnapshot,
    /// Records to be removed are not durable yet, or are about to be replaced.
    NotSettled,
    /// The store is not ready, or has stopped.
    NotReady,
}

/// Why the log cannot be reset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResetError {
    /// The durable snapshot does not end with that record.
    NoSuchSnapshot,
    /// The store is not ready, or has stopped.
    NotReady,
}

/// Why a snapshot operation is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The current snapshot is at least as recent.
    #[error("a snapshot that is as recent exists")]
    NotNewer,
    /// Another snapshot is being written.
    #[error("another snapshot is being written")]
    UnderWay,
    /// No snapshot is being written, or it is finished already.
    #[error("no snapshot is being written")]
    NotBegun,
    /// The data or the configuration is too large.
    #[error("the snapshot does not fit on the disk")]
    TooLarge,
    /// The queue is full: retry after the next [`crate::Output::SnapshotStored`].
    #[error("too many snapshot writes are pending; retry later")]
    Busy,
    /// The snapshot is already being completed.
    #[error("the snapshot is already being completed")]
    TooLate,
    /// The log does not reach back to the previous snapshot.
    #[error("the log does not reach back to the previous snapshot")]
    NothingBefore,
    /// The store is not ready, or has stopped.
    #[error("the disk is not ready")]
    NotReady,
}

/// Why a record cannot be repaired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairError {
    /// There is no such durable record, or it was removed.
    Absent,
    /// Too many repairs are pending.
    Busy,
    /// The store is not ready, or has stopped.
    NotReady,
}

/// Why a read is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReadError {
    /// There is no such durable record, or it was removed; or the snapshot has no such offset.
    #[error("not found")]
    Absent,
    /// Too many reads are pending.
    #[error("too many pending reads; retry later")]
    Busy,
    /// The store is not ready, or has stopped.
    #[error("the disk is not ready")]
    NotReady,
}
