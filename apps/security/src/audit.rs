//! The audit trail: a chain of hashes over all changes of authority.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::record;
use crypto::Digest;

/// So many of the latest records are kept.
pub const RECORDS_KEPT: usize = 256;
/// A longer description is cut, and ends with the hash of the whole.
const TEXT_MAX_BYTES: usize = 240;

/// A change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// Its place in the trail, from 1.
    pub number: u64,
    /// The cluster's date, in milliseconds since 1970.
    pub unix_ms: u64,
    /// Who has made it.
    pub actor: String,
    /// What it is, on one line.
    pub text: String,
    /// SHA-256 of `PREVIOUS NUMBER UNIX_MS ACTOR TEXT`. The hash before the first is 64 zeros.
    pub hash: Digest,
}

record!(Record { number, unix_ms, actor, text, hash });

/// The end of the chain.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Trail {
    /// The latest records, the oldest first.
    pub records: Vec<Arc<Record>>,
    /// The last record whose hash is in the ledger, and the position of that entry; or zeros.
    pub anchor: (u64, u64),
}

record!(Trail { records, anchor } if Vec::len(&records) <= RECORDS_KEPT);

impl Trail {
    /// The number and the hash of the last record.
    pub fn head(&self) -> (u64, Digest) {
        self.records.last().map(|last| (last.number, last.hash)).unwrap_or_default()
    }

    pub(crate) fn append(&mut self, unix_ms: u64, actor: &str, mut text: String) {
        if text.len() > TEXT_MAX_BYTES {
            let end = format!("... sha256:{}", Digest::of(text.as_bytes()));
            text.truncate(text.floor_char_boundary(TEXT_MAX_BYTES - end.len()));
            text += &end;
        }
        let (last, previous) = self.head();
        let number = last.saturating_add(1);
        let hash = Digest::of(format!("{previous} {number} {unix_ms} {actor} {text}").as_bytes());
        if self.records.len() == RECORDS_KEPT {
            self.records.remove(0);
        }
        self.records.push(Arc::new(Record { number, unix_ms, actor: actor.into(), text, hash }));
    }
}
