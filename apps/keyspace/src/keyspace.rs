//! The keys with their values and deadlines.
//!
//! Items are stored in [cells](super::cells), and indexed by a [table](super::table) that is ordered by the
//! hashes of the keys. The size of the data is its number of cells, which is equal on all nodes. Whether a
//! write fits depends on nothing else. Other cells are in use until they can be freed: items that a snapshot
//! still needs, values of unsent replies, and what `FLUSHALL` removed.

use alloc::collections::TryReserveError;
use alloc::vec::Vec;

use base::{LogIndex, limits};

use super::cells::{CellId, Cells, cells_for};
use super::collection::{Arriving, Collection, Reindexing};
use super::databases::{Others, Totals, WAITERS, tag_in};
use super::deadlines::Deadlines;
use super::history::History;
use super::item::{Kind, NEVER, NewItem, item_cells};
use super::leases::Binding;
use super::lending::{Moving, Passes};
use super::saving::Incomplete;
use super::table::Table;
use super::treap::Treap;
use super::tree::Tree;
use super::undo::{Step, Undo};
use super::walk::{Flushed, Walk};
use crate::hash::position_of;

/// The first release counts this many bytes per item in addition to its key and value.
const FIRST_RELEASE_OVERHEAD_BYTES: usize = 320;

/// Number of cells that any log entry may allocate: enough for any command of the first release. It may get
/// [more](Keyspace::entry_cells_max).
pub const ENTRY_CELLS_MAX: usize = {
    let pairs = limits::KV_FIRST_RELEASE_WORDS_MAX / 2;
    cells_for(limits::KV_COMMAND_MAX_BYTES) + pairs * (item_cells(0, 0) + 1)
};

/// Zeros are appended in pieces.
const ZEROS: [u8; 256] = [0; 256];

/// A part of a new value.
#[derive(Clone, Copy, Debug)]
pub enum Part<'a> {
    /// These bytes.
    Bytes(&'a [u8]),
    /// The value of another item.
    ValueOf(CellId),
    /// A slice of the value of another item.
    Slice {
        /// The other item.
        item: CellId,
        /// The offset of the slice in the value, in bytes.
        start: usize,
        /// The length of the slice, in bytes.
        length: usize,
    },
    /// This many zeros.
    Zeros(usize),
    /// The elements of a collection. Such a value has no other part.
    Tree(Collection),
}

/// What a key gets with a new value.
#[derive(Clone, Copy, Debug)]
pub struct Properties {
    /// What the value is.
    pub kind: Kind,
    /// When the key expires, or [`NEVER`].
    pub deadline_ms: u64,
    /// The lease that owns a key without a deadline, or 0.
    pub lease: u64,
}

impl Properties {
    /// The properties of a string without a deadline or a lease.
    pub const PLAIN: Properties = Properties { kind: Kind::String, deadline_ms: NEVER, lease: 0 };
}

/// The keyspace, and the cells that contain it.
#[derive(Debug)]
pub struct Keyspace {
    pub(super) cells: Cells,
    pub(super) live: Table,
    pub(super) flushed: Vec<Flushed>,
    pub(super) walk: Option<Walk>,
    /// Number of items in the live table that only the walk needs.
    pub(super) stale: usize,
    /// Where moving items out of lent memory continues.
    pub(super) moving: Option<Moving>,
    pub(super) passes: Passes,
    /// The log entry that is being applied.
    pub(super) index: LogIndex,
    /// The keys with lower tags are [ordered](super::ordering).
    pub(super) ordered_below: u64,
    pub(super) order: Tree,
    pub(super) history: History,
    pub(super) leases: Tree,
    /// The keys that have a lease.
    pub(super) leased: Treap,
    pub(super) undo: Option<Undo>,
    /// Whether there has been an item that is no string.
    pub(super) has_kinds: bool,
    pub(super) deadlines: Deadlines,
    pub(super) incomplete: Option<Incomplete>,
    pub(super) arriving: Option<Arriving>,
    pub(super) reindexing: Option<Reindexing>,
    /// Invariant: what the keys of all databases add up to.
    pub(super) totals: Totals,
    pub(super) others: Others,
    pub(super) selected: u8,
    /// The cells of the items that the current entry has written.
    written_cells: usize,
    /// Invariant: the number of references to items with trees.
    pub(super) pinned_trees: usize,
    /// The cells of the data when the current entry began.
    pub(super) data_cells_before_entry: usize,
    /// See [`Keyspace::set_room`].
    pub(super) room: usize,
    /// Invariant: the number of cells of orphaned items.
    pub(super) orphan_cells: usize,
    /// Number of attempts to choose a random key.
    pub(super) random_tries: u64,
}

/// The size of an item in bytes, as counted by the first release.
pub fn first_release_cost(key_bytes: usize, value_bytes: usize) -> usize {
    FIRST_RELEASE_OVERHEAD_BYTES + key_bytes + value_bytes
}

impl Keyspace {
    /// Creates an empty keyspace with this many cells.
    ///
    /// # Errors
    /// If there is not enough memory.
    pub fn new(cells: usize) -> Result<Keyspace, TryReserveError> {
        Ok(Keyspace {
            cells: Cells::new(cells)?,
            live: Table::new(cells),
            flushed: Vec::new(),
            walk: None,
            stale: 0,
            moving: None,
            passes: Passes::default(),
            index: LogIndex(0),
            ordered_below: 0,
            order: Tree::default(),
            history: History::default(),
            leases: Tree::default(),
            leased: Treap::default(),
            undo: None,
            has_kinds: false,
            deadlines: Deadlines::default(),
            incomplete: None,
            arriving: None,
            reindexing: None,
            totals: Totals::default(),
            others: Others::default(),
            selected: 0,
            written_cells: 0,
            pinned_trees: 0,
            data_cells_before_entry: 0,
            room: 0,
            orphan_cells: 0,
            random_tries: 0,
        })
    }

    /// The cells, to read keys and values of items.
    pub fn cells(&self) -> &Cells {
        &self.cells
    }

    /// The item of `key`, if it exists and is not expired at `clock_ms`.
    #[inline]
    pub fn get(&self, key: &[u8], clock_ms: u64) -> Option<CellId> {
        self.item_of(key).filter(|item| self.cells.deadline_ms(*item) > clock_ms)
    }

    /// The item of `key`, even if it is expired.
    pub fn item_of(&self, key: &[u8]) -> Option<CellId> {
        self.item_in(self.selected, key)
    }

    /// The item of `key` in any database, even if it is expired.
    #[inline]
    pub fn item_in(&self, database: u8, key: &[u8]) -> Option<CellId> {
        self.find(database, tag_in(database, tag_of(key)), key, false)
    }

    pub(super) fn find(
        &self,
        database: u8,
        tag: u32,
        key: &[u8],
        is_lease: bool,
    ) -> Option<CellId> {
        let is_it = |item: &CellId| {
            self.cells.tag(*item) == tag
                && !self.cells.is_stale(*item)
                && (self.cells.kind(*item) == Kind::Lease) == is_lease
                && self.cells.database(*item) == database
                && !self.is_flushed(*item)
                && self.cells.has_key(*item, key)
        };
        self.live.items(&self.cells, self.live.bucket_of(tag)).find(is_it)
    }

    /// The following writes belong to the log entry at `index`. If any key is ordered, the entry must end
    /// with [`Keyspace::seal`].
    pub fn begin_entry(&mut self, index: LogIndex) {
        self.index = index;
        self.data_cells_before_entry = self.totals.cells;
        self.written_cells = 0;
    }

    /// The cells of the items that the current entry has written, without their trees; the same number on
    /// all nodes.
    pub fn written_cells(&self) -> usize {
        self.written_cells
    }

    /// At most so many cells are needed for an item of the selected database.
    #[inline]
    pub fn item_cells(&self, key_bytes: usize, value_bytes: usize) -> usize {
        item_cells(key_bytes, value_bytes) + usize::from(self.has_order() && self.selected == 0)
    }

    /// Whether there is certainly nothing but strings in database 0, without order.
    pub fn is_plain(&self) -> bool {
        !self.has_kinds && !self.has_order()
    }

    /// Sets a key to the concatenation of these parts.
    ///
    /// # Panics
    /// If there are not enough free cells. The caller only applies an entry while there are.
    #[inline]
    pub fn put(&mut self, key: &[u8], value: &[Part<'_>], properties: Properties) {
        self.put_in(self.selected, key, value, properties);
    }

    /// Sets a key in any database.
    ///
    /// # Panics
    /// As for [`Keyspace::put`].
    pub fn put_in(&mut self, database: u8, key: &[u8], value: &[Part<'_>], properties: Properties) {
        let Properties { kind, deadline_ms, lease } = properties;
        self.has_kinds |= kind != Kind::String || database > 0;
        let tag = tag_in(database, tag_of(key));
        let modified = self.index;
        let new = NewItem {
            tag,
            database,
            is_tree: false,
            kind,
            key,
            value_bytes: 0,
            deadline_ms,
            modified,
        };
        let item = self.write_item(new, value);
        let before = self.find(database, tag, key, false);
        if let Some(before) = before {
            self.take_out(before);
        }
        if u64::from(tag) < self.ordered_below && database == 0 {
            self.supersede(before, item, if deadline_ms == NEVER { lease } else { 0 });
        }
        if let Some(before) = before {
            self.discard(before);
        }
        self.written_cells += self.cells.own_cells(item);
        self.take_in(item);
    }

    /// Stores an item with this value. It is in no table yet.
    #[inline]
    pub(super) fn write_item(&mut self, mut new: NewItem<'_>, value: &[Part<'_>]) -> CellId {
        for part in value {
            new.value_bytes += match *part {
                Part::Bytes(bytes) => bytes.len(),
                Part::ValueOf(item) => match self.cells.collection(item) {
                    Some(collection) => return self.write_tree(new, collection),
                    None => self.cells.stored_bytes(item),
                },
                Part::Slice { length, .. } | Part::Zeros(length) => length,
                Part::Tree(collection) => return self.write_tree(new, collection),
            };
        }
        if self.cells.garbage.is_some() {
            self.cells.make_room(item_cells(new.key.len(), new.value_bytes));
        }
        let (item, mut end) = self.cells.begin_item(new);
        for part in value {
            match part {
                Part::Bytes(bytes) => self.cells.append(&mut end, bytes),
                Part::ValueOf(other) => {
                    let length = self.cells.stored_bytes(*other);
                    self.cells.append_part_of(&mut end, *other, 0, length);
                }
                Part::Slice { item: other, start, length } => {
                    self.cells.append_part_of(&mut end, *other, *start, *length);
                }
                Part::Zeros(length) => {
                    for start in (0..*length).step_by(ZEROS.len()) {
                        let count = (length - start).min(ZEROS.len());
                        self.cells.append(&mut end, &ZEROS[..count]);
                    }
                }
                Part::Tree(_) => {}
            }
        }
        item
    }

    /// Adds a complete item to the data.
    pub(super) fn take_in(&mut self, item: CellId) {
        self.live.link(&mut self.cells, item);
        self.totals.change(Totals::of(&self.cells, item), |total, one| total + one);
        if self.cells.database(item) > 0 {
            self.others.account(&mut self.cells, item, true);
        } else if self.cells.deadline_ms(item) != NEVER {
            self.deadlines.insert(&mut self.cells, item);
        } else if self.cells.lease(item) != 0 {
            self.bind(item, Binding::Attach);
        }
        if self.undo.is_some() {
            self.record(Step::Added(item));
        }
    }

    /// Changes the deadline of a key, which leaves its lease.
    ///
    /// # Panics
    /// As for [`Keyspace::put`].
    pub fn set_deadline(&mut self, item: CellId, deadline_ms: u64) {
        let database = self.cells.database(item);
        if self.is_needed_as_it_is(item) || self.has_order() || self.undo.is_some() || database > 0
        {
            let key: Vec<u8> = self.cells.key(item).flatten().copied().collect();
            let properties = Properties { kind: self.cells.kind(item), deadline_ms, lease: 0 };
            return self.put_in(database, &key, &[Part::ValueOf(item)], properties);
        }
        self.written_cells += self.cells.own_cells(item);
        if self.cells.deadline_ms(item) != NEVER {
            self.deadlines.remove(&mut self.cells, item);
        }
        self.cells.set_deadline_ms(item, deadline_ms);
        self.cells.set_modified(item, self.index);
        if deadline_ms != NEVER {
            self.deadlines.insert(&mut self.cells, item);
        }
    }

    /// Removes an item from the data.
    pub fn remove(&mut self, item: CellId) {
        self.take_out(item);
        if self.cells.extension(item).is_some() {
            self.leave(item);
        }
        self.discard(item);
    }

    /// Undoes [`Keyspace::take_in`], except for the table.
    #[inline]
    pub(super) fn take_out(&mut self, item: CellId) {
        self.totals.change(Totals::of(&self.cells, item), |total, one| total - one);
        if self.cells.database(item) > 0 {
            self.others.account(&mut self.cells, item, false);
        } else if self.cells.deadline_ms(item) != NEVER {
            self.deadlines.remove(&mut self.cells, item);
        } else if self.cells.lease(item) != 0 {
            self.bind(item, Binding::Detach);
        }
        if self.undo.is_some() {
            self.record(Step::Removed(item));
        }
    }

    /// Removes an item from the table, as soon as no walk needs it.
    pub(super) fn discard(&mut self, item: CellId) {
        if self.is_needed_as_it_is(item) {
            self.cells.set_stale(item);
            self.stale += 1;
        } else {
            self.live.unlink(&mut self.cells, item);
            self.free(item);
        }
    }

    /// Removes all keys, leases and changes. [`Keyspace::reclaim`] then frees their memory in steps.
    pub fn clear(&mut self) {
        if let Some(Incomplete { item, .. }) = self.incomplete.take() {
            self.cells.release_item(item);
        }
        self.abandon_collections();
        self.clear_order();
        self.totals = Totals::default();
        self.others = Others::default();
        self.stale = 0;
        if self.live.len() > 0 {
            let table = core::mem::replace(&mut self.live, Table::new(self.cells.total()));
            self.set_aside(table);
        }
    }

    /// Forgets the deadlines, the order, the leases and the changes of database 0.
    pub(super) fn clear_order(&mut self) {
        (self.deadlines, self.order, self.leases, self.leased) = Default::default();
        if self.has_order() {
            self.history.flush(self.index);
        }
    }

    /// The next item to remove because it is expired at `clock_ms`.
    #[inline]
    pub fn first_expired(&self, clock_ms: u64) -> Option<CellId> {
        if self.deadlines.earliest_ms().is_some_and(|at| at <= clock_ms) {
            return self.deadlines.first(&self.cells);
        }
        self.others.earliest_ms().filter(|at| *at <= clock_ms)?;
        self.others.first_expired(&self.cells, 1..WAITERS, clock_ms)
    }

    /// The table, to iterate over all keys in the order of their hashes.
    pub fn table(&self) -> &Table {
        &self.live
    }

    /// Number of keys in the databases of clients, including expired ones.
    pub fn len(&self) -> usize {
        self.totals.len - self.lease_count() - self.len_of(WAITERS)
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of keys that have a deadline.
    pub fn deadlines(&self) -> usize {
        (0..WAITERS).map(|database| self.deadlines_of(database)).sum()
    }

    /// The earliest deadline.
    #[inline]
    pub fn next_deadline_ms(&self) -> Option<u64> {
        match (self.deadlines.earliest_ms(), self.others.earliest_ms()) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        }
    }

    /// Number of cells of the data.
    pub fn data_cells(&self) -> usize {
        self.totals.cells
    }

    /// The size of the data in bytes, as counted by the first release.
    pub fn first_release_bytes(&self) -> usize {
        self.totals.first_release_bytes
    }
}

/// The upper half of a key's hash.
pub fn tag_of(key: &[u8]) -> u32 {
    (position_of(key) >> 31) as u32
}
