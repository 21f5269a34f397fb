//! Databases: separate sets of keys in one table.
//!
//! Only database 0 is ever ordered. An item of another one has its database in the lowest bits of its tag, so
//! its header is no longer. Flushing a database only notes the entry: older items are gone for everybody, and
//! a sweep through the table frees them later.

use alloc::vec::Vec;
use core::ops::Range;

use base::LogIndex;

use super::cells::{CellId, Cells};
use super::deadlines::Deadlines;
use super::keyspace::{Keyspace, first_release_cost};
use super::table::Bucket;

/// The database after those of the clients. It has the commands that wait for an element.
pub const WAITERS: u8 = 16;
const COUNT: usize = WAITERS as usize + 1;
/// The bits of a tag that have the database. No table has so many buckets that it uses them.
pub(crate) const DATABASE_BITS: u32 = 5;
/// One step of a sweep looks at so many buckets for each item that it may free.
const SWEPT_PER_ITEM: usize = 4;

/// For each database, the entry that has last flushed it.
pub(crate) type Flushes = [LogIndex; COUNT];

/// What some keys add up to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Totals {
    /// The number of keys and leases.
    pub(crate) len: usize,
    pub(crate) cells: usize,
    /// The part of `cells` that collections keep free for copies.
    pub(crate) reserve: usize,
    /// Their size as counted by the first release.
    pub(crate) first_release_bytes: usize,
}

/// The databases after the first. What that has is the rest.
#[derive(Debug, Default)]
pub(crate) struct Others {
    totals: [Totals; COUNT - 1],
    deadlines: [Deadlines; COUNT - 1],
    /// Invariant: the earliest of `deadlines`.
    earliest_ms: Option<u64>,
    pub(crate) flushes: Flushes,
    /// While there are flushed items in the table: where freeing them continues.
    pub(crate) sweep: Option<Bucket>,
}

/// The tag that a key with this [tag](crate::tag_of) has in a database.
#[inline]
pub fn tag_in(database: u8, tag: u32) -> u32 {
    if database == 0 { tag } else { tag >> DATABASE_BITS << DATABASE_BITS | u32::from(database) }
}

/// The database of an item that is not in the first one.
pub(crate) fn database_of(tag: u32) -> u8 {
    (tag % (1 << DATABASE_BITS)) as u8
}

/// Whether an item is older than the last flush of its database.
pub(crate) fn is_flushed_by(flushes: &Flushes, cells: &Cells, item: CellId) -> bool {
    cells.modified(item) < flushes[usize::from(cells.database(item))]
}

impl Totals {
    #[inline]
    pub(crate) fn of(cells: &Cells, item: CellId) -> Totals {
        let own = Totals {
            len: 1,
            cells: cells.own_cells(item),
            reserve: 0,
            first_release_bytes: first_release_cost(
                cells.key_bytes(item),
                cells.stored_bytes(item),
            ),
        };
        if cells.is_tree(item) { own.with_trees(cells, item) } else { own }
    }

    #[inline(never)]
    fn with_trees(self, cells: &Cells, item: CellId) -> Totals {
        let reserve = cells.collection(item).map_or(0, |it| it.reserve_cells(cells));
        Totals { cells: cells.cells_of(item), reserve, ..self }
    }

    /// Adds or subtracts other totals.
    #[inline]
    pub(crate) fn change(&mut self, by: Totals, change: impl Fn(usize, usize) -> usize) {
        self.len = change(self.len, by.len);
        self.cells = change(self.cells, by.cells);
        self.reserve = change(self.reserve, by.reserve);
        self.first_release_bytes = change(self.first_release_bytes, by.first_release_bytes);
    }
}

impl Others {
    /// Adds an item to its database, or takes it out.
    #[inline(never)]
    pub(crate) fn account(&mut self, cells: &mut Cells, item: CellId, is_added: bool) {
        let at = usize::from(cells.database(item)) - 1;
        let change = |total: usize, one: usize| if is_added { total + one } else { total - one };
        self.totals[at].change(Totals::of(cells, item), change);
        if cells.deadline_ms(item) == crate::NEVER {
            return;
        }
        match is_added {
            true => self.deadlines[at].insert(cells, item),
            false => self.deadlines[at].remove(cells, item),
        }
        self.find_earliest();
    }

    fn find_earliest(&mut self) {
        self.earliest_ms = self.deadlines.iter().filter_map(Deadlines::earliest_ms).min();
    }

    #[inline]
    pub(crate) fn earliest_ms(&self) -> Option<u64> {
        self.earliest_ms
    }

    /// The item with the earliest deadline in the first of these databases that has an expired one.
    #[inline(never)]
    pub(crate) fn first_expired(
        &self,
        cells: &Cells,
        databases: Range<u8>,
        clock_ms: u64,
    ) -> Option<CellId> {
        let all = &self.deadlines[usize::from(databases.start) - 1..usize::from(databases.end) - 1];
        all.iter().find(|it| it.earliest_ms().is_some_and(|at| at <= clock_ms))?.first(cells)
    }

    pub(crate) fn check_invariants(&self, cells: &Cells) {
        self.deadlines.iter().for_each(|deadlines| deadlines.check_invariants(cells));
    }
}

impl Keyspace {
    /// Makes keys refer to this database. Everybody expects database 0, so the caller must select it again.
    #[inline]
    pub fn select(&mut self, database: u8) {
        debug_assert!(database <= WAITERS, "the database exists");
        self.selected = database;
    }

    /// The database that keys refer to.
    #[inline]
    pub fn selected(&self) -> u8 {
        self.selected
    }

    pub(crate) fn totals_of(&self, database: u8) -> Totals {
        if let Some(at) = database.checked_sub(1) {
            return self.others.totals[usize::from(at)];
        }
        let mut rest = self.totals;
        self.others.totals.iter().for_each(|other| rest.change(*other, |all, one| all - one));
        rest
    }

    /// Number of keys in a database, including expired ones.
    pub fn len_of(&self, database: u8) -> usize {
        self.totals_of(database).len - if database == 0 { self.lease_count() } else { 0 }
    }

    /// Number of keys in a database that have a deadline.
    pub fn deadlines_of(&self, database: u8) -> usize {
        match database.checked_sub(1) {
            None => self.deadlines.len() - self.lease_count(),
            Some(at) => self.others.deadlines[usize::from(at)].len(),
        }
    }

    /// Whether [`WAITERS`] has keys.
    #[inline]
    pub fn has_waiters(&self) -> bool {
        self.others.totals[usize::from(WAITERS) - 1].len > 0
    }

    /// The item of [`WAITERS`] with the earliest deadline, if that has come at `clock_ms`. Nothing else
    /// removes it.
    pub fn first_due_waiter(&self, clock_ms: u64) -> Option<CellId> {
        self.others.first_expired(&self.cells, WAITERS..WAITERS + 1, clock_ms)
    }

    /// Whether an item is gone with its database, although it is still in the table.
    #[inline]
    pub(crate) fn is_flushed(&self, item: CellId) -> bool {
        self.others.sweep.is_some() && is_flushed_by(&self.others.flushes, &self.cells, item)
    }

    /// Removes all keys of some databases, and with database 0 its leases and changes.
    /// [`Keyspace::reclaim`] then frees their memory in steps.
    ///
    /// If the entry has written keys before, it must have [recorded](Keyspace::begin_undo) them. This ends
    /// the recording.
    pub fn flush(&mut self, databases: Range<u8>) {
        let written = self.added_items();
        self.end_undo();
        let kept = (0..=WAITERS).filter(|database| !databases.contains(database));
        if databases.start == 0 && kept.into_iter().all(|it| self.totals_of(it).len == 0) {
            return self.clear();
        }
        for item in written {
            if databases.contains(&self.cells.database(item)) {
                self.remove(item);
            }
        }
        for database in databases {
            self.flush_one(database);
        }
        self.others.find_earliest();
    }

    fn flush_one(&mut self, database: u8) {
        let gone = self.totals_of(database);
        self.totals.change(gone, |all, one| all - one);
        match database.checked_sub(1).map(usize::from) {
            None => self.clear_order(),
            Some(at) => {
                self.others.totals[at] = Totals::default();
                self.others.deadlines[at] = Deadlines::default();
            }
        }
        if gone.len > 0 {
            self.others.flushes[usize::from(database)] = self.index;
            self.others.sweep = Some(0);
        }
    }

    /// Frees about so many items of flushed databases.
    pub(crate) fn sweep(&mut self, items_max: usize) {
        for _ in 0..items_max * SWEPT_PER_ITEM {
            let Some(bucket) = self.others.sweep.and_then(|from| self.live.next_used(from)) else {
                self.others.sweep = None;
                return;
            };
            let is_over = |item: &CellId| !self.cells.is_stale(*item) && self.is_flushed(*item);
            for item in Vec::from_iter(self.live.items(&self.cells, bucket).filter(is_over)) {
                self.discard(item);
            }
            self.others.sweep = Some(bucket + 1);
        }
    }
}
