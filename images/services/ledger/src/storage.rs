//! Handles the outputs of the two logs on the disk.

use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;

use base::{Instant, LogIndex, NodeId, limits};
use ledger::Decision;
use log::Level;
use service::{Effect, RequestId, SigningEffect};
use store::Record;

use crate::query::Read;
use crate::{Damage, LedgerService};

/// Why records of the entry log are read.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// For the entry at this position.
    Entry { read: Read, position: u64 },
    /// For a peer, from this block on.
    Blocks { peer: NodeId, first: u64 },
    /// To execute blocks that have waited for a repaired one.
    Replay,
    /// For the Merkle tree, or for a compact proof.
    Proof,
    /// For `bft verify`, which has asked for this record.
    Verification(u64),
    /// To summarize the blocks that are to be pruned.
    Survey,
    /// For the archive of this client.
    Export(RequestId),
}

/// Records of consensus that are being written to the signature log.
#[derive(Debug)]
pub(crate) struct PendingPersist {
    /// The write that has to be durable first.
    pub(crate) write: u64,
    pub(crate) ticket: bft::Ticket,
}

/// A checkpoint whose entries are being written to the entry log.
#[derive(Debug)]
pub(crate) struct PendingCheckpoint {
    /// The write that has to be durable first.
    pub(crate) write: u64,
    pub(crate) sequence: bft::Sequence,
    pub(crate) digest: crypto::Digest,
}

impl LedgerService {
    pub(crate) fn take_from_signed(&mut self, output: store::Output, now: Instant) {
        match output {
            store::Output::Request(request) => {
                self.outputs.push_back(Effect::Disk(self.signed.outward(request)));
            }
            store::Output::Recovered(found) => {
                self.outputs
                    .push_back(Effect::Signing(SigningEffect::Signed(Some(found.last_index.0))));
                self.signed.note_found(found, now);
                self.load(now);
            }
            store::Output::Persisted(ticket) => self.note_signed_durable(ticket, now),
            store::Output::Read(_, records) => self.load_records(records, now),
            store::Output::Scrubbed(next) => self.signed.note_scrubbed(next, now),
            store::Output::Damaged(damage) => {
                // A running replica has all live records in its memory.
                match self.replica.as_mut().map(|replica| &mut replica.damage) {
                    Some(Damage::Abstaining { .. }) => return,
                    Some(state) => {
                        *state = Damage::Settled;
                        self.have_logs_changed = true;
                    }
                    None => {}
                }
                self.log(Level::Error, format!("in the signature log, {damage}"));
            }
            other => self.handle_store_error(other),
        }
    }

    pub(crate) fn take_from_entries(&mut self, output: store::Output, now: Instant) {
        match output {
            store::Output::Request(request) => {
                self.outputs.push_back(Effect::Disk(self.entries.outward(request)));
            }
            store::Output::Recovered(found) => {
                self.entries.note_found(found, now);
                self.load(now);
            }
            store::Output::Persisted(ticket) => self.note_entries_durable(ticket, now),
            store::Output::Read(_, records) if self.loading.is_some() => {
                self.load_records(records, now);
            }
            store::Output::Read(id, records) => self.take_records(id, records, now),
            store::Output::Scrubbed(next) => self.entries.note_scrubbed(next, now),
            store::Output::Damaged(damage) => {
                if let Some(replica) = &mut self.replica
                    && replica.history.catalog.lose(damage.index.0)
                {
                    replica.repair.wake(now);
                    self.log(Level::Error, format!("in the entry log, {damage}"));
                }
            }
            other => self.handle_store_error(other),
        }
    }

    /// Starts to read the first of these records, and some more. Returns false if it is not durable yet.
    pub(crate) fn read_entries(&mut self, records: Range<u64>, purpose: Purpose) -> bool {
        let id = self.purposes.last().map_or(0, |(id, _)| id + 1);
        let first = LogIndex(records.start);
        let last = LogIndex(records.end - 1);
        let is_begun =
            self.entries.store.read(id, first, last, limits::LEDGER_FETCH_MAX_BYTES).is_ok();
        if is_begun {
            self.purposes.insert(id, purpose);
        }
        is_begun
    }

    /// Passes on the records that were read. There are none if the first is damaged, which the store has
    /// reported before.
    fn take_records(&mut self, id: u64, records: Vec<Record>, now: Instant) {
        let Some((purpose, replica)) = self.purposes.remove(&id).zip(self.replica.as_mut()) else {
            return;
        };
        let blocks =
            || Vec::from_iter(records.iter().filter_map(|it| Decision::decode(&it.payload).ok()));
        match purpose {
            Purpose::Entry { read, position } => self.continue_read(read, position, &blocks(), now),
            Purpose::Blocks { peer, first } => self.send_blocks(peer, first, records),
            Purpose::Replay => replica.repair.take_records(records, now),
            Purpose::Proof => replica.prover.take_blocks(blocks()),
            Purpose::Verification(record) => self.take_verified(record, records, now),
            Purpose::Survey => {
                if let Some(survey) = &mut replica.survey {
                    survey.take_records(records, now);
                }
            }
            Purpose::Export(id) => self.finish_export(id, &records),
        }
    }

    fn handle_store_error(&mut self, output: store::Output) {
        match output {
            store::Output::Failed(failure) => self.stop(format!("{failure}")),
            // There are no snapshots, and only copies of headers are repaired in place.
            store::Output::Request(_)
            | store::Output::Damaged(_)
            | store::Output::Recovered(_)
            | store::Output::Persisted(_)
            | store::Output::Read(..)
            | store::Output::Repaired(_)
            | store::Output::NotRepaired(_)
            | store::Output::Scrubbed(_)
            | store::Output::SnapshotStored { .. }
            | store::Output::SnapshotDurable(_)
            | store::Output::SnapshotRead { .. }
            | store::Output::SnapshotDamaged { .. } => {}
        }
    }

    fn note_signed_durable(&mut self, ticket: u64, now: Instant) {
        self.signed.note_durable(ticket, now);
        self.have_logs_changed = true;
        self.outputs.push_back(Effect::Signing(SigningEffect::Signed(Some(
            self.signed.store.status().durable_last.0,
        ))));
        let Some(replica) = &mut self.replica else { return };
        while let Some(persist) = replica.tickets.pop_front_if(|it| it.write <= ticket) {
            if let Some(bft) = &mut replica.bft {
                bft.handle_persisted(persist.ticket, now);
            }
        }
    }

    fn note_entries_durable(&mut self, ticket: u64, now: Instant) {
        self.entries.note_durable(ticket, now);
        self.have_logs_changed = true;
        let last = self.entries.store.status().durable_last;
        let Some(replica) = &mut self.replica else { return };
        while let Some(written) =
            replica.history.recent.first_entry().filter(|it| *it.key() <= last.0)
        {
            replica.signing.note_stored(&written.remove());
        }
        while let Some(PendingCheckpoint { sequence, digest, .. }) =
            replica.checkpoints.pop_front_if(|it| it.write <= ticket)
        {
            if let Some(bft) = &mut replica.bft {
                bft.handle_checkpoint(sequence, digest);
            }
        }
        self.free_pruned();
        if self.warnings > 0 {
            self.warn_of_space();
        }
        self.finish_handover(now);
    }
}
