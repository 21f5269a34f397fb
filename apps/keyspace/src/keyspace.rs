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
use super::deadlines::Deadlines;
use super::history::History;
use super::item::{Kind, NEVER, NewItem, item_cells};
use super::leases::Binding;
use super::lending::Moving;
use super::saving::Incomplete;
use super::table::{Bucket, Table};
use super::treap::Treap;
use super::tree::Tree;
use super::undo::{Step, Undo};
use super::walk::{Flushed, Walk};
use crate::hash::{position_of, siphash};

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
/// `RANDOMKEY` tries this many times to find a key that is not expired.
const RANDOM_TRIES: u64 = 64;
/// When its random tries have failed, `RANDOMKEY` looks at this many keys in order.
const RANDOM_ITEMS_MAX: usize = 10_000;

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
    /// Invariant: the number of keys and leases.
    pub(super) len: usize,
    /// Invariant: the number of cells of all keys.
    pub(super) data_cells: usize,
    /// What `data_cells` was when the current entry began.
    pub(super) data_cells_before_entry: usize,
    /// See [`Keyspace::set_room`].
    pub(super) room: usize,
    /// Invariant: the size of all keys, as counted by the first release.
    first_release_bytes: usize,
    /// Invariant: the number of cells of orphaned items.
    pub(super) orphan_cells: usize,
    /// Number of attempts to choose a random key.
    random_tries: u64,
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
            len: 0,
            data_cells: 0,
            data_cells_before_entry: 0,
            room: 0,
            first_release_bytes: 0,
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
        self.find(tag_of(key), key, false)
    }

    pub(super) fn find(&self, tag: u32, key: &[u8], is_lease: bool) -> Option<CellId> {
        let is_it = |item: &CellId| {
            self.cells.tag(*item) == tag
                && !self.cells.is_stale(*item)
                && (self.cells.kind(*item) == Kind::Lease) == is_lease
                && self.cells.has_key(*item, key)
        };
        self.live.items(&self.cells, self.live.bucket_of(tag)).find(is_it)
    }

    /// The following writes belong to the log entry at `index`. If any key is ordered, the entry must end
    /// with [`Keyspace::seal`].
    pub fn begin_entry(&mut self, index: LogIndex) {
        self.index = index;
        self.data_cells_before_entry = self.data_cells;
    }

    /// At most so many cells are needed for an item.
    #[inline]
    pub fn item_cells(&self, key_bytes: usize, value_bytes: usize) -> usize {
        item_cells(key_bytes, value_bytes) + usize::from(self.has_order())
    }

    /// Whether there is certainly nothing but strings, without order.
    pub fn is_plain(&self) -> bool {
        !self.has_kinds && !self.has_order()
    }

    /// Sets a key to the concatenation of these parts.
    ///
    /// # Panics
    /// If there are not enough free cells. The caller only applies an entry while there are.
    pub fn put(&mut self, key: &[u8], value: &[Part<'_>], properties: Properties) {
        let Properties { kind, deadline_ms, lease } = properties;
        self.has_kinds |= kind != Kind::String;
        let tag = tag_of(key);
        let length = |part: &Part<'_>| match part {
            Part::Bytes(bytes) => bytes.len(),
            Part::ValueOf(item) => self.cells.value_bytes(*item),
            Part::Slice { length, .. } | Part::Zeros(length) => *length,
        };
        let value_bytes = value.iter().map(length).sum();
        let new = NewItem { tag, kind, key, value_bytes, deadline_ms, modified: self.index };
        let (item, mut end) = self.cells.begin_item(new);
        for part in value {
            match part {
                Part::Bytes(bytes) => self.cells.append(&mut end, bytes),
                Part::ValueOf(other) => {
                    let length = self.cells.value_bytes(*other);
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
            }
        }
        let before = self.find(tag, key, false);
        if let Some(before) = before {
            self.take_out(before);
        }
        if u64::from(tag) < self.ordered_below {
            self.supersede(before, item, if deadline_ms == NEVER { lease } else { 0 });
        }
        if let Some(before) = before {
            self.discard(before);
        }
        self.take_in(item);
    }

    /// Adds a complete item to the data.
    pub(super) fn take_in(&mut self, item: CellId) {
        self.live.link(&mut self.cells, item);
        self.count(item, |total, one| total + one);
        if self.cells.deadline_ms(item) != NEVER {
            self.deadlines.insert(&mut self.cells, item);
        } else if self.cells.lease(item) != 0 {
            self.bind(item, Binding::Attach);
        }
        if self.undo.is_some() {
            self.record(Step::Added(item));
        }
    }

    fn count(&mut self, item: CellId, change: impl Fn(usize, usize) -> usize) {
        let key_bytes = self.cells.key_bytes(item);
        let value_bytes = self.cells.value_bytes(item);
        self.len = change(self.len, 1);
        self.data_cells = change(self.data_cells, self.cells.cells_of(item));
        let cost = first_release_cost(key_bytes, value_bytes);
        self.first_release_bytes = change(self.first_release_bytes, cost);
    }

    /// Changes the deadline of a key, which leaves its lease.
    ///
    /// # Panics
    /// As for [`Keyspace::put`].
    pub fn set_deadline(&mut self, item: CellId, deadline_ms: u64) {
        if self.is_needed_as_it_is(item) || self.has_order() || self.undo.is_some() {
            let key: Vec<u8> = self.cells.key(item).flatten().copied().collect();
            let properties = Properties { kind: self.cells.kind(item), deadline_ms, lease: 0 };
            return self.put(&key, &[Part::ValueOf(item)], properties);
        }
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
        self.count(item, |total, one| total - one);
        if self.cells.deadline_ms(item) != NEVER {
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

    /// Frees an item that was removed from its table, unless the history or replies need it.
    pub(super) fn free(&mut self, item: CellId) {
        if self.cells.is_past(item) {
            self.cells.clear_stale_and_orphan(item);
        } else if self.cells.references(item) == 0 {
            self.cells.release_item(item);
        } else {
            self.cells.set_orphan(item);
            self.orphan_cells += self.cells.cells_of(item);
        }
    }

    /// Adds the reference of a reply. The item's value remains unchanged until [`Keyspace::unpin`].
    #[inline]
    pub fn pin(&mut self, item: CellId) {
        self.cells.add_reference(item);
    }

    /// Removes the reference of a reply.
    pub fn unpin(&mut self, item: CellId) {
        self.cells.drop_reference(item);
        if self.cells.is_orphan(item) && self.cells.references(item) == 0 {
            self.orphan_cells -= self.cells.cells_of(item);
            self.cells.release_item(item);
        }
    }

    /// Removes all keys, leases and changes. [`Keyspace::reclaim`] then frees their memory in steps.
    pub fn clear(&mut self) {
        if let Some(Incomplete { item, .. }) = self.incomplete.take() {
            self.cells.release_item(item);
        }
        (self.deadlines, self.order, self.leases, self.leased) = Default::default();
        if self.has_order() {
            self.history.flush(self.index);
        }
        self.len = 0;
        self.data_cells = 0;
        self.first_release_bytes = 0;
        self.stale = 0;
        if self.live.len() > 0 {
            let table = core::mem::replace(&mut self.live, Table::new(self.cells.total()));
            self.set_aside(table);
        }
    }

    /// The item with the earliest deadline, if it is expired at `clock_ms`.
    #[inline]
    pub fn first_expired(&self, clock_ms: u64) -> Option<CellId> {
        self.deadlines.earliest_ms().filter(|at| *at <= clock_ms)?;
        self.deadlines.first(&self.cells)
    }

    /// The keys in a bucket, including expired ones, but not those that are too long for Redis commands.
    pub fn items(&self, bucket: Bucket) -> impl Iterator<Item = CellId> {
        self.keys_and_leases(bucket).filter(|item| is_listed(&self.cells, *item))
    }

    /// The keys in a bucket, including expired and long ones.
    pub fn all_items(&self, bucket: Bucket) -> impl Iterator<Item = CellId> {
        self.keys_and_leases(bucket).filter(|item| self.cells.kind(*item) != Kind::Lease)
    }

    pub(super) fn keys_and_leases(&self, bucket: Bucket) -> impl Iterator<Item = CellId> {
        self.live.items(&self.cells, bucket).filter(|item| !self.cells.is_stale(*item))
    }

    /// A random key that is not expired at `clock_ms`. `None` if there is none, or if nearly all are expired.
    pub fn random(&mut self, clock_ms: u64) -> Option<CellId> {
        let cells = &self.cells;
        let is_visible = |item: &CellId| {
            !cells.is_stale(*item) && is_listed(cells, *item) && cells.deadline_ms(*item) > clock_ms
        };
        for _ in 0..RANDOM_TRIES.min(self.live.len() as u64) {
            self.random_tries += 1;
            let number = siphash(clock_ms, self.random_tries, &[]) % self.live.len() as u64;
            let item = self.live.nth(cells, number as usize).filter(is_visible);
            if item.is_some() {
                return item;
            }
        }
        let items = self.live.used().flat_map(|bucket| self.live.items(cells, bucket));
        items.take(RANDOM_ITEMS_MAX).find(is_visible)
    }

    /// The table, to iterate over all keys in the order of their hashes.
    pub fn table(&self) -> &Table {
        &self.live
    }

    /// Number of keys, including expired ones.
    pub fn len(&self) -> usize {
        self.len - self.lease_count()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of keys that have a deadline.
    pub fn deadlines(&self) -> usize {
        self.deadlines.len() - self.lease_count()
    }

    /// The earliest deadline.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        self.deadlines.earliest_ms()
    }

    /// Number of cells of the data.
    pub fn data_cells(&self) -> usize {
        self.data_cells
    }

    /// Number of cells of orphaned items.
    pub fn orphan_cells(&self) -> usize {
        self.orphan_cells
    }

    /// The size of the data in bytes, as counted by the first release.
    pub fn first_release_bytes(&self) -> usize {
        self.first_release_bytes
    }
}

/// Whether an item has a key that a Redis command could name.
fn is_listed(cells: &Cells, item: CellId) -> bool {
    cells.kind(item) != Kind::Lease && cells.key_bytes(item) <= limits::KEY_MAX_BYTES
}

/// The upper half of a key's hash.
pub fn tag_of(key: &[u8]) -> u32 {
    (position_of(key) >> 31) as u32
}
