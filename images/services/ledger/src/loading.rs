//! Startup: reads the signature log, then the entry log, each from start to end. Blocks that had to wait
//! for a repaired one are then read again.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::{Instant, LogIndex, limits};
use bft::Sequence;
use bytes::Bytes;
use crypto::Keyring;
use ledger::{Archived, Decision, Gateway, Ledger, PruneRequest, Pruned};
use log::Level;
use store::{Record, Recovered};

use super::disk_log::VERIFIED;
use super::forecast::Pace;
use super::history::History;
use super::reading::Reads;
use super::repair::Repair;
use super::signing::{Signing, kind, marked_epoch};
use super::{Damage, LedgerService, Participant};

/// ID of the reads during startup; there is one at a time.
const QUESTION: u64 = 0;
/// Size of each read. Other services wait while it is processed.
const READ_BYTES: usize = 64 * 1024;

/// Startup in progress.
#[derive(Debug)]
pub(super) struct Loading {
    /// Whether the signature log has been read, and the entry log is next.
    is_at_entries: bool,
    last: LogIndex,
    next: LogIndex,
    /// Number of times that the node has started.
    epoch: u64,
    signing: Signing,
    /// Whether a record of the signature log that may still matter is lost.
    is_damaged: bool,
    founders: Keyring,
    ledger: Ledger,
    /// The last decision to prune, which this node may not have followed yet.
    pruning: Option<PruneRequest>,
    /// Certificates of the last window of decisions.
    decided: VecDeque<bft::Record>,
    history: History,
    copies: BTreeMap<Sequence, Bytes>,
}

impl LedgerService {
    /// One of the logs was recovered. Reading starts when both are.
    pub(super) fn load(&mut self, now: Instant) {
        let [Some(signed), Some(entries)] = [&self.signed.found, &self.entries.found] else {
            return;
        };
        if self.reason.is_some() {
            return;
        }
        let is_fresh = signed.is_fresh && entries.is_fresh;
        self.loading = Some(Loading {
            is_at_entries: false,
            last: signed.last_index,
            next: signed.first_index,
            epoch: signed.epoch,
            signing: Signing::default(),
            is_damaged: false,
            founders: self.membership.founders.clone(),
            pruning: None,
            ledger: Ledger::new(self.keyring.clone()),
            decided: VecDeque::new(),
            history: History::default(),
            copies: BTreeMap::new(),
        });
        if is_fresh {
            self.log(Level::Info, "formatted an empty ledger partition".into());
        }
        self.read_on(now);
    }

    fn read_on(&mut self, now: Instant) {
        let Some(loading) = &mut self.loading else { return };
        if loading.next > loading.last {
            match self.entries.found.take() {
                Some(found) => loading.turn_to_entries(&found),
                None => match loading.history.replayable(Some(loading.ledger.applied().0 + 1)) {
                    Some(it) => {
                        loading.next = LogIndex(it.start);
                        loading.last = LogIndex(it.end - 1);
                    }
                    None => return self.begin(now),
                },
            }
        }
        let next = loading.next;
        let last = loading.last;
        if next > last {
            return self.read_on(now);
        }
        let log = if loading.is_at_entries { &mut self.entries } else { &mut self.signed };
        if let Err(error) = log.store.read(QUESTION, next, last, READ_BYTES) {
            self.stop(format!("record {next} cannot be read: {error}"));
        }
    }

    /// Processes the next records; there are none if the next one is damaged.
    pub(super) fn load_records(&mut self, records: Vec<Record>, now: Instant) {
        let Some(loading) = &mut self.loading else { return };
        if records.is_empty() {
            loading.note_damage();
            loading.next = loading.next.next();
        }
        for record in records {
            if loading.take(record).is_none() {
                loading.note_damage();
            }
            loading.next = loading.next.next();
        }
        self.read_on(now);
    }

    /// Everything has been read: starts the replica in its previous state.
    fn begin(&mut self, now: Instant) {
        let Some(loading) = self.loading.take() else { return };
        let Loading {
            epoch, signing, is_damaged, ledger, decided, history, copies, pruning, ..
        } = loading;
        let applied = ledger.applied();
        let length = ledger.length();
        self.keyring = ledger.keyring().clone();
        // The node has signed in no epoch whose beginning was not on its disk.
        let is_whole = history.catalog.damaged().is_empty() && history.catalog.last() <= applied.0;
        let up_to = if is_whole { self.keyring.epoch() } else { u64::MAX };
        if let count @ 1.. = history.catalog.damaged().len() {
            self.log(Level::Error, format!("damaged records in the entry log: {count}"));
        }
        self.warn_of_space();
        let mut repair = Repair::default();
        if history.catalog.last().max(applied.0) > 0 || !history.catalog.damaged().is_empty() {
            repair.wake(now);
        }
        self.replica = Some(Participant {
            bft: None,
            handover: None,
            certifier: Default::default(),
            consenting: None,
            prover: Default::default(),
            survey: None,
            pruner: Default::default(),
            pace: Pace::new(length, now),
            ledger,
            gateway: Gateway::new(self.id, epoch),
            copies,
            incoming: Vec::new(),
            history,
            reads: Reads::new(epoch),
            repair,
            verification: None,
            signing,
            renewal: None,
            damage: if is_damaged { Damage::Abstaining { up_to } } else { Damage::None },
            tickets: VecDeque::new(),
            checkpoints: VecDeque::new(),
            full: None,
            equivocated: None,
        });
        if let Some(replica) = self.replica.as_mut().filter(|_| length > 0) {
            replica.prover.note_entries(now);
        }
        self.resume_pruning(pruning, now);
        self.begin_epoch(decided.into(), now);
        let view = self.bft().map_or(0, |bft| bft.status().view.0);
        self.log(Level::Info, format!("{length} entries in {applied} batches, view {view}"));
    }
}

impl Loading {
    /// The signature log has been read; continues with the entry log.
    fn turn_to_entries(&mut self, found: &Recovered) {
        self.is_at_entries = true;
        self.next = found.first_index;
        self.last = found.last_index;
    }

    /// The next record is lost. The entry log contains no votes, and other nodes have its blocks.
    fn note_damage(&mut self) {
        match self.is_at_entries {
            true => _ = self.history.catalog.lose(self.next.0),
            false => self.is_damaged = true,
        }
    }

    /// Processes a record; `None` if it is invalid.
    fn take(&mut self, record: Record) -> Option<()> {
        if self.is_at_entries {
            return self.take_archived(record);
        }
        match record.kind {
            kind::SIGNED => {
                let length = record.payload.len();
                self.signing.log(bft::Record::decode(&record.payload).ok()?, length);
            }
            // Earlier damage is obsolete, too.
            _ => {
                self.signing = Signing::of_epoch(marked_epoch(&record)?);
                self.is_damaged = false;
            }
        }
        Some(())
    }

    fn take_archived(&mut self, record: Record) -> Option<()> {
        let archived = Archived::decode(record.kind, &record.payload).ok()?;
        self.history.catalog.add(record.index.0, &archived);
        match archived {
            Archived::Decision { decision, is_clean } => {
                self.pruning = PruneRequest::find(&decision.batch).or(self.pruning.take());
                self.take_decision(&decision, is_clean || record.term == VERIFIED)
            }
            Archived::Checkpoint(proof) => self.copies = self.copies.split_off(&proof.sequence),
            Archived::State { state, .. } => {
                let ledger = Ledger::restore(&state, self.ledger.keyring().clone()).ok()?;
                self.history.skip(&mut self.ledger, ledger);
                self.copies.retain(|at, _| *at > self.ledger.base());
                self.copies.insert(self.ledger.applied(), state);
            }
            Archived::Void(_) => {}
            Archived::Pruned(pruned) => self.take_pruned(pruned)?,
        }
        Some(())
    }

    /// The blocks after the pruned ones come earlier in the log, and are read again at its end.
    fn take_pruned(&mut self, pruned: Arc<Pruned>) -> Option<()> {
        let before = self.ledger.applied();
        self.history.prune(&mut self.ledger, pruned, &self.founders)?;
        let after = self.ledger.applied();
        if after > before {
            self.decided.clear();
            self.copies.clear();
            if after.0.is_multiple_of(limits::BFT_CHECKPOINT_EVERY) && after > self.ledger.base() {
                self.copies.insert(after, self.ledger.snapshot());
            }
        }
        Some(())
    }

    /// Executes a decision if it is the next one, of the ledger or of a gap.
    fn take_decision(&mut self, decision: &Decision, is_clean: bool) {
        let number = decision.certificate.sequence;
        self.signing.note_stored(decision);
        if number != self.ledger.applied().next() {
            return self.history.fill(decision, is_clean);
        }
        self.history.positions.add(
            number.0,
            &decision.batch,
            &self.ledger.apply_stored(decision, is_clean),
        );
        if self.ledger.base() == number {
            self.history.lineage.note(&self.ledger);
            self.decided.clear();
            return self.copies.clear();
        }
        if number.0.is_multiple_of(limits::BFT_CHECKPOINT_EVERY) {
            self.copies =
                self.copies.split_off(&Sequence(number.0.saturating_sub(limits::BFT_WINDOW)));
            self.copies.insert(number, self.ledger.snapshot());
        }
        if self.decided.len() as u64 == limits::BFT_WINDOW {
            self.decided.pop_front();
        }
        self.decided.push_back(bft::Record::Committed(decision.certificate.clone()));
    }
}
