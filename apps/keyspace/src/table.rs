//! A hash table of a fixed size that is ordered by hash.
//!
//! The upper bits of a key's hash select its bucket, so buckets are in the order of the hashes. A cursor of
//! `SCAN` is a hash, and therefore valid on nodes with tables of different sizes. Buckets are grouped in
//! pages, which are allocated on first use. Empty pages are skipped.

use alloc::vec;
use alloc::vec::Vec;

use super::cells::{CellId, Cells};
use super::databases::DATABASE_BITS;

/// A page has 2 to the power of this many buckets: 4 KiB of links.
const PAGE_BITS: u32 = 10;
const PAGE_BUCKETS: usize = 1 << PAGE_BITS;
/// There is one bucket for this many cells, or for up to twice as many. An item of 100 bytes takes three
/// cells.
const CELLS_PER_BUCKET: usize = 3;

#[derive(Clone, Debug, Default)]
struct Page {
    /// Number of items in the buckets of the page.
    items: u32,
    /// The first item of each bucket, or 0. Empty until the first item is inserted.
    buckets: Vec<u32>,
}

/// The hash table.
#[derive(Clone, Debug)]
pub struct Table {
    pages: Vec<Page>,
    /// Number of bits of a hash that select the bucket.
    bits: u32,
    items: usize,
}

/// The index of a bucket.
pub type Bucket = usize;

impl Table {
    /// Creates an empty table for a state machine with this many cells.
    pub fn new(cells: usize) -> Table {
        let bits =
            (cells / CELLS_PER_BUCKET).max(PAGE_BUCKETS).ilog2().min(u32::BITS - DATABASE_BITS);
        Table { pages: vec![Page::default(); 1 << (bits - PAGE_BITS)], bits, items: 0 }
    }

    /// Number of items.
    pub(crate) fn len(&self) -> usize {
        self.items
    }

    /// Number of buckets.
    pub fn buckets(&self) -> usize {
        1 << self.bits
    }

    /// The bucket of the keys whose hash begins with `tag`.
    pub fn bucket_of(&self, tag: u32) -> Bucket {
        (tag >> (u32::BITS - self.bits)) as Bucket
    }

    /// The lowest tag that belongs to a bucket. `None` after the last bucket.
    pub fn first_tag(&self, bucket: Bucket) -> Option<u32> {
        u32::try_from(bucket << (u32::BITS - self.bits)).ok()
    }

    /// The first item in a bucket. Each item refers to the next one.
    pub fn first(&self, bucket: Bucket) -> Option<CellId> {
        let page = &self.pages[bucket >> PAGE_BITS];
        page.buckets.get(bucket % PAGE_BUCKETS).and_then(|link| CellId::from_link(*link))
    }

    /// The first non-empty bucket, starting at `bucket`.
    pub fn next_used(&self, bucket: Bucket) -> Option<Bucket> {
        let mut bucket = bucket;
        loop {
            let page = self.pages.get(bucket >> PAGE_BITS)?;
            if page.items > 0
                && let Some(offset) = first_used(&page.buckets[bucket % PAGE_BUCKETS..])
            {
                return Some(bucket + offset);
            }
            bucket = ((bucket >> PAGE_BITS) + 1) << PAGE_BITS;
        }
    }

    /// All non-empty buckets.
    pub fn used(&self) -> impl Iterator<Item = Bucket> {
        core::iter::successors(self.next_used(0), |bucket| self.next_used(bucket + 1))
    }

    /// The items in a bucket.
    pub fn items<'a>(&self, cells: &'a Cells, bucket: Bucket) -> Items<'a> {
        Items { cells, next: self.first(bucket) }
    }

    /// The item at this position in the order of the buckets.
    pub fn nth(&self, cells: &Cells, position: usize) -> Option<CellId> {
        let mut left = position;
        for (number, page) in self.pages.iter().enumerate() {
            let items = page.items as usize;
            if left < items {
                let first = number << PAGE_BITS;
                let buckets = first..first + PAGE_BUCKETS;
                return buckets.flat_map(|bucket| self.items(cells, bucket)).nth(left);
            }
            left -= items;
        }
        None
    }

    /// Inserts an item at the front of its bucket.
    pub fn link(&mut self, cells: &mut Cells, item: CellId) {
        let bucket = self.bucket_of(cells.tag(item));
        cells.set_chain(item, self.first(bucket));
        let page = &mut self.pages[bucket >> PAGE_BITS];
        if page.buckets.is_empty() {
            page.buckets = vec![0; PAGE_BUCKETS];
        }
        page.buckets[bucket % PAGE_BUCKETS] = item.link();
        page.items += 1;
        self.items += 1;
    }

    /// Removes an item from its bucket.
    ///
    /// # Panics
    /// If the item is not in the bucket.
    pub fn unlink(&mut self, cells: &mut Cells, item: CellId) {
        let bucket = self.bucket_of(cells.tag(item));
        let next = cells.chain(item);
        let before = self.items(cells, bucket).find(|before| cells.chain(*before) == Some(item));
        let is_first = self.first(bucket) == Some(item);
        let page = &mut self.pages[bucket >> PAGE_BITS];
        match before {
            _ if is_first => {
                page.buckets[bucket % PAGE_BUCKETS] = next.map_or(0, CellId::link);
            }
            Some(before) => cells.set_chain(before, next),
            None => panic!("an item is in its bucket"),
        }
        page.items -= 1;
        self.items -= 1;
    }
}

/// The index of the first link that is not 0. Most links are 0 in a table with few items, so they are
/// compared in groups.
fn first_used(links: &[u32]) -> Option<usize> {
    const TOGETHER: usize = 32;
    let is_used = |links: &[u32]| links.iter().fold(0, |all, link| all | link) != 0;
    let start = links.chunks(TOGETHER).position(is_used)? * TOGETHER;
    links[start..].iter().position(|link| *link != 0).map(|offset| start + offset)
}

/// The iterator returned by [`Table::items`].
#[derive(Clone, Debug)]
pub struct Items<'a> {
    cells: &'a Cells,
    next: Option<CellId>,
}

impl Iterator for Items<'_> {
    type Item = CellId;

    fn next(&mut self) -> Option<CellId> {
        let item = self.next?;
        self.next = self.cells.chain(item);
        Some(item)
    }
}
