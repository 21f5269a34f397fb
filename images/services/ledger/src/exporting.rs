//! Hands out the stored blocks, from which the owner makes an archive.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::codec::Codec;
use base64ct::{Base64, Encoding};
use service::{Effect, RequestId, Response};
use store::Record;

use crate::LedgerService;
use crate::responses::{NOT_HERE, gone};
use crate::storage::Purpose;

/// No further export begins while so many reads of the disk are in progress.
const READS_MAX: usize = 16;

impl LedgerService {
    /// What replaces the pruned blocks.
    pub(crate) fn export_pruned(&self) -> Response {
        let pruned = self.replica.as_ref().and_then(|it| it.history.pruned());
        let record = pruned.map_or("null".into(), |it| quoted(&it.to_bytes()));
        Response::Json(format!(r#"{{"pruned_base64":{record}}}"#).into())
    }

    /// Begins to read the blocks from this one on. Returns a response only if there is nothing to read.
    pub(crate) fn export_blocks(&mut self, id: RequestId, first: u64) -> Option<Response> {
        let replica = self.replica.as_ref()?;
        let (history, applied) = (&replica.history, replica.ledger.applied().0);
        if let Some(pruned) = history.pruned().filter(|it| first <= it.prefix.block) {
            return Some(gone("that block is pruned", &pruned.prefix));
        } else if first > applied {
            return Some(page(&[]));
        }
        let found = history.catalog.find(first).filter(|_| self.purposes.len() < READS_MAX);
        let records = found.map(|it| it.start..it.end.min(it.start + 1 + applied - first));
        (!records.is_some_and(|it| self.read_entries(it, Purpose::Export(id)))).then_some(NOT_HERE)
    }

    /// Answers with the records that were read. There are none if the first is damaged.
    pub(crate) fn finish_export(&mut self, id: RequestId, records: &[Record]) {
        let response = if records.is_empty() { NOT_HERE } else { page(records) };
        self.outputs.push_back(Effect::Respond(id, response));
    }
}

fn page(records: &[Record]) -> Response {
    let blocks = Vec::from_iter(records.iter().map(|record| quoted(&record.payload)));
    Response::Json(format!(r#"{{"blocks_base64":[{}]}}"#, blocks.join(",")).into())
}

fn quoted(bytes: &[u8]) -> String {
    format!(r#""{}""#, Base64::encode_string(bytes))
}
