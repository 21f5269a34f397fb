//! The additional cell that each item has in an [ordered](super::ordering) keyspace.
//!
//! ```text
//! link:4  left:4  right:4  parent:4  live:4  priority:4  older:4  change:4
//! modified:8  created:8  version:8  lease:8
//! ```
//!
//! The item refers to it in place of its own `modified`, so items of other keyspaces pay nothing for it.

use super::cells::{CellId, Cells};

pub(crate) const MODIFIED: usize = 32;
const CREATED: usize = 40;
const VERSION: usize = 48;
const LEASE: usize = 56;

/// A reference to another item, by its offset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    Left = 4,
    Right = 8,
    /// The parent in the [tree](super::tree). Only the newest item of a key is in there; the others refer to
    /// the next newer one.
    Parent = 12,
    Older = 24,
}

/// A number, by its offset.
#[derive(Clone, Copy)]
pub(crate) enum Number {
    /// The keys in the subtree that are not deleted.
    Live = 16,
    Priority = 20,
    /// The lower half of the position of the change that has written the item. For a lease, its keys.
    Change = 28,
}

/// What an ordered keyspace knows about a value, beside when it was written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Metadata {
    /// The revision that has created the key. For a lease, its time to live in seconds.
    pub created: u64,
    /// The number of revisions that have written the key since its creation, including the creation.
    pub version: u64,
    /// The lease that owns the key, or 0.
    pub lease: u64,
}

impl Cells {
    /// Gives an item its extension. One with a long key has the cell already.
    pub(crate) fn extend(&mut self, item: CellId, metadata: Metadata) {
        let cell = self.extension(item).unwrap_or_else(|| {
            let (cell, _) = self.begin();
            self.set_u64_at(cell, MODIFIED, self.modified(item).0);
            self.set_extension(item, cell);
            cell
        });
        self.set_u64_at(cell, CREATED, metadata.created);
        self.set_u64_at(cell, VERSION, metadata.version);
        self.set_u64_at(cell, LEASE, metadata.lease);
        self.set_u64_at(cell, Link::Older as usize, 0);
    }

    /// The metadata of an item; `None` if the item is not ordered.
    pub fn metadata(&self, item: CellId) -> Option<Metadata> {
        let cell = self.extension(item)?;
        let [created, version, lease] = [CREATED, VERSION, LEASE].map(|at| self.u64_at(cell, at));
        Some(Metadata { created, version, lease })
    }

    /// The lease that owns the item, or 0.
    #[inline]
    pub fn lease(&self, item: CellId) -> u64 {
        self.extension(item).map_or(0, |cell| self.u64_at(cell, LEASE))
    }

    #[inline(never)]
    fn field(&self, item: CellId, at: usize) -> u32 {
        self.u32_at(self.extension(item).expect("the item is ordered"), at)
    }

    #[inline(never)]
    fn set_field(&mut self, item: CellId, at: usize, value: u32) {
        self.set_u32_at(self.extension(item).expect("the item is ordered"), at, value);
    }

    pub(crate) fn link(&self, item: CellId, link: Link) -> Option<CellId> {
        CellId::from_link(self.field(item, link as usize))
    }

    pub(crate) fn set_link(&mut self, item: CellId, link: Link, to: Option<CellId>) {
        self.set_field(item, link as usize, to.map_or(0, CellId::link));
    }

    /// Links an item to a child or an older item, and that one back.
    pub(crate) fn join(&mut self, item: CellId, link: Link, to: Option<CellId>) {
        self.set_link(item, link, to);
        if let Some(to) = to {
            self.set_link(to, Link::Parent, Some(item));
        }
    }

    pub(crate) fn number(&self, item: CellId, number: Number) -> u32 {
        self.field(item, number as usize)
    }

    pub(crate) fn set_number(&mut self, item: CellId, number: Number, value: u32) {
        self.set_field(item, number as usize, value);
    }
}
