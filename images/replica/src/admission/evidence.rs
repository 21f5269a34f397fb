//! What a member knows about a peer, what a node knows about its own starts, and whether the two agree.

use alloc::vec::Vec;

use base::codec::{List, record};
use net::links::Life;
use raft::Promise;

/// Number of its own starts that a node remembers. Older records are compared with the oldest of them.
pub const STARTS_MAX: usize = 16;

/// The starts of a node are numbered in *generations* of so many. An operator who overwrites the disks of all
/// members moves them to the next generation, and so declares void whatever was promised before.
const GENERATION_STARTS: u32 = 1_000_000;

/// The number of the first start in the generation after that of this start. `None` if there is none.
pub fn first_start_of_next_generation(start: u64) -> Option<u32> {
    (u32::try_from(start).ok()? / GENERATION_STARTS + 1).checked_mul(GENERATION_STARTS)
}

/// Encoded size of a [`Record`] or a [`Start`].
pub(super) const RECORD_BYTES: usize = 33;

/// How far a node has certainly come: one of its starts, and what it had made durable by the end of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record {
    /// Identifies the start.
    pub life: Life,
    /// The node's term, its vote and its acknowledgements in the replicated log.
    pub raft: Promise,
    /// Number of records of what the node has signed with its identity.
    pub signed: u64,
}

record!(Record { life as LifeFormat, raft as PromiseFormat, signed });
record!(Life as LifeFormat { epoch, nonce });
record!(Promise as PromiseFormat { term, index, has_voted });

/// A start of a node, and what it found on its disk. `signed` is [`UNREADABLE`] if it could not sign.
pub(super) type Start = Record;

/// Stands for the signature log of a start that could not read it, and so has signed nothing.
pub(super) const UNREADABLE: u64 = u64::MAX;

impl Record {
    /// Adds what another record of the same disk knows.
    pub(super) fn join(self, other: Record) -> Record {
        Record { raft: self.raft.join(other.raft), signed: self.signed.max(other.signed), ..self }
    }

    /// What a start promises by what it has found.
    pub(super) fn of_start(start: Start) -> Record {
        let signed = if start.signed == UNREADABLE { 0 } else { start.signed };
        Record { signed, ..start }
    }
}

/// The latest starts of a disk, the oldest first. Invariant: at most [`STARTS_MAX`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History(Vec<Start>);

record!(History(starts as List::U8(STARTS_MAX)));

impl History {
    /// Adds the present start.
    pub(super) fn push(&mut self, start: Start) {
        if self.0.len() == STARTS_MAX {
            self.0.remove(0);
        }
        self.0.push(start);
    }

    /// The latest start.
    pub(super) fn latest(&self) -> Option<Start> {
        self.0.last().copied()
    }

    /// Whether this disk has everything that the record knows of. The number of starts alone would not do: an
    /// old copy catches up with it by starting a few times, and a copy of a running node's disk has the same.
    pub fn contains(&self, record: Record) -> bool {
        let generation = |life: Life| life.epoch / GENERATION_STARTS;
        if self.latest().is_some_and(|start| generation(start.life) > generation(record.life)) {
            return true;
        }
        let is_forgotten = self.0.first().is_some_and(|first| first.life.epoch > record.life.epoch);
        let later = match self.0.iter().position(|start| start.life == record.life) {
            Some(position) => &self.0[position + 1..],
            None if is_forgotten => &self.0[..],
            None => return false,
        };
        later.iter().all(|found| found.raft.keeps(record.raft) && found.signed >= record.signed)
    }
}
