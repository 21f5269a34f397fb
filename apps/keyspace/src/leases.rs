//! Leases: deadlines that several keys of an ordered keyspace share.
//!
//! A lease is an item that clients do not see, with its ID as the key, so it expires, moves and is saved like
//! any other. A key with a lease has no deadline of its own, and uses those links for a treap of all such
//! keys.
//!
//! A *parcel* is a lease that has a value in place of keys. It keeps bytes that a later entry needs.

use core::cmp::Ordering;

use super::cells::{CellId, Cells};
use super::extension::{Link, Metadata, Number};
use super::item::{Kind, NEVER, NewItem, item_cells};
use super::keyspace::{Keyspace, tag_of};
use super::tree;

/// The number of cells of a lease.
pub const LEASE_CELLS: usize = item_cells(size_of::<u64>(), 0) + 1;
/// The key of a parcel is its ID followed by zeros, so it is not that of any other lease.
const PARCEL_KEY_BYTES: usize = 2 * size_of::<u64>();

/// A lease, as [`Keyspace::lease`] finds it.
#[derive(Clone, Copy, Debug)]
pub struct Lease {
    /// The lease's item, which has the deadline. The keys of the lease must be removed before this item.
    pub item: CellId,
    /// The time to live that was granted, in seconds.
    pub ttl: u64,
    /// The number of keys that the lease owns.
    pub keys: usize,
}

/// Whether an item joins the keys of its lease, or leaves them.
#[derive(Clone, Copy)]
pub(crate) enum Binding {
    Attach = 1,
    Detach = -1,
}

/// The order of the keys that have a lease: by lease, and then by key.
pub(crate) fn compare(cells: &Cells, one: CellId, other: CellId) -> Ordering {
    cells.lease(one).cmp(&cells.lease(other)).then_with(|| cells.compare_keys(one, other))
}

/// Whether the item of a lease may have a key of this length.
pub(crate) fn is_valid_key(key: &[u8]) -> bool {
    key.len() == size_of::<u64>() || key.len() == PARCEL_KEY_BYTES && key.ends_with(&[0; 8])
}

fn parcel_key(id: u64) -> [u8; PARCEL_KEY_BYTES] {
    (u128::from(id) << u64::BITS).to_be_bytes()
}

impl Keyspace {
    /// The lease with this ID, even if it is expired.
    pub fn lease(&self, id: u64) -> Option<Lease> {
        let key = id.to_be_bytes();
        self.lease_of(self.find(0, tag_of(&key), &key, true)?)
    }

    /// The lease that an item is, if it is one.
    pub fn lease_of(&self, item: CellId) -> Option<Lease> {
        if self.cells.kind(item) != Kind::Lease {
            return None;
        }
        let keys = self.cells.number(item, Number::Change) as usize;
        Some(Lease { item, ttl: self.cells.metadata(item)?.created, keys })
    }

    /// Creates or renews a lease.
    ///
    /// # Panics
    /// If there are not enough free cells. The caller only applies an entry while there are.
    pub fn put_lease(&mut self, id: u64, ttl: u64, deadline_ms: u64) {
        let item = self.write_lease(&id.to_be_bytes(), &[], ttl, deadline_ms);
        match self.lease(id) {
            Some(before) => {
                self.substitute(before.item, item);
                self.take_out(before.item);
                self.discard(before.item);
            }
            None => self.enter_lease(item),
        }
        self.take_in(item);
    }

    /// The item of a parcel, even if it is expired.
    pub fn parcel(&self, id: u64) -> Option<CellId> {
        let key = parcel_key(id);
        self.find(0, tag_of(&key), &key, true)
    }

    /// The number of cells of a parcel with so many bytes.
    pub fn parcel_cells(&self, bytes: usize) -> usize {
        self.item_cells(PARCEL_KEY_BYTES, bytes)
    }

    /// Stores a parcel. Its ID must be new.
    ///
    /// # Panics
    /// As for [`Keyspace::put_lease`].
    pub fn put_parcel(&mut self, id: u64, bytes: &[u8], deadline_ms: u64) {
        let item = self.write_lease(&parcel_key(id), bytes, 0, deadline_ms);
        self.enter_lease(item);
        self.take_in(item);
    }

    fn write_lease(&mut self, key: &[u8], value: &[u8], ttl: u64, deadline_ms: u64) -> CellId {
        let modified = self.index;
        let tag = tag_of(key);
        let kind = Kind::Lease;
        let deadline_ms = deadline_ms.min(NEVER - 1);
        let new = NewItem {
            tag,
            database: 0,
            is_tree: false,
            kind,
            key,
            value_bytes: value.len(),
            deadline_ms,
            modified,
        };
        let (item, mut end) = self.cells.begin_item(new);
        self.cells.append(&mut end, value);
        self.cells.extend(item, Metadata { created: ttl, ..Metadata::default() });
        item
    }

    /// Adds a new lease, and counts its keys. It may have some already, because in a snapshot some keys
    /// precede their lease.
    pub(crate) fn enter_lease(&mut self, item: CellId) {
        self.leases.insert(&mut self.cells, item);
        tree::count(&mut self.cells, item, 1);
        let keys = self.keys_of_lease(item).count();
        self.cells.set_number(item, Number::Change, keys as u32);
    }

    /// Adds an item to the keys of its lease, or removes it from them.
    #[inline(never)]
    pub(crate) fn bind(&mut self, item: CellId, binding: Binding) {
        match binding {
            Binding::Attach => self.leased.insert(&mut self.cells, item, compare),
            Binding::Detach => self.leased.remove(&mut self.cells, item, compare),
        }
        if let Some(Lease { item, keys, .. }) = self.lease(self.cells.lease(item)) {
            self.cells.set_number(
                item,
                Number::Change,
                (keys as u32).wrapping_add_signed(binding as i32),
            );
        }
    }

    /// The items that the item of a lease owns, in the order of their keys.
    pub fn keys_of_lease(&self, lease: CellId) -> impl Iterator<Item = CellId> {
        let id = self.id_of(lease);
        self.leased.select(&self.cells, move |item| self.cells.lease(item).cmp(&id))
    }

    /// The last of the [`Keyspace::keys_of_lease`], in logarithmic time.
    pub fn last_key_of_lease(&self, lease: CellId) -> Option<CellId> {
        let id = self.id_of(lease);
        self.leased.last(&self.cells, |item| self.cells.lease(item).cmp(&id))
    }

    /// The number of leases, including parcels.
    pub fn lease_count(&self) -> usize {
        self.leases.len(&self.cells)
    }

    /// The IDs of all leases, in ascending order.
    pub fn lease_ids(&self) -> impl Iterator<Item = u64> {
        let first = self.leases.gap(&self.cells, Some(&[])).after;
        core::iter::successors(first, |it| tree::step(&self.cells, *it, Link::Right, false))
            .map(|item| self.id_of(item))
            .filter(|id| *id != 0)
    }

    /// The ID of the item of a lease. It is 0 for a parcel, and no key has that lease.
    pub fn id_of(&self, lease: CellId) -> u64 {
        self.cells.key(lease).flatten().fold(0, |id, byte| id << 8 | u64::from(*byte))
    }
}
