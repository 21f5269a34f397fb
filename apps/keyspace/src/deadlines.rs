//! The items that have a deadline, in the order in which they expire.
//!
//! Items with the same deadline are ordered by the hashes of their keys, so that nodes of all versions remove
//! the same ones first.

use core::cmp::Ordering;

use alloc::vec::Vec;

use super::cells::{CellId, Cells};
use super::item::{Kind, NEVER};
use super::treap::Treap;
use crate::hash::position_of;

/// The tree of deadlines.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deadlines {
    treap: Treap,
    count: usize,
    /// The earliest deadline. It is cached because it is read much more often than it changes.
    earliest_ms: Option<u64>,
}

fn compare(cells: &Cells, one: CellId, other: CellId) -> Ordering {
    let by_deadline = cells.deadline_ms(one).cmp(&cells.deadline_ms(other));
    by_deadline.then_with(|| compare_positions(cells, one, other))
}

/// Compares two items by the hashes of their keys, then by the keys. A lease follows a key that equals its
/// ID, and databases come last.
pub fn compare_positions(cells: &Cells, one: CellId, other: CellId) -> Ordering {
    cells.tag(one).cmp(&cells.tag(other)).then_with(|| {
        let key = |item| cells.key(item).flatten().copied().collect::<Vec<u8>>();
        let place = |item| {
            (
                position_of(&key(item)),
                key(item),
                cells.kind(item) == Kind::Lease,
                cells.database(item),
            )
        };
        place(one).cmp(&place(other))
    })
}

impl Deadlines {
    /// Number of items that have a deadline.
    pub fn len(&self) -> usize {
        self.count
    }

    /// The earliest deadline.
    pub fn earliest_ms(&self) -> Option<u64> {
        self.earliest_ms
    }

    /// The item with the earliest deadline.
    pub fn first(&self, cells: &Cells) -> Option<CellId> {
        self.treap.first(cells)
    }

    /// Inserts an item that has a deadline.
    pub fn insert(&mut self, cells: &mut Cells, item: CellId) {
        let deadline_ms = cells.deadline_ms(item);
        debug_assert!(deadline_ms != NEVER, "only deadlines that come are noted");
        self.count += 1;
        self.earliest_ms = Some(self.earliest_ms.map_or(deadline_ms, |at| at.min(deadline_ms)));
        self.treap.insert(cells, item, compare);
    }

    /// Removes an item. Its deadline must not have changed since it was inserted.
    pub fn remove(&mut self, cells: &mut Cells, item: CellId) {
        self.treap.remove(cells, item, compare);
        self.count -= 1;
        if self.earliest_ms == Some(cells.deadline_ms(item)) {
            self.earliest_ms = self.first(cells).map(|first| cells.deadline_ms(first));
        }
    }

    /// Checks all invariants.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self, cells: &Cells) {
        let count = self.treap.check_invariants(cells, compare);
        assert_eq!(self.count, count, "every deadline is counted");
        let earliest_ms = self.first(cells).map(|first| cells.deadline_ms(first));
        assert_eq!(self.earliest_ms, earliest_ms, "the earliest deadline is known");
    }
}
