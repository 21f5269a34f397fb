//! The live records of the signature log: those that a restart needs, and that are rewritten before the log
//! is compacted.
//!
//! A stable checkpoint makes the records of all sequence numbers up to it obsolete (OSDI '99, section 4.3), a
//! new view those of earlier view changes, and a later record of a sequence number an earlier one. What
//! remains is small: the window, one certificate and one view.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bft::{Record, Sequence};
use bytes::Bytes;
use ledger::Decision;

/// Record kinds in the signature log.
pub(super) mod kind {
    /// A [`bft::Record`].
    pub(crate) const SIGNED: u8 = 1;
    /// All records before this one are obsolete. Its content is the epoch of those behind it, unless 0.
    pub(crate) const AGAIN: u8 = 2;
}

/// The header and padding of a record on the disk.
const OVERHEAD_BYTES: usize = 72;

/// How the live records are written again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Form {
    /// As they were. Releases up to 0.2.0 read only this, so it is preferred.
    Whole,
    /// With digests in place of the batches that the entry log has.
    Short,
}

#[derive(Debug)]
struct Live {
    record: Record,
    /// The size of the record on the disk.
    bytes: usize,
    /// How much smaller the record is in the short form.
    saving: usize,
}

/// The live records.
#[derive(Debug, Default)]
pub(super) struct Signing {
    pub(super) epoch: u64,
    /// In log order.
    records: VecDeque<Live>,
    /// Invariant: `bytes` and `saving` are the sums of these fields of all records.
    bytes: usize,
    saving: usize,
    /// Whether a view change is in progress. Its claims must remain provable as they were made, so no record
    /// becomes obsolete meanwhile.
    is_changing: bool,
}

impl Signing {
    pub(super) fn of_epoch(epoch: u64) -> Signing {
        Signing { epoch, ..Signing::default() }
    }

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
            | Record::Voted { .. }
            | Record::Prepared(_)
            | Record::Committed(_)
            | Record::Checkpoint { .. } => self.retain(|old| !replaces(&record, old)),
        }
        self.bytes += length + OVERHEAD_BYTES;
        self.records.push_back(Live { record, bytes: length + OVERHEAD_BYTES, saving: 0 });
    }

    fn retain(&mut self, keeps: impl Fn(&Record) -> bool) {
        self.records.retain(|live| {
            let is_kept = keeps(&live.record);
            if !is_kept {
                self.bytes -= live.bytes;
                self.saving -= live.saving;
            }
            is_kept
        });
    }

    /// A decision is durable in the entry log. Its batch completes a short record, and the records of its
    /// sequence number may be shortened: no other batch can be decided there.
    pub(super) fn note_stored(&mut self, decision: &Decision) {
        let is_its = |live: &&mut Live| number(&live.record) == Some(decision.certificate.sequence);
        for live in self.records.iter_mut().filter(is_its) {
            if let Record::Voted { view, sequence, digest, signature } = live.record
                && digest == decision.batch.digest()
            {
                live.record =
                    Record::Accepted { view, sequence, batch: decision.batch.clone(), signature };
                let bytes = encode(&live.record).1.len() + OVERHEAD_BYTES;
                self.bytes = self.bytes + bytes - core::mem::replace(&mut live.bytes, bytes);
            }
            if let Record::Accepted { batch, .. } = &live.record {
                let saving = batch.length().saturating_sub(size_of_val(&batch.digest()));
                self.saving += saving - core::mem::replace(&mut live.saving, saving);
            }
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.records.len() as u64
    }

    /// The most that all records take on the disk.
    pub(super) fn bytes(&self, form: Form) -> u64 {
        (self.bytes - if form == Form::Short { self.saving } else { 0 }) as u64
    }

    /// All records after a marker, to be appended to the log.
    pub(super) fn encode(&self, form: Form) -> Vec<(u8, Bytes)> {
        let records = self.records.iter().map(|live| match live.record {
            Record::Accepted { view, sequence, ref batch, signature }
                if form == Form::Short && live.saving > 0 =>
            {
                encode(&Record::Voted { view, sequence, digest: batch.digest(), signature })
            }
            _ => encode(&live.record),
        });
        let epoch = if self.epoch == 0 { &[][..] } else { &self.epoch.to_le_bytes() };
        core::iter::once((kind::AGAIN, Bytes::copy_from_slice(epoch))).chain(records).collect()
    }

    /// All records in log order.
    pub(super) fn records(&self) -> Vec<Record> {
        self.records.iter().map(|live| live.record.clone()).collect()
    }
}

/// Encodes a record for the signature log: its kind and its payload.
pub fn encode(record: &Record) -> (u8, Bytes) {
    let mut bytes = Vec::new();
    record.encode(&mut bytes);
    (kind::SIGNED, bytes.into())
}

/// If a record of the signature log makes all earlier ones obsolete, the epoch of those that follow.
pub fn marked_epoch(record: &store::Record) -> Option<u64> {
    (record.kind == kind::AGAIN)
        .then(|| record.payload.first_chunk().map_or(0, |it| u64::from_le_bytes(*it)))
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
        Record::Accepted { sequence, .. }
        | Record::Voted { sequence, .. }
        | Record::Checkpoint { sequence, .. } => Some(*sequence),
        Record::Prepared(proof) | Record::Committed(proof) | Record::Stable(proof) => {
            Some(proof.sequence)
        }
        Record::Left(_) | Record::Entered(_) => None,
    }
}
