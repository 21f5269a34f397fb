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
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Failure {
    /// The disk is empty, but formatting is not allowed, because it is expected to contain data.
    Empty,
    /// The disk contains other data.
    NotOurs,
    /// The disk belongs to this other node, or to another cluster.
    WrongOwner(String),
    /// The disk has this unsupported format version.
    OtherVersion(u32),
    /// The disk is smaller than when it was formatted.
    Resized,
    /// Both copies of the superblock in the log's partition are unreadable.
    SuperblockLost,
    /// The hard state is unreadable: the node does not know what it has promised.
    HardStateLost,
    /// A record that may have been acknowledged is damaged.
    Damaged(Damage),
    /// The disk reported an error. It is unknown which of the latest writes are durable.
    Io(BlockError),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Empty => f.write_str(
                "the disk is empty, and coterie.format=yes is not set: a node that has lost its \
                 disk must not rejoin under its old ID; remove it from the cluster, then add a \
                 new one",
            ),
            Failure::NotOurs => f.write_str("the disk contains other data; attach an empty disk"),
            Failure::WrongOwner(owner) => {
                write!(f, "the disk belongs to {owner}; attach the disk of this node")
            }
            Failure::OtherVersion(version) => {
                write!(
                    f,
                    "the disk has format {version}, which this version does not support; attach \
                     an empty disk"
                )
            }
            Failure::Resized => f.write_str(
                "the size of the disk has changed since it was formatted; restore the \
                 original size",
            ),
            Failure::SuperblockLost => write!(
                f,
                "both copies of the superblock of the replicated log are damaged, so the log \
                 cannot be found; {REPLACE}"
            ),
            Failure::HardStateLost => write!(
                f,
                "the hard state is damaged, in both copies, so this node does not know how it \
                 voted; {REPLACE}"
            ),
            Failure::Damaged(damage) => write!(
                f,
                "{damage}, in both copies, and this node may have acknowledged it; {REPLACE}"
            ),
            Failure::Io(error) => write!(f, "{error}"),
        }
    }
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
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotError {
    /// The current snapshot is at least as recent.
    NotNewer,
    /// Another snapshot is being written.
    UnderWay,
    /// No snapshot is being written, or it is finished already.
    NotBegun,
    /// The data or the configuration is too large.
    TooLarge,
    /// The queue is full: retry after the next [`crate::Output::SnapshotStored`].
    Busy,
    /// The snapshot is already being completed.
    TooLate,
    /// The log does not reach back to the previous snapshot.
    NothingBefore,
    /// The store is not ready, or has stopped.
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
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadError {
    /// There is no such durable record, or it was removed; or the snapshot has no such offset.
    Absent,
    /// Too many reads are pending.
    Busy,
    /// The store is not ready, or has stopped.
    NotReady,
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            SnapshotError::NotNewer => "a snapshot that is as recent exists",
            SnapshotError::UnderWay => "another snapshot is being written",
            SnapshotError::NotBegun => "no snapshot is being written",
            SnapshotError::TooLarge => "the snapshot does not fit on the disk",
            SnapshotError::Busy => "too many snapshot writes are pending; retry later",
            SnapshotError::TooLate => "the snapshot is already being completed",
            SnapshotError::NothingBefore => "the log does not reach back to the previous snapshot",
            SnapshotError::NotReady => "the disk is not ready",
        })
    }
}

impl core::error::Error for SnapshotError {}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ReadError::Absent => "not found",
            ReadError::Busy => "too many pending reads; retry later",
            ReadError::NotReady => "the disk is not ready",
        })
    }
}

impl core::error::Error for ReadError {}
