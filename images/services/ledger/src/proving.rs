//! Reads entries in small steps, to extend the Merkle tree, to make compact proofs, and to search. The tree
//! grows slowly in the background, and at full speed while somebody waits.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Duration, Instant, limits};
use ledger::{Decision, Lookup, Prefix, Tree};
use service::{Effect, RequestId};

use crate::LedgerService;
use crate::compact::{Draft, Entry};
use crate::responses::NOT_HERE;
use crate::searching::Searching;
use crate::storage::Purpose;
use crate::tiles::Gather;

const TICK: Duration = Duration::from_micros(100);
const BACKGROUND_EVERY: Duration = Duration::from_secs(2);
/// The pause while a block is being repaired.
const RETRY_EVERY: Duration = Duration::from_millis(250);

/// The tree, and the proofs and searches that wait for their entries.
#[derive(Debug, Default)]
pub(crate) struct Prover {
    pub(crate) tree: Tree,
    /// The size of the tree that somebody waits for.
    wanted: u64,
    pub(crate) drafts: VecDeque<Draft>,
    /// It follows the tree, from the first search on.
    pub(crate) lookup: Option<Lookup>,
    pub(crate) searches: VecDeque<Searching>,
    pub(crate) gathers: VecDeque<Gather>,
    /// What was last read from the disk.
    pub(crate) blocks: Vec<Decision>,
    pub(crate) is_reading: bool,
    due: Option<Instant>,
}

impl Prover {
    pub(crate) fn due(&self) -> Option<Instant> {
        self.due.filter(|_| !self.is_reading)
    }

    /// The ledger has more entries.
    pub(crate) fn note_entries(&mut self, now: Instant) {
        let at = if self.wanted > self.tree.size() { now } else { now + BACKGROUND_EVERY };
        self.due = Instant::earliest([self.due, Some(at)]);
    }

    pub(crate) fn build_up_to(&mut self, size: u64, now: Instant) {
        if size > self.wanted {
            self.wanted = size;
            self.due = Some(now);
        }
    }

    pub(crate) fn begin(&mut self, draft: Draft, now: Instant) {
        self.drafts.push_back(draft);
        self.due = Some(now);
    }

    pub(crate) fn search(&mut self, search: Searching, now: Instant) {
        self.searches.push_back(search);
        self.due = Some(now);
    }

    pub(crate) fn gather(&mut self, gather: Gather, now: Instant) {
        self.gathers.push_back(gather);
        self.due = Some(now);
    }

    /// Whether the tree has the size that somebody has last waited for.
    pub(crate) fn has_built_all(&self) -> bool {
        self.tree.size() >= self.wanted
    }

    pub(crate) fn cancel(&mut self, id: RequestId) {
        self.drafts.retain(|draft| draft.id != id);
        self.searches.retain(|search| search.read.client() != Some(id));
        self.gathers.retain(|gather| gather.client() != Some(id));
    }

    /// The requests that wait here.
    pub(crate) fn clients(&self) -> impl Iterator<Item = RequestId> {
        let searches = self.searches.iter().filter_map(|it| it.read.client());
        self.drafts
            .iter()
            .map(|it| it.id)
            .chain(searches)
            .chain(self.gathers.iter().filter_map(Gather::client))
    }

    pub(crate) fn prune(&mut self, prefix: &Prefix) {
        self.tree.prune(prefix.entries, &prefix.subtrees);
        self.lookup.iter_mut().for_each(|lookup| lookup.prune(prefix.entries));
    }

    /// Adds an entry to the tree and to the index for searches, where it is the next one.
    fn push(&mut self, entry: &Entry) {
        if entry.position == self.tree.size() + 1 {
            self.tree.push(entry.leaf());
        }
        if let Some(lookup) = self.lookup.as_mut().filter(|it| entry.position == it.size() + 1) {
            lookup.push(&entry.content, entry.time_ms);
        }
    }

    pub(crate) fn take_blocks(&mut self, blocks: Vec<Decision>) {
        self.blocks = blocks;
        self.is_reading = false;
    }
}

impl LedgerService {
    /// Takes the next step if it is due.
    pub(crate) fn prove_on(&mut self, now: Instant) {
        if self.replica.as_ref().and_then(|it| it.prover.due()).is_some_and(|due| due <= now) {
            let due = self.prove_step(now).map(|pause| now + pause);
            if let Some(replica) = &mut self.replica {
                replica.prover.due = due;
            }
        }
    }

    #[cold]
    fn prove_step(&mut self, now: Instant) -> Option<Duration> {
        let replica = self.replica.as_mut()?;
        let prover = &mut replica.prover;
        let length = replica.ledger.length();
        let hashed = prover.tree.size();
        let indexed = prover.lookup.as_ref().map_or(hashed, Lookup::size);
        let is_stored = |position| replica.history.records_for(position).is_some();
        let is_wanted = hashed < prover.wanted.min(length);
        let is_tree_first = is_wanted && is_stored(hashed + 1);
        if !prover.drafts.is_empty() && !is_tree_first {
            return self.continue_draft();
        } else if !prover.gathers.is_empty() {
            return self.continue_gather(now).map(|()| TICK);
        } else if prover.searches.front().is_some_and(|it| it.is_ready(indexed, now)) {
            return self.continue_search(now).map(|()| TICK);
        }
        let next = if is_tree_first { hashed + 1 } else { indexed + 1 };
        let is_urgent = is_wanted || indexed < hashed;
        if !is_stored(next) {
            prover.blocks = Vec::new();
            let pause = if is_urgent { RETRY_EVERY } else { BACKGROUND_EVERY };
            return (next <= length).then_some(pause);
        }
        let entries = self.entries_from(next)?;
        let replica = self.replica.as_mut()?;
        for entry in &entries {
            replica.prover.push(entry);
        }
        replica.certifier.wake(now);
        replica.reads.note_hashed();
        Some(if is_urgent || entries.is_empty() { TICK } else { BACKGROUND_EVERY })
    }

    fn continue_draft(&mut self) -> Option<Duration> {
        let next = self.replica.as_ref()?.prover.drafts.front()?.next();
        let entries = next.and_then(|next| self.entries_from(next));
        let prover = &mut self.replica.as_mut()?.prover;
        if let Some(entries) = entries {
            let draft = prover.drafts.front_mut()?;
            for entry in &entries {
                draft.take(entry);
            }
        } else {
            let draft = prover.drafts.pop_front()?;
            self.outputs.push_back(Effect::Respond(
                draft.id,
                draft.finish(&prover.tree).unwrap_or(NOT_HERE),
            ));
        }
        Some(TICK)
    }

    /// Some entries from this position on. There are none while the disk is read; `None` if it lacks them.
    pub(crate) fn entries_from(&mut self, first: u64) -> Option<Vec<Entry>> {
        let replica = self.replica.as_mut()?;
        let mut entries = Vec::new();
        let mut bytes = 0;
        while entries.len() < limits::LEDGER_REQUEST_MAX_ENTRIES / 2
            && bytes < limits::LEDGER_ENTRY_MAX_BYTES
            && let Some(more) =
                replica.history.entries(first + entries.len() as u64, &replica.prover.blocks)
        {
            bytes += more.iter().map(|entry| entry.content.len()).sum::<usize>();
            entries.extend(more.into_iter().filter(|entry| entry.position >= first));
        }
        if entries.is_empty() {
            let records = replica.history.records_for(first)?;
            self.replica.as_mut()?.prover.is_reading = self.read_entries(records, Purpose::Proof);
        }
        Some(entries)
    }
}
