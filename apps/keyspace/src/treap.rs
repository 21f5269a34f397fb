//! A treap in the headers of items: a search tree, and a heap by pseudo-random priority. Its expected depth
//! is logarithmic, whatever the order of insertion. An item is in at most one such tree.

use alloc::vec::Vec;
use core::cmp::Ordering;

use super::cells::{CellId, Cells};

/// The order of a tree, in which no two items are equal.
pub trait Order: Fn(&Cells, CellId, CellId) -> Ordering {}

impl<F: Fn(&Cells, CellId, CellId) -> Ordering> Order for F {}

#[derive(Clone, Copy, Debug, Default)]
pub struct Treap {
    root: Option<CellId>,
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
pub(crate) fn priority(item: CellId) -> u32 {
    let mut bits = item.link();
    bits = (bits ^ (bits >> 16)).wrapping_mul(0x85eb_ca6b);
    bits = (bits ^ (bits >> 13)).wrapping_mul(0xc2b2_ae35);
    bits ^ (bits >> 16)
}

impl Treap {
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

    pub fn insert(&mut self, cells: &mut Cells, item: CellId, compare: impl Order) {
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
        self.split(cells, below, item, compare);
    }

    /// Splits the tree `rest` into the left and right subtrees of `item`.
    fn split(
        &mut self,
        cells: &mut Cells,
        mut rest: Option<CellId>,
        item: CellId,
        compare: impl Order,
    ) {
        let mut left = Edge::Left(item);
        let mut right = Edge::Right(item);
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

    /// Removes an item. Its place in the order must not have changed since it was inserted.
    ///
    /// # Panics
    /// If the item is not in the tree.
    pub fn remove(&mut self, cells: &mut Cells, item: CellId, compare: impl Order) {
        let mut edge = Edge::Root;
        loop {
            let above = self.at(cells, edge).expect("the item is in the tree");
            if above == item {
                break;
            }
            edge = match compare(cells, item, above) {
                Ordering::Less => Edge::Left(above),
                Ordering::Equal | Ordering::Greater => Edge::Right(above),
            };
        }
        let left = cells.left(item);
        let right = cells.right(item);
        self.merge(cells, edge, left, right);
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
                edge = Edge::Right(one);
                left = cells.right(one);
            } else {
                self.put(cells, edge, Some(other));
                edge = Edge::Left(other);
                right = cells.left(other);
            }
        }
        self.put(cells, edge, left.or(right));
    }

    /// The items that are equal to what `locate` looks for, in order.
    pub fn select(
        self,
        cells: &Cells,
        locate: impl Fn(CellId) -> Ordering,
    ) -> impl Iterator<Item = CellId> {
        let mut waiting = Vec::new();
        let mut next = self.root;
        core::iter::from_fn(move || {
            while let Some(item) = next {
                let place = locate(item);
                if place.is_eq() {
                    waiting.push(item);
                }
                next = if place.is_lt() { cells.right(item) } else { cells.left(item) };
            }
            let item = waiting.pop()?;
            next = cells.right(item);
            Some(item)
        })
    }

    /// The last item that [`Treap::select`] would return.
    pub fn last(self, cells: &Cells, locate: impl Fn(CellId) -> Ordering) -> Option<CellId> {
        let mut last = None;
        let mut next = self.root;
        while let Some(item) = next {
            let place = locate(item);
            if place.is_eq() {
                last = Some(item);
            }
            next = if place.is_le() { cells.right(item) } else { cells.left(item) };
        }
        last
    }

    /// Returns the number of items.
    pub fn check_invariants(&self, cells: &Cells, compare: impl Order) -> usize {
        let items = Vec::from_iter(self.select(cells, |_| Ordering::Equal));
        assert!(
            items.is_sorted_by(|one, next| compare(cells, *one, *next).is_lt()),
            "items ascend"
        );
        for &item in &items {
            for child in [cells.left(item), cells.right(item)].into_iter().flatten() {
                assert!(priority(child) <= priority(item), "the tree is a heap");
            }
        }
        items.len()
    }
}
