//! The items that have a deadline, in the order in which they expire.
//!
//! They form a treap, which is stored in their headers: a search tree by deadline, and a heap by
//! pseudo-random priority. Its expected depth is logarithmic, whatever the order of insertion. Items with the
//! same deadline are ordered by the hashes of their keys, so that nodes of all versions remove the same ones
//! first.

use core::cmp::Ordering;

use alloc::vec::Vec;

use super::cells::{CellId, Cells};
use super::item::NEVER;
use crate::hash::position_of;

/// The tree of deadlines.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deadlines {
    root: Option<CellId>,
    count: usize,
    /// The earliest deadline. It is cached because it is read much more often than it changes.
    earliest_ms: Option<u64>,
}

/// A position in the tree.
#[derive(Clone, Copy, Debug)]
enum Edge {
    Root,
    Left(CellId),
    Right(CellId),
}

/// The priority of an item in the heap. The finalizer of MurmurHash3 gives adjacent items unrelated
/// priorities.
fn priority(item: CellId) -> u32 {
    let mut bits = item.link();
    bits = (bits ^ (bits >> 16)).wrapping_mul(0x85eb_ca6b);
    bits = (bits ^ (bits >> 13)).wrapping_mul(0xc2b2_ae35);
    bits ^ (bits >> 16)
}

fn compare(cells: &Cells, one: CellId, other: CellId) -> Ordering {
    let by_deadline = cells.deadline_ms(one).cmp(&cells.deadline_ms(other));
    by_deadline.then_with(|| compare_positions(cells, one, other))
}

/// Compares two items by the hashes of their keys, then by the keys.
pub fn compare_positions(cells: &Cells, one: CellId, other: CellId) -> Ordering {
    cells.tag(one).cmp(&cells.tag(other)).then_with(|| {
        let key = |item| cells.key(item).flatten().copied().collect::<Vec<u8>>();
        let (one, other) = (key(one), key(other));
        position_of(&one).cmp(&position_of(&other)).then_with(|| one.cmp(&other))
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
        let mut first = self.root?;
        while let Some(earlier) = cells.left(first) {
            first = earlier;
        }
        Some(first)
    }

    fn at(&self, cells: &Cells, edge: Edge) -> Option<CellId> {
        match edge {
            Edge::Root => self.root,
            Edge::Left(parent) => cells.left(parent),
            Edge::Right(parent) => cells.right(parent),
        }
    }

    fn put(&mut self, cells: &mut Cells, edge: Edge, item: Option<CellId>) {
        match edge {
            Edge::Root => self.root = item,
            Edge::Left(parent) => cells.set_left(parent, item),
            Edge::Right(parent) => cells.set_right(parent, item),
        }
    }

    /// Inserts an item that has a deadline.
    pub fn insert(&mut self, cells: &mut Cells, item: CellId) {
        let deadline_ms = cells.deadline_ms(item);
        debug_assert!(deadline_ms != NEVER, "only deadlines that come are noted");
        self.count += 1;
        self.earliest_ms = Some(self.earliest_ms.map_or(deadline_ms, |at| at.min(deadline_ms)));
        let mut edge = Edge::Root;
        while let Some(above) = self.at(cells, edge)
            && priority(above) > priority(item)
        {
            edge = match compare(cells, item, above) {
                Ordering::Less => Edge::Left(above),
                Ordering::Equal | Ordering::Greater => Edge::Right(above),
            };
        }
        let below = self.at(cells, edge);
        self.put(cells, edge, Some(item));
        self.split(cells, below, item);
    }

    /// Splits the tree `rest` into the left and right subtrees of `item`.
    fn split(&mut self, cells: &mut Cells, mut rest: Option<CellId>, item: CellId) {
        let (mut left, mut right) = (Edge::Left(item), Edge::Right(item));
        while let Some(top) = rest {
            if compare(cells, top, item) == Ordering::Less {
                self.put(cells, left, Some(top));
                left = Edge::Right(top);
                rest = cells.right(top);
            } else {
                self.put(cells, right, Some(top));
                right = Edge::Left(top);
                rest = cells.left(top);
            }
        }
        self.put(cells, left, None);
        self.put(cells, right, None);
    }

    /// Removes an item. Its deadline must not have changed since it was inserted.
    ///
    /// # Panics
    /// If the item is not in the tree.
    pub fn remove(&mut self, cells: &mut Cells, item: CellId) {
        let mut edge = Edge::Root;
        loop {
            let above = self.at(cells, edge).expect("an item with a deadline is in the tree");
            if above == item {
                break;
            }
            edge = match compare(cells, item, above) {
                Ordering::Less => Edge::Left(above),
                Ordering::Equal | Ordering::Greater => Edge::Right(above),
            };
        }
        let (left, right) = (cells.left(item), cells.right(item));
        self.merge(cells, edge, left, right);
        self.count -= 1;
        if self.earliest_ms == Some(cells.deadline_ms(item)) {
            self.earliest_ms = self.first(cells).map(|first| cells.deadline_ms(first));
        }
    }

    /// Merges two trees at `edge`. All items of `left` must precede those of `right`.
    fn merge(
        &mut self,
        cells: &mut Cells,
        mut edge: Edge,
        mut left: Option<CellId>,
        mut right: Option<CellId>,
    ) {
        while let (Some(one), Some(other)) = (left, right) {
            if priority(one) >= priority(other) {
                self.put(cells, edge, Some(one));
                (edge, left) = (Edge::Right(one), cells.right(one));
            } else {
                self.put(cells, edge, Some(other));
                (edge, right) = (Edge::Left(other), cells.left(other));
            }
        }
        self.put(cells, edge, left.or(right));
    }

    /// Checks all invariants.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self, cells: &Cells) {
        let (mut count, mut waiting, mut item) = (0, Vec::new(), self.root);
        let mut last: Option<CellId> = None;
        while let Some(next) = item.or_else(|| waiting.pop()) {
            if item.is_some() {
                for child in [cells.left(next), cells.right(next)].into_iter().flatten() {
                    assert!(priority(child) <= priority(next), "the tree is a heap");
                }
                waiting.push(next);
                item = cells.left(next);
                continue;
            }
            let is_behind = last.is_none_or(|last| compare(cells, last, next) == Ordering::Less);
            assert!(is_behind, "deadlines ascend");
            (last, count, item) = (Some(next), count + 1, cells.right(next));
        }
        assert_eq!(self.count, count, "every deadline is counted");
        let earliest_ms = self.first(cells).map(|first| cells.deadline_ms(first));
        assert_eq!(self.earliest_ms, earliest_ms, "the earliest deadline is known");
    }
}
