//! The recent changes of an ordered keyspace, with the items that they have replaced or deleted.
//!
//! A *revision* is the index of a log entry that has changed a key. Which revisions the history has is
//! replicated state: each entry drops the oldest ones that exceed the budget. Their memory is freed
//! separately, so that a node can finish a snapshot or a response that needs them.

use alloc::collections::VecDeque;

use base::LogIndex;

use super::cells::{CellId, Cells};
use super::extension::{Link, Number};
use super::keyspace::{ENTRY_CELLS_MAX, Keyspace};

/// Without [room](Keyspace::set_room), old items take at most the capacity divided by this.
const HISTORY_SHARE: usize = 4;
/// The data leaves at least the capacity divided by this for the history.
const RESERVED_SHARE: usize = 16;
/// There is at most one change for this many cells of capacity, because the list of changes is on the heap.
const CELLS_PER_CHANGE: usize = 16;
/// Takes the place of [`CELLS_PER_CHANGE`] in a keyspace with [room](Keyspace::set_room).
const CELLS_PER_CHANGE_WITH_ROOM: usize = 4;
/// Maximum number of changes in the history. One entry may have to drop them all.
pub const CHANGES_MAX: usize = 100_000;
/// Maximum number of dropped changes that stay in memory for [readers](Keyspace::hold).
const HELD_MAX: u64 = 32_768;
/// Readers may hold changes only while this many cells are available beyond what the next entry needs.
const HOLDING_CELLS_MIN: usize = ENTRY_CELLS_MAX / 2;
/// An entry frees this many dropped changes for each change that it adds.
const FREED_PER_ADDED: usize = 2;
/// Maximum number of dropped changes that an entry frees.
const FREED_PER_ENTRY_MAX: usize = 128;
/// The list of changes does not shrink while it has room for no more than this many.
const SMALL_CAPACITY: usize = 1024;

/// What a revision has done to a key. The default, without any item, is a hole that a retracted change leaves
/// until its entry ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Change {
    /// The item that the revision has written; `None` if the revision has deleted the key.
    pub new: Option<CellId>,
    /// The item that the revision has replaced or deleted; `None` if the revision has created the key.
    pub old: Option<CellId>,
}

impl Change {
    /// An item that has the key of the change.
    ///
    /// # Panics
    /// If the change is a hole. The history hands out none.
    #[inline]
    pub fn item(self) -> CellId {
        self.new.or(self.old).expect("a change has an item")
    }

    /// The revision that has made the change.
    pub fn revision(self, cells: &Cells) -> u64 {
        self.new.map_or_else(|| cells.ended(self.item()), |new| cells.modified(new).0)
    }
}

/// The revisions that a keyspace has. They are the same on all nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Revisions {
    /// The latest revision.
    pub current: u64,
    /// The history has all changes after this revision.
    pub dropped: u64,
    /// The last argument of [`Keyspace::compact`].
    pub compacted: u64,
}

/// The changes that are in memory. They have ascending positions, which mean nothing to other nodes.
///
/// Invariant: `first <= kept <= sealed <= end()`, and `flushed <= kept`.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) changes: VecDeque<Change>,
    /// The position of the first change in `changes`.
    pub(crate) first: u64,
    /// The changes before this position are of keys that were flushed. Only their old items are valid.
    flushed: u64,
    /// The changes before this position are dropped.
    pub(crate) kept: u64,
    /// The changes from this position on belong to the current entry.
    sealed: u64,
    /// Invariant: the cells of the old items from `kept` up to `sealed`.
    cells: usize,
    pub(crate) revisions: Revisions,
    /// All changes after this revision are still in memory.
    pub(crate) freed: u64,
    /// No ordered key that is in memory was written after this revision.
    pub(crate) last_written: u64,
    /// Readers need the changes after this revision.
    held: Option<u64>,
}

impl History {
    pub(crate) fn end(&self) -> u64 {
        self.first + self.changes.len() as u64
    }

    /// The position of the first valid change.
    pub(crate) fn start(&self) -> u64 {
        self.first.max(self.flushed)
    }

    pub(crate) fn at(&self, position: u64) -> Change {
        self.changes[(position - self.first) as usize]
    }

    pub(crate) fn set(&mut self, cells: &mut Cells, position: u64, change: Change) {
        self.changes[(position - self.first) as usize] = change;
        if let Some(new) = change.new {
            cells.set_number(new, Number::Change, position as u32);
        }
    }

    pub(crate) fn push(&mut self, cells: &mut Cells, change: Change) {
        self.changes.push_back(change);
        self.set(cells, self.end() - 1, change);
    }

    /// Gives the change that has written an item another result, if that change is still there.
    pub(crate) fn rewrite(&mut self, cells: &mut Cells, item: CellId, new: Option<CellId>) {
        let offset = cells.number(item, Number::Change).wrapping_sub(self.first as u32);
        let position = self.first + u64::from(offset);
        match self.changes.get(offset as usize).filter(|it| it.new == Some(item)) {
            Some(Change { old: None, .. }) if new.is_none() => self.retract(cells, position),
            Some(&Change { old, .. }) => self.set(cells, position, Change { new, old }),
            None => {}
        }
    }

    /// Takes back that the current entry has deleted an item.
    pub(crate) fn retract_deletion(&mut self, cells: &mut Cells, item: CellId) {
        let position = (self.sealed..self.end()).rfind(|at| self.at(*at).old == Some(item));
        self.retract(cells, position.expect("the current entry has deleted the item"));
    }

    /// Leaves a hole until the entry ends, because the order of the others matters if they share a key.
    fn retract(&mut self, cells: &mut Cells, position: u64) {
        self.set(cells, position, Change::default());
        while self.end() > self.sealed && self.changes.back() == Some(&Change::default()) {
            self.changes.pop_back();
        }
    }

    /// Accounts for the changes of the current entry, and returns their number.
    pub(crate) fn seal(&mut self, cells: &mut Cells) -> usize {
        let start = self.sealed;
        for position in start..self.end() {
            let change = self.at(position);
            if change != Change::default() {
                if position != self.sealed {
                    self.set(cells, self.sealed, change);
                }
                self.cells += change.old.map_or(0, |old| cells.cells_of(old));
                self.sealed += 1;
            }
        }
        self.changes.truncate((self.sealed - self.first) as usize);
        (self.sealed - start) as usize
    }

    fn drop_through(&mut self, cells: &Cells, revision: u64) {
        while self.kept < self.sealed && self.at(self.kept).revision(cells) <= revision {
            self.cells -= self.at(self.kept).old.map_or(0, |old| cells.cells_of(old));
            self.kept += 1;
        }
        self.revisions.dropped = self.revisions.dropped.max(revision);
    }

    /// All keys are gone at once. Nobody may read on as if nothing had happened.
    pub(crate) fn flush(&mut self, index: LogIndex) {
        let end = self.end();
        self.flushed = end;
        self.kept = end;
        self.sealed = end;
        self.cells = 0;
        self.revisions.current = index.0;
        self.revisions.dropped = index.0;
        self.freed = index.0;
    }

    pub(crate) fn check_invariants(&self, cells: &Cells) {
        let cost = |at| self.at(at).old.map_or(0, |old| cells.cells_of(old));
        assert_eq!((self.kept..self.sealed).map(cost).sum::<usize>(), self.cells);
        let revisions = (self.start()..self.sealed).map(|at| self.at(at).revision(cells));
        assert!(revisions.is_sorted(), "revisions ascend");
    }
}

impl Keyspace {
    /// How much of a capacity the data of an ordered keyspace may use, in cells.
    pub const fn beside_history(capacity: usize) -> usize {
        capacity - capacity / RESERVED_SHARE
    }

    /// The revisions, including that of the current entry if it has changed a key.
    pub fn revisions(&self) -> Revisions {
        let History { revisions, sealed, .. } = self.history;
        let current = if self.history.end() > sealed { self.index.0 } else { revisions.current };
        Revisions { current, ..revisions }
    }

    /// Ends the current entry, and lets the history fit beside the data in `capacity` cells.
    pub fn seal(&mut self, capacity: usize) {
        self.history.revisions = self.revisions();
        let added = self.history.seal(&mut self.cells);
        // An entry may have written keys after it has flushed the others.
        self.history.drop_through(&self.cells, self.history.revisions.dropped);
        let left = capacity.saturating_sub(self.totals.cells + self.extra_cells(self.totals.cells));
        let (cells_max, changes_max) = match self.room {
            0 => (left.min(capacity / HISTORY_SHARE), capacity / CELLS_PER_CHANGE),
            _ => (left, capacity / CELLS_PER_CHANGE_WITH_ROOM),
        };
        let changes_max = if self.is_ordered() { changes_max.min(CHANGES_MAX) } else { 0 };
        while self.history.cells > cells_max || self.history_len() > changes_max {
            let oldest = self.history.at(self.history.kept).revision(&self.cells);
            self.history.drop_through(&self.cells, oldest);
        }
        // In a steady state, this leaves nothing for later iterations of the node.
        self.free_changes((FREED_PER_ADDED * added).min(FREED_PER_ENTRY_MAX));
    }

    /// Drops what is only needed for revisions before `revision`.
    pub fn compact(&mut self, revision: u64) {
        let Revisions { current, compacted, .. } = &mut self.history.revisions;
        *current = revision.max(*current);
        *compacted = revision;
        self.history.drop_through(&self.cells, revision.saturating_sub(1));
    }

    /// Drops all changes, and continues with this revision.
    pub fn forget_history(&mut self, revision: LogIndex) {
        self.history.seal(&mut self.cells);
        self.history.drop_through(&self.cells, revision.0);
        self.history.revisions.current = revision.0.max(1);
        self.history.freed = revision.0;
    }

    /// Whether an ordered key that still exists may have been written by this revision or a later one.
    pub fn may_have_written_since(&self, revision: u64) -> bool {
        self.history.last_written >= revision
    }

    /// The number of changes in the history.
    pub fn history_len(&self) -> usize {
        (self.history.sealed - self.history.kept) as usize
    }

    /// The number of cells that the old items of the history take.
    pub fn history_cells(&self) -> usize {
        self.history.cells
    }

    /// What the list of changes takes of the heap, in bytes.
    #[inline]
    pub fn history_heap_bytes(&self) -> usize {
        self.history.changes.capacity() * size_of::<Change>()
    }

    /// Keeps the changes after a revision on this node although they are dropped, while there is memory.
    pub fn hold(&mut self, revision: Option<u64>) {
        self.history.held = revision;
    }

    /// The oldest revision that this node can still read. It has all later changes.
    pub fn oldest_in_memory(&self) -> u64 {
        self.history.freed
    }

    /// The changes after a revision that is [in memory](Self::oldest_in_memory), between two entries.
    pub fn changes_after(&self, revision: u64) -> impl ExactSizeIterator<Item = Change> + '_ {
        let history = &self.history;
        let mut low = history.start();
        let mut high = history.sealed;
        let mut stride = 1;
        // Most readers are near the end.
        while low < high {
            let probe = high.saturating_sub(stride).max(low.midpoint(high));
            if history.at(probe).revision(&self.cells) > revision {
                high = probe;
                stride *= 2;
            } else {
                low = probe + 1;
            }
        }
        let offset = |position| (position - history.first) as usize;
        history.changes.range(offset(low)..offset(history.sealed)).copied()
    }

    /// Whether more dropped changes are in memory than readers may hold.
    pub fn has_many_changes_to_free(&self) -> bool {
        self.history.kept - self.history.first > HELD_MAX
    }

    #[inline]
    pub(crate) fn can_free_change(&self) -> bool {
        self.history.first < self.history.kept && !self.is_first_change_needed()
    }

    fn is_first_change_needed(&self) -> bool {
        let History { first, flushed, kept, held, .. } = self.history;
        let can_afford = self.cells.available() >= self.cells_needed() + HOLDING_CELLS_MIN
            && !self.cells.owes()
            && kept - first <= HELD_MAX;
        let is_read =
            |held| first >= flushed && self.history.at(first).revision(&self.cells) > held;
        self.is_walked(first) || can_afford && held.is_some_and(is_read)
    }

    /// Frees up to `changes_max` dropped changes.
    pub(crate) fn free_changes(&mut self, changes_max: usize) {
        for _ in 0..changes_max {
            if !self.can_free_change() {
                break;
            }
            self.free_first_change();
        }
        let changes = &mut self.history.changes;
        if changes.capacity() > SMALL_CAPACITY.max(4 * changes.len()) {
            changes.shrink_to(2 * changes.len());
        }
    }

    fn free_first_change(&mut self) {
        let Some(change) = self.history.changes.pop_front() else { return };
        let is_valid = self.history.first >= self.history.flushed;
        self.history.first += 1;
        if is_valid {
            self.history.freed = self.history.freed.max(change.revision(&self.cells));
        }
        let Some(old) = change.old else { return };
        if is_valid {
            match self.newer(old) {
                Some(newer) => self.cells.set_link(newer, Link::Older, None),
                None => self.order.remove(&mut self.cells, old),
            }
        }
        self.cells.clear_past(old);
        if !self.cells.is_stale(old) {
            self.free(old);
        }
    }
}
