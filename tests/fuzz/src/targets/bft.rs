//! What replicas that may lie say to each other, and what one finds on its disk.

use base::limits;
use bft::{Batch, Message, Record};
use bytes::Bytes;

pub(super) fn run(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    if let Ok(record) = Record::decode(&bytes) {
        let mut written = Vec::new();
        record.encode(&mut written);
        assert_eq!(written, bytes, "{record:?}");
    }
    if let Ok(message) = ledger::Exchange::decode(&bytes) {
        assert_eq!(message.encode(), bytes, "{message:?}");
    }
    if let Some(change) = ledger::Change::read(&[b"cot-next", &bytes[..]].concat()) {
        assert_eq!(change.seal()[8..], bytes, "{change:?}");
    }
    if let Some(consent) = ledger::Consent::read(&[b"cot-once", &bytes[..]].concat()) {
        assert_eq!(consent.seal()[8..], bytes, "{consent:?}");
    }
    if let Some(pruning) = ledger::PruneRequest::read(&[b"cot-trim", &bytes[..]].concat()) {
        assert_eq!(pruning.seal()[8..], bytes, "{pruning:?}");
    }
    if let Some(ancestry) = ledger::Ancestry::read(&[b"cot-from", &bytes[..]].concat()) {
        assert_eq!(ancestry.seal()[8..], bytes, "{ancestry:?}");
    }
    if let Ok(text) = str::from_utf8(&bytes) {
        assert!(ledger::Tile::parse(text).is_none_or(|tile| tile.subtrees().count() <= 256));
        assert!(ledger::NoteKey::parse(text).is_none_or(|key| text.starts_with(&key.name)));
    }
    if let Some(Ok(archived)) =
        bytes.first().map(|kind| ledger::Archived::decode(*kind, &bytes.slice(1..)))
    {
        assert_eq!(archived.encode(), (bytes[0], bytes.slice(1..)), "{archived:?}");
    }
    let Ok(message) = Message::decode(&bytes) else { return };
    match &message {
        Message::PrePrepare { batch, .. }
        | Message::Committed { batch, .. }
        | Message::Batch { batch, .. } => check(batch),
        _ => {}
    }
    let mut written = Vec::new();
    message.encode(&mut written);
    assert_eq!(written, bytes, "{message:?}");
}

fn check(batch: &Batch) {
    assert!(batch.requests().len() <= limits::BFT_BATCH_MAX_REQUESTS);
    assert!(batch.length() <= limits::BFT_BATCH_MAX_BYTES);
    assert_eq!(Batch::new(batch.requests().to_vec()).digest(), batch.digest());
}
