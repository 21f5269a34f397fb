//! Handles the outputs of the two logs on the disk.

use alloc::format;

use base::Instant;
use log::Level;
use service::Effect;

use crate::{LedgerService, verifying};

impl LedgerService {
    pub(crate) fn take_from_signed(&mut self, output: store::Output, now: Instant) {
        match output {
            store::Output::Request(request) => {
                self.outputs.push_back(Effect::Disk(self.signed.outward(request)));
            }
            store::Output::Recovered(found) => {
                self.outputs.push_back(Effect::Signed(Some(found.last_index.0)));
                self.signed.note_found(found);
                self.load(now);
            }
            store::Output::Persisted(ticket) => self.note_signed_durable(ticket, now),
            store::Output::Read(_, records) => self.load_records(records, now),
            other => self.handle_store_error(other),
        }
    }

    pub(crate) fn take_from_entries(&mut self, output: store::Output, now: Instant) {
        match output {
            store::Output::Request(request) => {
                self.outputs.push_back(Effect::Disk(self.entries.outward(request)));
            }
            store::Output::Recovered(found) => {
                self.entries.note_found(found);
                self.load(now);
            }
            store::Output::Persisted(ticket) => self.note_entries_durable(ticket),
            store::Output::Read(_, records) if self.loading.is_some() => {
                self.load_records(records, now);
            }
            store::Output::Read(verifying::QUESTION, records) => self.take_verified(records, now),
            store::Output::Read(id, records) => self.answer_from(id, records),
            other => self.handle_store_error(other),
        }
    }

    fn handle_store_error(&mut self, output: store::Output) {
        match output {
            store::Output::Damaged(damage) => self.log(Level::Error, format!("{damage}")),
            store::Output::Failed(failure) => self.stop(format!("{failure}")),
            // There are no snapshots, and records are not repaired.
            store::Output::Request(_)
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
        self.signed.note_durable(ticket);
        self.outputs.push_back(Effect::Signed(Some(self.signed.store.status().durable_last.0)));
        let Some(replica) = &mut self.replica else { return };
        while let Some((_, ticket)) = replica.tickets.pop_front_if(|(at, _)| *at <= ticket) {
            replica.bft.handle_persisted(ticket, now);
        }
        if let Some((_, first)) = replica.renewal.take_if(|(at, _)| *at <= ticket)
            && let Err(error) = self.signed.store.compact(first)
        {
            // Nothing is lost: compaction is tried again when more records are obsolete.
            self.log(Level::Warn, format!("the signature log could not be compacted: {error:?}"));
        }
    }

    fn note_entries_durable(&mut self, ticket: u64) {
        self.entries.note_durable(ticket);
        let last = self.entries.store.status().durable_last;
        let Some(replica) = &mut self.replica else { return };
        replica.history.note_durable(last);
        while let Some((_, sequence, digest)) =
            replica.checkpoints.pop_front_if(|(at, ..)| *at <= ticket)
        {
            replica.bft.handle_checkpoint(sequence, digest);
        }
    }
}
