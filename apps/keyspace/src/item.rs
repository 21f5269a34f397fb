//! The layout of an item in its cells: a header of 40 bytes, the key, the value.
//!
//! ```text
//! link:4  chain:4  left:4  right:4  tag:4  uses:4  deadline_ms:8  modified:8  lengths:4  key…  value…
//! ```
//!
//! `link` belongs to the cell. `chain` is the next item in the same bucket. `left` and `right` are the item's
//! children in the tree of deadlines. `tag` is the upper half of the key's hash. `uses` says what still needs
//! the item. A value of 100 bytes with a key of 20 takes three cells, one of 1 KiB with a key of 16 takes 18.

use alloc::vec::Vec;
use core::cmp::Ordering;

use base::{LogIndex, limits};

use super::cells::{CONTENT_BYTES, CellId, Cells, ChainEnd, LINK_BYTES, Pieces, cells_for};
use super::databases::database_of;

const CHAIN: usize = LINK_BYTES;
const LEFT: usize = 8;
const RIGHT: usize = 12;
const TAG: usize = 16;
const USES: usize = 20;
const DEADLINE: usize = 24;
const MODIFIED: usize = 32;
const LENGTHS: usize = 40;
/// Size of the header. The link is not part of it.
const HEAD_BYTES: usize = 44 - LINK_BYTES;

/// Flag in `uses`: the item was removed or replaced, but a snapshot in progress needs it.
const STALE: u32 = 1 << 31;
/// Flag in `uses`: the item is orphaned, which means that only unsent replies need it. The lower bits count
/// the replies that reference the item.
const ORPHAN: u32 = 1 << 30;
/// Flag in `uses`: the item was removed or replaced, but the history has it. `left` and `right` then contain
/// the revision of that change.
const PAST: u32 = 1 << 29;
/// The three bits below it contain the [`Kind`].
const KIND_SHIFT: u32 = 26;
/// Flag in `uses`: the item stores the roots of a [`Collection`](crate::Collection).
const TREE: u32 = 1 << 25;
/// Flag in `uses`: the item is not in database 0. Its tag says in which [database](super::databases) it is.
const ELSEWHERE: u32 = 1 << 24;
const REFERENCES: u32 = ELSEWHERE - 1;
/// Flag in `modified`: the lower bits refer to an [extension](super::extension), which has that field.
pub(crate) const EXTENDED: u64 = 1 << 63;

/// The lower bits of `lengths` contain the length of the value, the others that of the key.
const VALUE_BITS: u32 = 21;
/// Stands for the length of a key that has at least so many bytes. Such an item always has an extension, and
/// the length is in the two bytes at [`LONG_KEY_BYTES`], which the reference to the extension leaves free.
const LONG_KEY: usize = (1 << (u32::BITS - VALUE_BITS)) - 1;
const LONG_KEY_BYTES: usize = MODIFIED + size_of::<u32>();
const _: () = assert!(limits::STORED_VALUE_MAX_BYTES < 1 << VALUE_BITS);
const _: () = assert!(limits::STORED_KEY_MAX_BYTES <= u16::MAX as usize);
const _: () = assert!(limits::KEY_MAX_BYTES < LONG_KEY);
const _: () = assert!(HEAD_BYTES < CONTENT_BYTES);

/// The deadline of an item that never expires.
pub const NEVER: u64 = u64::MAX;

/// What an item is. Snapshots contain the numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Any bytes.
    String = 0,
    /// An encoded hash.
    Hash = 1,
    /// An encoded sorted set.
    SortedSet = 2,
    /// An encoded list.
    List = 3,
    /// No key, but a [lease](crate::Lease).
    Lease = 4,
    /// An encoded set.
    Set = 5,
}

impl Kind {
    /// The kind with this number.
    #[inline]
    pub fn of(number: u8) -> Option<Kind> {
        Some(match number {
            0 => Kind::String,
            1 => Kind::Hash,
            2 => Kind::SortedSet,
            3 => Kind::List,
            4 => Kind::Lease,
            5 => Kind::Set,
            6.. => return None,
        })
    }

    /// Whether it consists of elements.
    pub fn is_collection(self) -> bool {
        !matches!(self, Kind::String | Kind::Lease)
    }

    /// Whether each element has a value beside its name.
    pub fn has_pairs(self) -> bool {
        matches!(self, Kind::Hash | Kind::SortedSet)
    }
}

/// The properties of an item that is about to be stored.
#[derive(Clone, Copy, Debug)]
pub struct NewItem<'a> {
    /// The result of [`tag_in`](crate::tag_in).
    pub tag: u32,
    /// The database.
    pub database: u8,
    /// Whether the value consists of the roots of a [`Collection`](crate::Collection).
    pub is_tree: bool,
    /// What it is.
    pub kind: Kind,
    /// The key.
    pub key: &'a [u8],
    /// The length of the value, which is appended later.
    pub value_bytes: usize,
    /// The item expires when the cluster's clock reaches this time in milliseconds. [`NEVER`] if it does not
    /// expire.
    pub deadline_ms: u64,
    /// The log entry that writes the item.
    pub modified: LogIndex,
}

/// Number of cells for an item that is not ordered.
pub const fn item_cells(key_bytes: usize, value_bytes: usize) -> usize {
    cells_for(HEAD_BYTES + key_bytes + value_bytes)
}

impl Cells {
    /// Stores the header and the key of an item. The caller must append the value to the returned end.
    pub(crate) fn begin_item(&mut self, new: NewItem<'_>) -> (CellId, ChainEnd) {
        let (item, mut end) = self.begin();
        let mut head = [0; HEAD_BYTES];
        let mut put = |at: usize, bytes: &[u8]| {
            head[at - LINK_BYTES..at - LINK_BYTES + bytes.len()].copy_from_slice(bytes);
        };
        let lengths = (new.key.len().min(LONG_KEY) as u32) << VALUE_BITS | new.value_bytes as u32;
        put(TAG, &new.tag.to_le_bytes());
        let flags = (u32::from(new.is_tree) * TREE) | (u32::from(new.database > 0) * ELSEWHERE);
        put(USES, &((new.kind as u32) << KIND_SHIFT | flags).to_le_bytes());
        put(DEADLINE, &new.deadline_ms.to_le_bytes());
        put(MODIFIED, &new.modified.0.to_le_bytes());
        put(LENGTHS, &lengths.to_le_bytes());
        self.append(&mut end, &head);
        self.append(&mut end, new.key);
        if new.key.len() >= LONG_KEY {
            self.set_long_key_bytes(item, new.key.len());
        }
        (item, end)
    }

    #[cold]
    fn set_long_key_bytes(&mut self, item: CellId, bytes: usize) {
        self.extend(item, super::Metadata::default());
        self.set_u32_at(item, LONG_KEY_BYTES, self.u32_at(item, LONG_KEY_BYTES) | bytes as u32);
    }

    pub(crate) fn chain(&self, item: CellId) -> Option<CellId> {
        CellId::from_link(self.u32_at(item, CHAIN))
    }

    pub(crate) fn set_chain(&mut self, item: CellId, next: Option<CellId>) {
        self.set_u32_at(item, CHAIN, next.map_or(0, CellId::link));
    }

    pub(crate) fn left(&self, item: CellId) -> Option<CellId> {
        CellId::from_link(self.u32_at(item, LEFT))
    }

    pub(crate) fn set_left(&mut self, item: CellId, child: Option<CellId>) {
        self.set_u32_at(item, LEFT, child.map_or(0, CellId::link));
    }

    pub(crate) fn right(&self, item: CellId) -> Option<CellId> {
        CellId::from_link(self.u32_at(item, RIGHT))
    }

    pub(crate) fn set_right(&mut self, item: CellId, child: Option<CellId>) {
        self.set_u32_at(item, RIGHT, child.map_or(0, CellId::link));
    }

    /// The upper half of the key's hash.
    #[inline]
    pub fn tag(&self, item: CellId) -> u32 {
        self.u32_at(item, TAG)
    }

    /// When the item expires, in milliseconds of the cluster's clock, or [`NEVER`].
    #[inline]
    pub fn deadline_ms(&self, item: CellId) -> u64 {
        self.u64_at(item, DEADLINE)
    }

    pub(crate) fn set_deadline_ms(&mut self, item: CellId, deadline_ms: u64) {
        self.set_u64_at(item, DEADLINE, deadline_ms);
    }

    /// The log entry that last modified the item.
    pub fn modified(&self, item: CellId) -> LogIndex {
        LogIndex(match self.extension(item) {
            Some(cell) => self.u64_at(cell, super::extension::MODIFIED),
            None => self.u64_at(item, MODIFIED),
        })
    }

    #[inline]
    pub(crate) fn extension(&self, item: CellId) -> Option<CellId> {
        CellId::from_link(self.u64_at(item, MODIFIED).checked_sub(EXTENDED)? as u32)
    }

    pub(crate) fn set_extension(&mut self, item: CellId, cell: CellId) {
        self.set_u64_at(item, MODIFIED, EXTENDED | u64::from(cell.link()));
    }

    /// What the item is.
    #[inline]
    pub fn kind(&self, item: CellId) -> Kind {
        Kind::of((self.u32_at(item, USES) >> KIND_SHIFT) as u8 & 7).unwrap_or(Kind::String)
    }

    /// Compares the keys of two items. Both are cut into pieces at the same places.
    pub fn compare_keys(&self, one: CellId, other: CellId) -> Ordering {
        self.key(one).cmp(self.key(other))
    }

    pub(crate) fn is_past(&self, item: CellId) -> bool {
        self.u32_at(item, USES) & PAST != 0
    }

    pub(crate) fn set_past(&mut self, item: CellId, ended: LogIndex) {
        self.set_u32_at(item, USES, self.u32_at(item, USES) | PAST);
        self.set_u64_at(item, LEFT, ended.0);
    }

    pub(crate) fn clear_past(&mut self, item: CellId) {
        self.set_u32_at(item, USES, self.u32_at(item, USES) & !PAST);
    }

    /// The revision that has replaced or deleted a past item.
    pub(crate) fn ended(&self, item: CellId) -> u64 {
        self.u64_at(item, LEFT)
    }

    pub(crate) fn clear_stale_and_orphan(&mut self, item: CellId) {
        self.set_u32_at(item, USES, self.u32_at(item, USES) & !(STALE | ORPHAN));
    }

    /// Frees all cells of an item.
    #[inline]
    pub(crate) fn release_item(&mut self, item: CellId) {
        if let Some(collection) = self.collection(item) {
            self.drop_collection(collection);
        }
        if let Some(cell) = self.extension(item) {
            self.release(cell);
        }
        self.release(item);
    }

    pub(crate) fn set_modified(&mut self, item: CellId, index: LogIndex) {
        self.set_u64_at(item, MODIFIED, index.0);
    }

    /// The length of the key.
    #[inline]
    pub fn key_bytes(&self, item: CellId) -> usize {
        match (self.u32_at(item, LENGTHS) >> VALUE_BITS) as usize {
            LONG_KEY => usize::from(self.u32_at(item, LONG_KEY_BYTES) as u16),
            bytes => bytes,
        }
    }

    /// The database of an item.
    #[inline]
    pub fn database(&self, item: CellId) -> u8 {
        if self.u32_at(item, USES) & ELSEWHERE == 0 { 0 } else { database_of(self.tag(item)) }
    }

    /// Whether an item has its value in a [`Collection`](crate::Collection).
    #[inline]
    pub fn is_tree(&self, item: CellId) -> bool {
        self.u32_at(item, USES) & TREE != 0
    }

    /// The length of what the item itself stores of its value.
    #[inline]
    pub fn stored_bytes(&self, item: CellId) -> usize {
        (self.u32_at(item, LENGTHS) & ((1 << VALUE_BITS) - 1)) as usize
    }

    /// The key, in pieces.
    pub fn key(&self, item: CellId) -> Pieces<'_> {
        self.key_from(item, 0)
    }

    /// The key, starting at `offset`.
    pub fn key_from(&self, item: CellId, offset: usize) -> Pieces<'_> {
        self.pieces(item, HEAD_BYTES + offset, self.key_bytes(item) - offset)
    }

    /// Replaces the content of `bytes` by the key.
    pub fn copy_key(&self, item: CellId, bytes: &mut Vec<u8>) {
        bytes.clear();
        self.key(item).append_to(bytes);
    }

    /// The offset of the value in the chain of an item.
    #[inline]
    pub(crate) fn value_start(&self, item: CellId) -> usize {
        HEAD_BYTES + self.key_bytes(item)
    }

    /// Appends a part of an item's value to a chain.
    pub fn append_part_of(
        &mut self,
        end: &mut ChainEnd,
        item: CellId,
        start: usize,
        length: usize,
    ) {
        self.append_copy(end, item, HEAD_BYTES + self.key_bytes(item) + start, length);
    }

    /// Whether `key` is the item's key.
    pub fn has_key(&self, item: CellId, key: &[u8]) -> bool {
        self.key_bytes(item) == key.len()
            && are_equal(self.pieces(item, HEAD_BYTES, key.len()), key)
    }

    /// Whether `value` is the item's value.
    pub fn has_value(&self, item: CellId, value: &[u8]) -> bool {
        self.value_bytes(item) == value.len() && self.value(item).compare(value).is_eq()
    }

    /// Number of cells of the item, without those of a collection's elements.
    #[inline]
    pub fn own_cells(&self, item: CellId) -> usize {
        item_cells(self.key_bytes(item), self.stored_bytes(item))
            + usize::from(self.extension(item).is_some())
    }

    /// Number of cells that the item counts as.
    #[inline]
    pub fn cells_of(&self, item: CellId) -> usize {
        self.own_cells(item) + if self.is_tree(item) { self.tree_cells(item) } else { 0 }
    }

    /// Whether only a snapshot in progress needs the item.
    pub fn is_stale(&self, item: CellId) -> bool {
        self.u32_at(item, USES) & STALE != 0
    }

    pub(crate) fn set_stale(&mut self, item: CellId) {
        self.set_u32_at(item, USES, self.u32_at(item, USES) | STALE);
    }

    /// Whether only unsent replies need the item.
    pub fn is_orphan(&self, item: CellId) -> bool {
        self.u32_at(item, USES) & ORPHAN != 0
    }

    pub(crate) fn set_orphan(&mut self, item: CellId) {
        self.set_u32_at(item, USES, self.u32_at(item, USES) & !STALE | ORPHAN);
    }

    /// Number of unsent replies that reference the item.
    pub fn references(&self, item: CellId) -> u32 {
        self.u32_at(item, USES) & REFERENCES
    }

    /// Adds the reference of a reply.
    pub(crate) fn add_reference(&mut self, item: CellId) {
        assert!(self.references(item) < REFERENCES, "there are fewer replies than that");
        self.set_u32_at(item, USES, self.u32_at(item, USES) + 1);
    }

    /// Removes the reference of a reply.
    pub(crate) fn drop_reference(&mut self, item: CellId) {
        assert!(self.references(item) > 0, "no more references are dropped than there are");
        self.set_u32_at(item, USES, self.u32_at(item, USES) - 1);
    }
}

/// Whether `bytes` begins with the concatenation of the pieces.
fn are_equal(mut pieces: Pieces<'_>, bytes: &[u8]) -> bool {
    let mut rest = bytes;
    pieces.all(|piece| match rest.split_at_checked(piece.len()) {
        Some((front, behind)) => {
            rest = behind;
            front == piece
        }
        None => false,
    })
}
