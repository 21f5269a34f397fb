//! Outputs: the work that a member gives to its caller.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use base::{LogIndex, NodeId, Term};
use bytes::Bytes;

use crate::message::{HardState, LogEntry, Message, SnapshotMeta};

/// Identifies a write to the disk. Later ones are greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ticket(pub u64);

/// Identifies a request for old entries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FetchId(pub u64);

/// An atomic write to the disk, to be done after all writes with earlier tickets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Persist {
    /// Pass this to [`crate::RaftNode::handle_persisted`].
    pub ticket: Ticket,
    /// The new hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// New consecutive entries. They replace everything on the disk from the first of them on.
    pub entries: Vec<LogEntry>,
}

/// A request for entries that are no longer cached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchRequest {
    /// Pass this to [`crate::RaftNode::handle_fetched`].
    pub id: FetchId,
    /// The first entry.
    pub from: LogIndex,
    /// The last entry that is needed.
    pub to: LogIndex,
    /// Approximate maximum payload; at least one entry must be returned.
    pub max_bytes: usize,
}

/// Work for the caller. Outputs may be carried out immediately, in any order except that writes follow their
/// tickets, and entries are applied in sequence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Send a message, which may be lost.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Write to the disk.
    Persist(Persist),
    /// Apply these committed entries, which follow the previous ones without a gap, then call
    /// [`crate::RaftNode::handle_applied`]. Further entries are only returned after that.
    Apply(Vec<LogEntry>),
    /// Read entries from the disk.
    Fetch(FetchRequest),
    /// Read a chunk of the latest snapshot from the disk, then call
    /// [`crate::RaftNode::handle_snapshot_part`].
    FetchSnapshot {
        /// Pass this to that call.
        id: FetchId,
        /// The receiver. All chunks for one follower should come from the same snapshot, as long as that
        /// exists.
        peer: NodeId,
        /// Offset of the chunk.
        offset: u64,
        /// Maximum size of the chunk.
        max_bytes: usize,
    },
    /// Store a chunk of a received snapshot after the previous ones; a chunk at offset 0 starts over. Then
    /// call [`crate::RaftNode::handle_snapshot_stored`]. After the last chunk, verify the snapshot and
    /// install it after all earlier writes, in place of the log up to its end; then call
    /// [`crate::RaftNode::handle_snapshot_installed`], or [`crate::RaftNode::handle_snapshot_refused`] if it
    /// is damaged.
    StoreSnapshot {
        /// Metadata of the snapshot.
        meta: Box<SnapshotMeta>,
        /// Total size of the snapshot.
        total_bytes: u64,
        /// Offset of the chunk.
        offset: u64,
        /// The chunk.
        bytes: Bytes,
    },
    /// Overwrite the damaged entry of this index and term with this copy, after all earlier writes. Then call
    /// [`crate::RaftNode::handle_repaired`] when it is durable, or [`crate::RaftNode::handle_repair_failed`]
    /// if it does not match the original entry.
    Repair(LogEntry),
    /// Replace the state with that of the installed snapshot. It includes all entries that were given out
    /// before and are not applied yet.
    RestoreState {
        /// Metadata of the snapshot.
        meta: Box<SnapshotMeta>,
    },
    /// The read may be answered once all entries up to `index` are applied.
    ReadReady {
        /// The caller's ID of the read.
        context: u64,
        /// The read index.
        index: LogIndex,
    },
    /// The read failed: retry it with a new ID.
    ReadFailed {
        /// The caller's ID of the read.
        context: u64,
    },
    /// Something happened that operators should know.
    Event(Event),
}

/// An event for operators.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// This member started an election.
    Standing {
        /// The term of the election.
        term: Term,
    },
    /// The leader of a term became known; may be this member.
    Leader {
        /// The term.
        term: Term,
        /// The leader.
        leader: NodeId,
    },
    /// This member is no longer the leader or a candidate.
    SteppedDown {
        /// Its current term.
        term: Term,
        /// The reason.
        reason: StepDown,
    },
    /// A new configuration was appended to the log, and has taken effect.
    MembershipChanged {
        /// Its index.
        index: LogIndex,
        /// Number of voters.
        voters: usize,
        /// Number of learners.
        learners: usize,
        /// Whether decisions also need a majority of the previous voters.
        is_joint: bool,
    },
    /// A snapshot was installed, and the log continues after it.
    SnapshotInstalled {
        /// The last entry of the snapshot.
        index: LogIndex,
    },
    /// A received snapshot was damaged.
    SnapshotRefused {
        /// The last entry of the snapshot.
        index: LogIndex,
    },
    /// This leader started a leadership transfer.
    Transferring {
        /// The current term.
        term: Term,
        /// The next leader.
        to: NodeId,
    },
    /// The target of a leadership transfer did not start an election in time, so this leader continues.
    TransferFailed {
        /// The current term.
        term: Term,
        /// The target.
        to: NodeId,
    },
    /// An entry is damaged on this member's disk.
    Damaged {
        /// Its index.
        index: LogIndex,
    },
    /// A damaged entry was overwritten with an intact copy.
    Repaired {
        /// Its index.
        index: LogIndex,
    },
    /// All other members have answered, and none has an intact copy: no later entries can be applied.
    Nowhere {
        /// Its index.
        index: LogIndex,
    },
    /// A damaged entry was proven not to be committed, and the log was truncated there.
    Discarded {
        /// Its index.
        index: LogIndex,
    },
    /// The state that was lost with a snapshot was recovered from another member.
    StateRecalled {
        /// The last entry of the lost snapshot.
        index: LogIndex,
    },
    /// The leader has another entry with the same index and term, or another one in place of a committed one.
    /// Some member has lost state, and the two logs cannot both be right: the caller must stop this member.
    Diverged {
        /// The index of the entry.
        index: LogIndex,
    },
    /// The heartbeats of the leader have stopped.
    LeaderLost {
        /// The term of the leader.
        term: Term,
    },
}

/// Why a member is no longer the leader or a candidate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepDown {
    /// Another member has a later term.
    LaterTerm,
    /// Another member is the leader of this term.
    OtherLeader,
    /// It did not hear from a majority for too long.
    NoQuorum,
    /// It was not elected in time.
    NotElected,
    /// A disk write takes too long.
    DiskStalled,
    /// It is no longer a voter.
    Removed,
    /// An entry is damaged on its disk, and no other member has supplied an intact copy.
    Damaged,
    /// The caller has suspended it.
    Suspended,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Standing { term } => write!(f, "starting an election for term {term}"),
            Event::Leader { term, leader } => {
                write!(f, "node {leader} is the leader of term {term}")
            }
            Event::SteppedDown { term, reason } => {
                let reason = match reason {
                    StepDown::LaterTerm => "another node has a later term",
                    StepDown::OtherLeader => "another node is the leader",
                    StepDown::NoQuorum => "lost contact with the majority",
                    StepDown::NotElected => "the election timed out",
                    StepDown::DiskStalled => "the disk does not respond",
                    StepDown::Suspended => "this node may not take part",
                    StepDown::Removed => "no longer a voter",
                    StepDown::Damaged => {
                        "a log entry is damaged, and no other node has supplied a copy"
                    }
                };
                write!(f, "stepped down in term {term}: {reason}")
            }
            Event::Diverged { index } => {
                write!(f, "entry {index} differs from the leader's, although it must not")
            }
            Event::MembershipChanged { index, voters, learners, is_joint } => {
                let also = if *is_joint { " (joint with the previous ones)" } else { "" };
                write!(
                    f,
                    "membership changed by entry {index}: {voters} voters{also}, {learners} \
                     learners"
                )
            }
            Event::SnapshotInstalled { index } => {
                write!(f, "installed the snapshot up to entry {index}")
            }
            Event::SnapshotRefused { index } => {
                write!(f, "rejected a damaged snapshot up to entry {index}")
            }
            Event::Transferring { term, to } => {
                write!(f, "transferring leadership of term {term} to node {to}")
            }
            Event::TransferFailed { term, to } => {
                write!(f, "leadership transfer to node {to} timed out in term {term}")
            }
            Event::Damaged { index } => write!(f, "entry {index} is damaged on this node's disk"),
            Event::Repaired { index } => write!(f, "entry {index} is repaired"),
            Event::Nowhere { index } => {
                write!(
                    f,
                    "entry {index} is damaged on this node's disk, and no other node has an \
                     intact copy"
                )
            }
            Event::Discarded { index } => {
                write!(
                    f,
                    "discarded the log from entry {index} on: it is damaged, and a majority never \
                     stored it, so it was never committed"
                )
            }
            Event::StateRecalled { index } => {
                write!(f, "recovered the state of the damaged snapshot up to entry {index}")
            }
            Event::LeaderLost { term } => write!(f, "no heartbeat from the leader of term {term}"),
        }
    }
}
