//! The audit trail: a chain of hashes over all changes of authority.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::record;
use crypto::Digest;

/// The number of records that the trail keeps. Older ones are dropped.
pub const RECORDS_KEPT: usize = 256;
/// A longer description is cut, and ends with the hash of the whole.
const TEXT_MAX_BYTES: usize = 240;

/// The record of one change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The place of the record in the trail, from 1.
    pub number: u64,
    /// The cluster's date at the change, in milliseconds since 1970.
    pub unix_ms: u64,
    /// The name of the user who has made the change.
    pub actor: String,
    /// A description of the change. Invariant: one line of at most 240 bytes.
    pub text: String,
    /// SHA-256 of `PREVIOUS NUMBER UNIX_MS ACTOR TEXT`. The hash before the first is 64 zeros.
    pub hash: Digest,
}

record!(Record { number, unix_ms, actor, text, hash });

/// The last record of a trail. The default stands for an empty trail.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Head {
    /// The number of the record, which is also the number of changes so far.
    pub number: u64,
    /// The hash of the record, which covers all earlier records.
    pub hash: Digest,
}

/// Says where the ledger has the hash of a record. The default says that the ledger has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Anchor {
    /// The number of the record.
    pub number: u64,
    /// The position of the entry in the ledger.
    pub position: u64,
}

record!(Anchor { number, position });

/// The end of the chain.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Trail {
    /// The latest records, the oldest first. Invariant: at most [`RECORDS_KEPT`], with consecutive numbers.
    pub records: Vec<Arc<Record>>,
    /// The last record whose hash is in the ledger. Invariant: it is not later than the head.
    pub anchor: Anchor,
}

record!(Trail { records, anchor } if Vec::len(&records) <= RECORDS_KEPT);

impl Trail {
    /// The number and the hash of the last record.
    pub fn head(&self) -> Head {
        self.records
            .last()
            .map(|last| Head { number: last.number, hash: last.hash })
            .unwrap_or_default()
    }

    /// Adds a record of what a user has done at this date, in milliseconds since 1970.
    pub fn append(&mut self, unix_ms: u64, actor: &str, mut text: String) {
        if text.len() > TEXT_MAX_BYTES {
            let end = format!("... sha256:{}", Digest::of(text.as_bytes()));
            text.truncate(text.floor_char_boundary(TEXT_MAX_BYTES - end.len()));
            text += &end;
        }
        let Head { number: last, hash: previous } = self.head();
        let number = last.saturating_add(1);
        let hash = Digest::of(format!("{previous} {number} {unix_ms} {actor} {text}").as_bytes());
        if self.records.len() == RECORDS_KEPT {
            self.records.remove(0);
        }
        self.records.push(Arc::new(Record { number, unix_ms, actor: actor.into(), text, hash }));
    }
}
