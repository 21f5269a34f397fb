//! Incremental work on the data: reading all items for a snapshot, as they were at its start, and freeing the
//! memory of removed items.
//!
//! A walk visits one bucket after the other. If an item is changed or removed before the walk has visited its
//! bucket, the old item stays there, marked as stale, until then. So a snapshot needs no copy of the data.
//! `FLUSHALL` sets the whole table aside at once, and a walk in progress continues in that table.

use alloc::vec::Vec;
use core::ops::Range;

use base::LogIndex;

use super::cells::CellId;
use super::databases::{Flushes, is_flushed_by};
use super::deadlines::compare_positions;
use super::keyspace::Keyspace;
use super::table::{Bucket, Table};

/// Maximum number of tables that are set aside. Further entries wait until their memory is freed.
const FLUSHED_MAX: usize = 32;

/// Freeing so many cells of a tree counts like freeing one item.
const CELLS_PER_RECLAIMED_ITEM: usize = 64;

/// A table that was replaced by an empty one (`FLUSHALL`). Its items are freed one by one.
#[derive(Debug)]
pub struct Flushed {
    table: Table,
    /// The bucket at which freeing items continues.
    bucket: Bucket,
}

/// A walk in progress.
#[derive(Debug)]
pub struct Walk {
    /// The index in `flushed` of the table that it visits. `None` for the live table.
    flushed: Option<usize>,
    /// All buckets before this one were visited.
    bucket: Bucket,
    /// The items in this bucket that were not returned yet, in reverse order.
    waiting: Vec<CellId>,
    /// Whether the visit of this bucket has started.
    is_open: bool,
    /// The last log entry whose effects the walk sees.
    last: LogIndex,
    /// The flushes up to that entry.
    flushes: Flushes,
    /// The walk was aborted, but there are still stale items to free.
    is_abandoned: bool,
    pub(super) past: Past,
}

/// The history at the start of a walk. Its items are visited first.
#[derive(Debug)]
pub(super) struct Past {
    pub(super) ordered_below: u64,
    pub(super) dropped: u64,
    /// The position of the first change.
    pub(super) first: u64,
    /// The positions of the changes that are still needed.
    pub(super) left: Range<u64>,
    /// Whether the first of these has been visited.
    is_open: bool,
}

impl Keyspace {
    /// Starts a walk through all items in their current state, after the entry at `last`. Another walk is
    /// aborted.
    pub fn begin_walk(&mut self, last: LogIndex) {
        self.abandon_walk();
        while self.walk.is_some() {
            self.advance_walk();
        }
        let bucket = 0;
        let waiting = Vec::new();
        self.walk = Some(Walk {
            flushed: None,
            bucket,
            waiting,
            is_open: false,
            last,
            flushes: self.others.flushes,
            is_abandoned: false,
            past: Past {
                ordered_below: self.ordered_below,
                dropped: self.history.revisions.dropped,
                first: self.history.kept,
                left: self.history.kept..self.history.end(),
                is_open: false,
            },
        });
    }

    /// The next item of the walk, first those of the history, then the others in the order of their hashes.
    /// `None` at the end. The item remains unchanged until the next call.
    pub fn next_walked(&mut self) -> Option<CellId> {
        loop {
            let walk = self.walk.as_mut().filter(|walk| !walk.is_abandoned)?;
            let past = &mut walk.past;
            past.left.start += u64::from(core::mem::take(&mut past.is_open));
            if !past.left.is_empty() {
                past.is_open = true;
                match self.history.at(past.left.start).old {
                    Some(item) => return Some(item),
                    None => continue,
                }
            }
            if let Some(item) = walk.waiting.pop() {
                return Some(item);
            }
            self.advance_walk();
        }
    }

    /// Whether the walk in progress needs the change at this position.
    pub(super) fn is_walked(&self, position: u64) -> bool {
        self.walk.as_ref().is_some_and(|it| !it.is_abandoned && it.past.left.contains(&position))
    }

    /// Aborts the walk.
    pub fn abandon_walk(&mut self) {
        let Some(walk) = &mut self.walk else { return };
        walk.waiting.clear();
        walk.is_abandoned = true;
        if let Some(at) = walk.flushed {
            self.flushed[at].bucket = walk.bucket;
            self.walk = None;
        } else if self.stale == 0 {
            self.walk = None;
        }
    }

    /// Whether the walk in progress needs the current state of an item.
    pub(super) fn is_needed_as_it_is(&self, item: CellId) -> bool {
        self.walk.as_ref().is_some_and(|walk| {
            walk.flushed.is_none()
                && !walk.is_abandoned
                && self.live.bucket_of(self.cells.tag(item)) >= walk.bucket
                && self.cells.modified(item) <= walk.last
        })
    }

    /// Leaves the current bucket and enters the next one that is not empty.
    fn advance_walk(&mut self) {
        let Some(mut walk) = self.walk.take() else { return };
        if walk.is_open {
            self.leave_bucket(&walk);
            walk.bucket += 1;
            walk.is_open = false;
        }
        let table = walk.flushed.map_or(&self.live, |at| &self.flushed[at].table);
        let next = table.next_used(walk.bucket);
        let Some(bucket) = next.filter(|_| !(walk.is_abandoned && self.stale == 0)) else {
            // Buckets that were visited before the table was set aside still contain items.
            if let Some(at) = walk.flushed {
                self.flushed[at].bucket = 0;
            }
            return;
        };
        walk.bucket = bucket;
        walk.is_open = true;
        if !walk.is_abandoned {
            let cells = &self.cells;
            let is_seen = |item: &CellId| {
                cells.modified(*item) <= walk.last && !is_flushed_by(&walk.flushes, cells, *item)
            };
            // A bucket has few items, and the library's sort takes 7 KiB of the image.
            for item in table.items(cells, bucket).filter(is_seen) {
                let is_later = |other: &CellId| compare_positions(cells, *other, item).is_gt();
                walk.waiting.insert(walk.waiting.partition_point(is_later), item);
            }
        }
        self.walk = Some(walk);
    }

    /// Frees the items in the current bucket that are no longer needed after the visit.
    fn leave_bucket(&mut self, walk: &Walk) {
        let is_flushed = walk.flushed.is_some();
        let table = walk.flushed.map_or(&self.live, |at| &self.flushed[at].table);
        let items = table.items(&self.cells, walk.bucket);
        let over: Vec<CellId> =
            items.filter(|item| is_flushed || self.cells.is_stale(*item)).collect();
        for item in over {
            match walk.flushed {
                Some(at) => self.flushed[at].table.unlink(&mut self.cells, item),
                None => {
                    self.live.unlink(&mut self.cells, item);
                    self.stale -= 1;
                }
            }
            self.free(item);
        }
    }

    /// Keeps a table that was replaced by an empty one, until its items are freed.
    pub(super) fn set_aside(&mut self, table: Table) {
        let mut bucket = 0;
        if let Some(walk) = self.walk.as_mut().filter(|walk| walk.flushed.is_none()) {
            if walk.is_abandoned {
                // The walk is no longer needed to free stale items: the whole table is freed, starting at its
                // first bucket.
                self.walk = None;
            } else {
                walk.flushed = Some(self.flushed.len());
                bucket = walk.bucket;
            }
        }
        self.flushed.push(Flushed { table, bucket });
    }

    /// Whether [`Keyspace::reclaim`] can free memory.
    #[inline]
    pub fn can_reclaim(&self) -> bool {
        self.has_items_to_free()
            || self.can_free_change()
            || self.cells.garbage.is_some()
            || self.others.sweep.is_some()
            || self.reindexing.is_some()
    }

    #[inline]
    fn has_items_to_free(&self) -> bool {
        let walked = self.walk.as_ref().and_then(|walk| walk.flushed);
        let is_abandoned = self.walk.as_ref().is_some_and(|walk| walk.is_abandoned);
        is_abandoned || self.flushed.len() > usize::from(walked.is_some())
    }

    /// Frees about this many items that are no longer needed.
    pub fn reclaim(&mut self, items_max: usize) {
        if self.can_free_change() {
            self.free_changes(items_max);
        }
        self.reindex_more();
        self.sweep(items_max);
        self.cells.collect(items_max * CELLS_PER_RECLAIMED_ITEM);
        let mut left = items_max;
        while left > 0 && self.has_items_to_free() {
            left -= 1;
            if self.walk.as_ref().is_some_and(|walk| walk.is_abandoned) {
                self.advance_walk();
            } else {
                self.give_up_flushed();
            }
        }
    }

    /// Frees one item of the last table that was set aside and has no walk in progress.
    fn give_up_flushed(&mut self) {
        let walked = self.walk.as_ref().and_then(|walk| walk.flushed);
        let Some(at) = (0..self.flushed.len()).rfind(|at| Some(*at) != walked) else { return };
        let Flushed { table, bucket } = &mut self.flushed[at];
        let Some(used) = table.next_used(*bucket) else {
            if table.len() > 0 {
                *bucket = 0;
                return;
            }
            self.flushed.remove(at);
            if let Some(walked) = self.walk.as_mut().and_then(|walk| walk.flushed.as_mut()) {
                *walked -= usize::from(*walked > at);
            }
            return;
        };
        *bucket = used;
        match table.first(used) {
            Some(item) => {
                table.unlink(&mut self.cells, item);
                self.free(item);
            }
            None => *bucket += 1,
        }
    }

    /// Whether there is enough memory for any log entry. If not, entries wait until memory is freed.
    #[inline]
    pub fn has_room_for_entry(&self) -> bool {
        self.has_cells_for_entry() && self.flushed.len() < FLUSHED_MAX && self.reindexing.is_none()
    }
}
