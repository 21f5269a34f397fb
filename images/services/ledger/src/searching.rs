//! Finds entries by their content or their time, in small steps between the proofs. A node builds the index
//! for this when it is first asked, so a ledger that nobody searches needs no memory for it.

use alloc::format;
use alloc::string::String;
use core::iter::successors;

use base::Instant;
use ledger::{Filter, Lookup, Request};
use service::Response;

use crate::LedgerService;
use crate::compact::empty_page;
use crate::query::{Query, Read, Search};
use crate::responses::gone;
use crate::storage::Purpose;

/// One step looks at so many entries of the index.
const STEP_ENTRIES: u64 = 1 << 18;
/// One step ends when it has examined requests of this size.
const STEP_BYTES: usize = 32 * 1024;

const NO_SUCH_CONTENT: Response = Response::Nothing("there is no entry with this digest");

/// A search in progress.
#[derive(Debug)]
pub(crate) struct Searching {
    pub(crate) read: Read,
    /// Its position moves on.
    search: Search,
    /// It ends here. All entries that were acknowledged before it began are up to this position.
    last: u64,
    /// Whether it has skipped entries that are pruned.
    has_skipped: bool,
}

impl Searching {
    /// Whether it can go on, or has to end.
    pub(crate) fn is_ready(&self, indexed: u64, now: Instant) -> bool {
        self.last <= indexed || self.read.deadline <= now
    }
}

impl LedgerService {
    /// Queues a search, once this node has all entries that were acknowledged before it.
    pub(crate) fn begin_search(&mut self, read: Read, search: Search, now: Instant) {
        let Some(replica) = &mut self.replica else { return };
        let last = replica.ledger.length();
        let prover = &mut replica.prover;
        let lookup =
            prover.lookup.get_or_insert_with(|| Lookup::new(self.seed, self.lookup_bytes_max));
        lookup.prune(replica.history.pruned_entries());
        prover.build_up_to(last, now);
        prover.search(Searching { read, search, last, has_skipped: false }, now);
    }

    /// Takes a step of the first search, which [is ready](Searching::is_ready).
    pub(crate) fn continue_search(&mut self, now: Instant) -> Option<()> {
        let mut it = self.replica.as_mut()?.prover.searches.pop_front()?;
        let Search { filter, limit, .. } = it.search;
        let history = &self.replica.as_ref()?.history;
        let first = history.pruned_entries() + 1;
        it.has_skipped |= it.search.from < first;
        it.search.from = it.search.from.max(first);
        let skipped = history.pruned().filter(|_| it.has_skipped).cloned();
        if it.read.deadline <= now {
            let indexed = self.replica.as_ref()?.prover.lookup.as_ref()?.size();
            self.give_up(it.read.requester, &progress(&it, indexed));
        } else if let Some(from) = self.examine(&mut it) {
            match skipped.filter(|_| from == first && matches!(filter, Filter::Since(_))) {
                Some(pruned) => {
                    self.tell(it.read.requester, gone("that time is pruned", &pruned.prefix))
                }
                None => self.attempt(Read { query: Query::Page { from, limit }, ..it.read }, now),
            }
        } else if it.search.from <= it.last {
            self.replica.as_mut()?.prover.searches.push_front(it);
        } else if let Filter::Since(_) = filter {
            self.tell(it.read.requester, empty_page(it.search.from));
        } else {
            let unknown = skipped.map(|it| gone("no stored entry has this digest", &it.prefix));
            self.tell(it.read.requester, unknown.unwrap_or(NO_SUCH_CONTENT));
        }
        Some(())
    }

    /// Moves a search on, and returns the position of the entry if it has found one. It computes no heads,
    /// and hashes only the candidates, since most of those are read in vain.
    fn examine(&mut self, Searching { search, last, .. }: &mut Searching) -> Option<u64> {
        let replica = self.replica.as_ref()?;
        let (history, prover) = (&replica.history, &replica.prover);
        let (lookup, filter) = (prover.lookup.as_ref()?, search.filter);
        let end = (search.from + STEP_ENTRIES).min(*last);
        let mut bytes = 0;
        while let Some(candidate) = lookup.candidate(filter, search.from, end) {
            search.from = candidate;
            let run = history.positions.find(candidate).filter(|_| bytes < STEP_BYTES)?;
            let Some(block) = history.block(run.block, &prover.blocks) else {
                self.read_candidates(run.block, filter);
                return None;
            };
            let sealed = block.batch.requests().get(run.index)?;
            let (entries, time_ms) = (Request::read(sealed).ok()?.entries, block.batch.time_ms());
            let in_run = |first| lookup.candidate(filter, first, end.min(run.end - 1));
            let found =
                successors(Some(candidate), |position| in_run(position + 1)).find(|position| {
                    filter.matches(&entries[(position - run.first) as usize], time_ms)
                });
            if found.is_some() {
                return found;
            }
            search.from = run.end.min(end + 1);
            bytes += sealed.len();
        }
        search.from = search.from.max(end + 1);
        None
    }

    /// Begins to read a block. The candidates for a time are consecutive, so the next blocks come with it.
    fn read_candidates(&mut self, block: u64, filter: Filter) -> Option<()> {
        let mut records = self.replica.as_ref()?.history.catalog.find(block)?;
        if let Filter::Content(_) = filter {
            records.end = records.start + 1;
        }
        self.replica.as_mut()?.prover.is_reading = self.read_entries(records, Purpose::Proof);
        Some(())
    }
}

/// How far a search has come that has run out of time.
fn progress(Searching { search, last, .. }: &Searching, indexed: u64) -> String {
    if indexed < *last {
        return format!("{indexed} of {last} entries are indexed");
    }
    format!("the search has only come as far as from={} of {last} entries", search.from)
}
