//! The live records of the signature log: those that a restart needs, and that are rewritten before the log
//! is compacted.
//!
//! A stable checkpoint makes the records of all sequence numbers up to it obsolete (OSDI '99, section 4.3), a
//! new view those of earlier view changes, and a later record of a sequence number an earlier one. What
//! remains is small: the window, one certificate and one view. When half of the log is in use, the live
//! records are appended again in one write, after a marker. When that is durable, everything before the
//! marker is removed.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bft::{Record, Sequence};
use bytes::Bytes;

use super::kind;

/// The live records.
#[derive(Debug, Default)]
pub(super) struct Signing {
    /// In log order, each with its size.
    records: VecDeque<(Record, usize)>,
    bytes: usize,
    /// Whether a view change is in progress. Its claims must remain provable as they were made, so no record
    /// becomes obsolete meanwhile.
    is_changing: bool,
}

impl Signing {
    /// Adds a record of this size, and removes those that it makes obsolete.
    pub(super) fn log(&mut self, record: Record, length: usize) {
        match &record {
            Record::Stable(proof) if !self.is_changing => {
                let low = proof.sequence;
                self.retain(|old| is_view(old) || number(old).is_some_and(|at| at > low));
            }
            Record::Left(_) | Record::Entered(_) => {
                // What was prepared before is recorded per sequence number.
                self.retain(|old| !is_view(old));
                self.is_changing = matches!(record, Record::Left(_));
            }
            Record::Stable(_)
            | Record::Accepted { .. }
            | Record::Prepared(_)
            | Record::Committed(_)
            | Record::Checkpoint { .. } => self.retain(|old| !replaces(&record, old)),
        }
        self.bytes += length;
        self.records.push_back((record, length));
    }

    fn retain(&mut self, keeps: impl Fn(&Record) -> bool) {
        self.records.retain(|(record, _)| keeps(record));
        self.bytes = self.records.iter().map(|(_, length)| length).sum();
    }

    /// Number of records, and their total size.
    pub(super) fn size(&self) -> (u64, u64) {
        (self.records.len() as u64, self.bytes as u64)
    }

    /// All records after a marker, to be appended to the log.
    pub(super) fn encode(&self) -> Vec<(u8, Bytes)> {
        let again = (kind::AGAIN, Bytes::new());
        core::iter::once(again)
            .chain(self.records.iter().map(|(record, _)| encode(record)))
            .collect()
    }

    /// All records in log order.
    pub(super) fn records(&self) -> Vec<Record> {
        self.records.iter().map(|(record, _)| record.clone()).collect()
    }
}

/// Encodes a record for the signature log: its kind and its payload.
pub fn encode(record: &Record) -> (u8, Bytes) {
    let mut bytes = Vec::new();
    record.encode(&mut bytes);
    (kind::SIGNED, bytes.into())
}

fn is_view(record: &Record) -> bool {
    matches!(record, Record::Left(_) | Record::Entered(_))
}

/// Whether `new` makes the earlier record `old` obsolete: a proposal of the same batch for the same sequence
/// number, or a later certificate for the same sequence number.
fn replaces(new: &Record, old: &Record) -> bool {
    match (new, old) {
        (
            Record::Accepted { sequence, batch, .. },
            Record::Accepted { sequence: at, batch: before, .. },
        ) => sequence == at && batch.digest() == before.digest(),
        (Record::Prepared(new), Record::Prepared(old)) => new.sequence == old.sequence,
        _ => false,
    }
}

/// The sequence number of a record.
fn number(record: &Record) -> Option<Sequence> {
    match record {
        Record::Accepted { sequence, .. } | Record::Checkpoint { sequence, .. } => Some(*sequence),
        Record::Prepared(proof) | Record::Committed(proof) | Record::Stable(proof) => {
            Some(proof.sequence)
        }
        Record::Left(_) | Record::Entered(_) => None,
    }
}
