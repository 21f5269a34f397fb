//! Puts the keys in order, and keeps order and history up to date when they change.
//!
//! That costs a cell for each key, so a keyspace is not ordered until somebody needs it. Log entries then
//! order a few hundred keys each, by ascending hash, so that all nodes count the same memory.

use alloc::vec::Vec;

use base::LogIndex;

use super::cells::CellId;
use super::extension::Link::{Older, Parent};
use super::extension::{Metadata, Number};
use super::history::Change;
use super::item::Kind;
use super::keyspace::Keyspace;
use super::tree;

/// One step orders about this many keys.
const STEP_KEYS: usize = 512;
/// One more than the highest tag. A keyspace that is ordered below this tag is completely ordered.
pub(crate) const ALL_TAGS: u64 = 1 << u32::BITS;

impl Keyspace {
    /// Whether all keys are ordered. Only then are there revisions, ranges and leases.
    #[inline]
    pub fn is_ordered(&self) -> bool {
        self.ordered_below == ALL_TAGS
    }

    /// Whether at least some keys are ordered.
    #[inline]
    pub fn has_order(&self) -> bool {
        self.ordered_below > 0
    }

    /// The number of keys that are not ordered yet. Each will take another cell.
    pub fn unordered(&self) -> usize {
        self.len_of(0) - self.order.len(&self.cells)
    }

    /// Orders more keys, for the log entry at `index`. A key counts as created by its last write, but not
    /// before `since`.
    pub fn order_more(&mut self, since: LogIndex, index: LogIndex) {
        let Ok(from) = u32::try_from(self.ordered_below) else { return };
        // The unordered items of the next buckets with their tags, in ascending order.
        let mut items = Vec::new();
        let mut next = self.live.bucket_of(from);
        while let Some(bucket) = self.live.next_used(next).filter(|_| items.len() <= STEP_KEYS) {
            for item in self.items(bucket) {
                let tag = u64::from(self.cells.tag(item));
                if tag >= self.ordered_below {
                    items.insert(items.partition_point(|other| *other < (tag, item)), (tag, item));
                }
            }
            next = bucket + 1;
        }
        // The end must not depend on buckets, whose size differs between nodes.
        let end = items.get(STEP_KEYS).map_or(ALL_TAGS, |(tag, _)| tag + 1);
        for (_, item) in items.into_iter().take_while(|(tag, _)| *tag < end) {
            let created = self.cells.modified(item).max(since).0;
            self.cells.extend(item, Metadata { created, version: 1, lease: 0 });
            self.totals.cells += 1;
            self.order.insert(&mut self.cells, item);
            tree::count(&mut self.cells, item, 1);
        }
        self.ordered_below = end;
        self.forget_history(index);
    }

    /// Orders a new item, which takes the place of `before`. All writes of an entry to a key are one change.
    #[inline(never)]
    pub(crate) fn supersede(&mut self, before: Option<CellId>, item: CellId, lease: u64) {
        let cells = &mut self.cells;
        let index = self.index;
        self.history.last_written = index.0;
        let Some(before) = before else {
            cells.extend(item, Metadata { created: index.0, version: 1, lease });
            return self.enter(item);
        };
        let is_repeated = cells.modified(before) == index;
        let Metadata { created, version, .. } = cells.metadata(before).unwrap_or_default();
        let version = version.saturating_add(u64::from(!is_repeated));
        cells.extend(item, Metadata { created, version, lease });
        self.order.replace(cells, before, item);
        if is_repeated {
            cells.join(item, Older, cells.link(before, Older));
            self.history.rewrite(cells, before, Some(item));
        } else {
            cells.join(item, Older, Some(before));
            cells.set_past(before, index);
            self.history.push(cells, Change { new: Some(item), old: Some(before) });
        }
    }

    /// Orders an item of the current entry whose key does not exist.
    fn enter(&mut self, item: CellId) {
        let older = self.order.insert(&mut self.cells, item);
        tree::count(&mut self.cells, item, 1);
        let old = older.filter(|_| self.cells.metadata(item).is_some_and(|it| it.version > 1));
        if let Some(old) = old {
            self.history.retract_deletion(&mut self.cells, old);
        }
        self.history.push(&mut self.cells, Change { new: Some(item), old });
    }

    /// Updates the order and the history for an ordered item that the current entry deletes.
    #[inline(never)]
    pub(crate) fn leave(&mut self, item: CellId) {
        let cells = &mut self.cells;
        tree::count(cells, item, -1);
        if cells.kind(item) == Kind::Lease {
            self.leases.remove(cells, item);
        } else if cells.modified(item) == self.index {
            match cells.link(item, Older) {
                Some(older) => self.order.replace(cells, item, older),
                None => self.order.remove(cells, item),
            }
            self.history.rewrite(cells, item, None);
        } else {
            cells.set_past(item, self.index);
            self.history.push(cells, Change { new: None, old: Some(item) });
        }
    }

    /// Takes back that the current entry has deleted an ordered item.
    pub(crate) fn reenter(&mut self, item: CellId) {
        if !self.cells.is_past(item) {
            return self.enter(item);
        }
        self.cells.clear_past(item);
        tree::count(&mut self.cells, item, 1);
        self.history.retract_deletion(&mut self.cells, item);
    }

    /// The next newer item of the same key.
    pub(crate) fn newer(&self, item: CellId) -> Option<CellId> {
        self.cells.link(item, Parent).filter(|it| self.cells.link(*it, Older) == Some(item))
    }

    /// Lets everything that refers to an ordered item refer to its copy, except the change that has ended it.
    pub(crate) fn substitute(&mut self, item: CellId, copy: CellId) {
        let newer = self.newer(item);
        let cells = &mut self.cells;
        cells.set_number(copy, Number::Change, cells.number(item, Number::Change));
        match newer {
            None if cells.kind(item) == Kind::Lease => {
                return self.leases.replace(cells, item, copy);
            }
            None => self.order.replace(cells, item, copy),
            Some(newer) => cells.join(newer, Older, Some(copy)),
        }
        cells.join(copy, Older, cells.link(item, Older));
        self.history.rewrite(cells, item, Some(copy));
    }
}
