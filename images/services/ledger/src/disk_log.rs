//! An append-only log on a partition of the disk: a store, and the position of its end.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::{ClusterId, Instant, LogIndex, NodeId, Term};
use block::{BlockCompletion, BlockRequest};
use bytes::Bytes;
use pool::Pool;
use store::{Record, Recovered, Store};

use super::region::Part;

/// All records have the same term, because none is ever replaced.
const TERM: Term = Term(1);
/// Maximum overhead of a record: a header, and partially used sectors at both ends.
const RECORD_MAX_BYTES: u64 = 64 + 2 * block::SECTOR_BYTES as u64;

/// An append-only log on a partition.
#[derive(Debug)]
pub(super) struct Log {
    part: Part,
    pub(super) store: Store,
    /// What recovery found, until it has been read.
    pub(super) found: Option<Recovered>,
    next: LogIndex,
    issued: u64,
    durable: u64,
}

/// The records do not fit; nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Full;

impl Log {
    /// Creates a log, which starts to read its partition. The buffers in `blocks` are used for its disk
    /// requests only.
    pub(super) fn new(
        (node, cluster): (NodeId, ClusterId),
        part: Part,
        blocks: Pool,
        may_format: bool,
    ) -> Result<Log, String> {
        let config = store::Config {
            cluster,
            node,
            capacity_sectors: part.sectors(),
            wanted_kinds: &[],
            may_format,
            has_snapshots: false,
            others: Vec::new(),
        };
        let store = Store::new(config, blocks).map_err(|error| format!("{error}"))?;
        Ok(Log { part, store, found: None, next: LogIndex(1), issued: 0, durable: 0 })
    }

    /// Recovery is finished: new records follow those that were found.
    pub(super) fn note_found(&mut self, recovered: Recovered) {
        self.next = recovered.last_index.next();
        self.found = Some(recovered);
    }

    pub(super) fn outward(&self, request: BlockRequest) -> BlockRequest {
        self.part.outward(request)
    }

    /// Handles a disk completion; returns it if it does not belong to this log.
    pub(super) fn handle_completion(
        &mut self,
        completion: BlockCompletion,
        now: Instant,
    ) -> Result<(), BlockCompletion> {
        let completion = self.part.inward(completion)?;
        self.store.handle_completion(completion, now);
        Ok(())
    }

    /// Appends records in one write, and returns the index of the first.
    pub(super) fn append(&mut self, records: Vec<(u8, Bytes)>) -> Result<LogIndex, Full> {
        let indices = (self.next.0..).map(LogIndex);
        let records: Vec<Record> = indices
            .zip(records)
            .map(|(index, (kind, payload))| Record { index, term: TERM, kind, payload })
            .collect();
        let (first, count) = (self.next, records.len() as u64);
        self.store.persist(self.issued + 1, None, records).map_err(|_| Full)?;
        self.issued += 1;
        self.next = LogIndex(first.0 + count);
        Ok(first)
    }

    /// All writes up to this one are durable.
    pub(super) fn note_durable(&mut self, ticket: u64) {
        self.durable = self.durable.max(ticket);
    }

    /// The last write that was issued.
    pub(super) fn issued(&self) -> u64 {
        self.issued
    }

    /// The last write that is durable.
    pub(super) fn durable(&self) -> u64 {
        self.durable
    }

    /// Maximum payload of a single record that still fits.
    pub(super) fn room(&self) -> u64 {
        let (slots, bytes) = self.store.room();
        if slots == 0 { 0 } else { bytes.saturating_sub(RECORD_MAX_BYTES) }
    }

    pub(super) fn check_invariants(&self) {
        self.store.check_invariants();
        assert!(self.durable <= self.issued);
    }
}
