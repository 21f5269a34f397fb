//! Finds entries by their content or their time, in small steps between the proofs. A node builds the index
//! for this when it is first asked, so a ledger that nobody searches needs no memory for it.

use alloc::format;
use alloc::string::String;

use base::Instant;
use ledger::{Filter, Lookup};
use service::Response;

use crate::LedgerService;
use crate::compact::empty_page;
use crate::query::{Query, Read, Search};
use crate::responses::gone;

/// One step looks at so many entries of the index.
const STEP_ENTRIES: u64 = 1 << 18;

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

    /// Moves a search on, and returns the position of the entry if it has found one.
    fn examine(&mut self, Searching { search, last, .. }: &mut Searching) -> Option<u64> {
        let Search { filter, from, .. } = *search;
        let end = (from + STEP_ENTRIES).min(*last);
        let candidate = self.replica.as_ref()?.prover.lookup.as_ref()?.candidate(filter, from, end);
        search.from = candidate.unwrap_or(from.max(end + 1));
        for entry in self.entries_from(candidate?)? {
            if filter.matches(&entry.content, entry.time_ms) {
                return Some(entry.position);
            }
            search.from = entry.position + 1;
        }
        None
    }
}

/// How far a search has come that has run out of time.
fn progress(Searching { search, last, .. }: &Searching, indexed: u64) -> String {
    if indexed < *last {
        return format!("{indexed} of {last} entries are indexed");
    }
    format!("the search has only come as far as from={} of {last} entries", search.from)
}
