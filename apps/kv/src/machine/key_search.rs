//! `KEYS` in a large store: a search in steps, with entries applied in between.
//!
//! The search is told of every key that changes meanwhile. Its result is therefore what `KEYS` would find in
//! the state at its end.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;
use keyspace::{CellId, tag_of};

use super::KvMachine;
use super::answer::{Answer, Field, List, Pinned};
use crate::glob::Matcher;
use crate::resp::Reply;

/// One step looks at so many buckets that have keys.
const STEP_BUCKETS: usize = 2_048;
/// A step also ends after so many comparisons with the pattern.
const STEP_COMPARISONS: u64 = limits::KV_PATTERN_STEPS_MAX / 16;

/// A search in progress. It must be [ended](KvMachine::end_search).
#[derive(Debug)]
pub(crate) struct KeySearch {
    pub(crate) database: u8,
    pattern: Bytes,
    /// The buckets before this one have been searched.
    bucket: usize,
    /// The matches so far, in the order of their buckets.
    found: Vec<Option<Pinned>>,
}

impl KeySearch {
    pub(crate) fn new(database: u8, pattern: Bytes) -> KeySearch {
        KeySearch { database, pattern, bucket: 0, found: Vec::new() }
    }

    /// Whether a key matches, and the comparisons that this has taken.
    fn matches(&self, key: &[u8]) -> (bool, u64) {
        let mut matcher = Matcher::new(u64::MAX);
        (matcher.matches(&self.pattern, key) == Ok(true), u64::MAX - matcher.steps_left())
    }
}

impl KvMachine {
    /// Whether `KEYS` needs a search in steps.
    pub(crate) fn needs_search(&self) -> bool {
        self.len() > limits::KV_KEYS_LISTED_MAX
    }

    /// Does one step, and returns whether the search is over. It also is when it has more than `found_max`
    /// matches.
    pub(crate) fn search_more(&mut self, search: &mut KeySearch, found_max: usize) -> bool {
        let mut key = Vec::new();
        let mut comparisons = 0;
        self.keyspace.select(search.database);
        let is_over = (0..STEP_BUCKETS).any(|_| {
            let Some(bucket) = self.keyspace.table().next_used(search.bucket) else { return true };
            if comparisons >= STEP_COMPARISONS {
                return false;
            }
            search.bucket = bucket + 1;
            let is_match = |item: &CellId| {
                self.keyspace.cells().copy_key(*item, &mut key);
                let (is_match, taken) = search.matches(&key);
                comparisons += taken;
                is_match
            };
            for item in Vec::from_iter(self.keyspace.items(bucket).filter(is_match)) {
                search.found.push(Some(self.pin(item)));
            }
            search.found.len() > found_max
        });
        self.keyspace.select(0);
        is_over
    }

    /// Tells a search that a key of its database has been written or removed.
    pub(crate) fn follow_key(&mut self, search: &mut KeySearch, key: &[u8]) {
        let table = self.keyspace.table();
        let cells = self.keyspace.cells();
        let bucket = table.bucket_of(tag_of(key));
        if bucket >= search.bucket || key.len() > limits::KEY_MAX_BYTES || !search.matches(key).0 {
            return;
        }
        let bucket_of =
            |it: &Option<Pinned>| it.as_ref().map(|it| table.bucket_of(cells.tag(it.item)));
        let start = search.found.partition_point(|it| bucket_of(it) < Some(bucket));
        let neighbours =
            search.found[start..].iter().take_while(|it| bucket_of(it) == Some(bucket));
        let old = neighbours.flatten().position(|it| cells.has_key(it.item, key));
        let place = start + old.unwrap_or(0);
        let new = self.keyspace.item_in(search.database, key).map(|item| Some(self.pin(item)));
        let replaced = place..place + usize::from(old.is_some());
        if let Some(old) = search.found.splice(replaced, new).flatten().next() {
            self.keyspace.unpin(old.item);
        }
    }

    /// The answer of a search, which must be released.
    pub(crate) fn end_search(&mut self, search: KeySearch, found_max: usize) -> Answer {
        let mut items = search.found;
        let is_too_long = items.len() > found_max;
        let clock_ms = self.clock_ms();
        items.retain(|found| {
            let Some(Pinned { item, .. }) = *found else { return false };
            let stays = !is_too_long && self.keyspace.cells().deadline_ms(item) > clock_ms;
            if !stays {
                self.keyspace.unpin(item);
            }
            stays
        });
        if is_too_long {
            let text = format!(
                "ERR this node has memory to list {found_max} keys, but more match: use SCAN"
            );
            return Reply::Error(text.into()).into();
        }
        Answer::List(Box::new(List { cursor: None, field: Field::Key, items }))
    }
}
