//! What a member knows about a peer, what a node knows about its own starts, and whether the two agree.

use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer};
use net::links::Life;
use raft::Promise;

/// Number of its own starts that a node remembers. Older records are compared with the oldest of them.
pub const STARTS_MAX: usize = 16;

/// Encoded size of a [`Record`] or a [`Start`].
pub(super) const RECORD_BYTES: usize = 33;

/// How far a node has certainly come: one of its starts, and what it had made durable by the end of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record {
    /// The start.
    pub life: Life,
    /// Its term, its vote and its acknowledgements in the replicated log.
    pub raft: Promise,
    /// Number of records of what it has signed for the ledger.
    pub signed: u64,
}

/// A start of a node, and what it found on its disk. `signed` is [`UNREADABLE`] if it did not run the ledger.
pub(super) type Start = Record;

/// Stands for the ledger of a start that could not read it, and so has signed nothing.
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

    pub(super) fn encode(&self, writer: &mut Writer<'_>) {
        let Record { life, raft, signed } = *self;
        writer.u32(life.epoch).u32(life.nonce).term(raft.term).log_index(raft.index);
        writer.bool(raft.has_voted).u64(signed);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Record, DecodeError> {
        let life = Life { epoch: reader.u32()?, nonce: reader.u32()? };
        let (term, index, has_voted) = (reader.term()?, reader.log_index()?, reader.bool()?);
        Ok(Record { life, raft: Promise { term, index, has_voted }, signed: reader.u64()? })
    }
}

/// The latest starts of a disk, the oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History(Vec<Start>);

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
        let is_forgotten = self.0.first().is_some_and(|first| first.life.epoch > record.life.epoch);
        let later = match self.0.iter().position(|start| start.life == record.life) {
            Some(position) => &self.0[position + 1..],
            None if is_forgotten => &self.0[..],
            None => return false,
        };
        later.iter().all(|found| found.raft.keeps(record.raft) && found.signed >= record.signed)
    }

    pub(super) fn encode(&self, writer: &mut Writer<'_>) {
        writer.u8(self.0.len() as u8);
        self.0.iter().for_each(|start| start.encode(writer));
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<History, DecodeError> {
        let count = usize::from(reader.u8()?);
        if count > STARTS_MAX {
            return Err(DecodeError);
        }
        let mut history = History::default();
        for _ in 0..count {
            history.push(Record::decode(reader)?);
        }
        Ok(history)
    }
}
