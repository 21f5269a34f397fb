//! The value of an item as one sequence of bytes, whether it is stored that way or in elements.

use alloc::vec::Vec;
use core::cmp::Ordering;

use super::{Collection, Finger, ROOTS_BYTES};
use crate::cells::{Bookmark, CellId, Cells, Pieces};

/// A part of a value, in pieces.
#[derive(Clone, Debug)]
pub struct Value<'a> {
    pieces: Pieces<'a>,
    /// How many bytes follow `pieces`, in the elements from `place` on.
    rest: usize,
    place: usize,
    collection: Option<Collection>,
}

impl<'a> From<Pieces<'a>> for Value<'a> {
    #[inline]
    fn from(pieces: Pieces<'a>) -> Value<'a> {
        Value { pieces, rest: 0, place: 0, collection: None }
    }
}

impl Cells {
    /// The collection of an item, if it is a tree.
    #[inline]
    pub fn collection(&self, item: CellId) -> Option<Collection> {
        self.is_tree(item).then(|| self.roots(item))
    }

    #[inline(never)]
    fn roots(&self, item: CellId) -> Collection {
        let mut roots = [0; ROOTS_BYTES];
        let mut rest = &mut roots[..];
        for piece in self.pieces(item, self.value_start(item), ROOTS_BYTES) {
            let (front, behind) = rest.split_at_mut(piece.len());
            front.copy_from_slice(piece);
            rest = behind;
        }
        Collection::from_bytes(self.kind(item), roots)
    }

    /// Gives an item other trees with the same content, or none.
    pub(super) fn set_collection(&mut self, item: CellId, collection: Collection) {
        self.overwrite(item, self.value_start(item), &collection.to_bytes());
    }

    /// Whether an item is a collection that is [too large](Collection::is_oversized) to be read as a value.
    #[inline]
    pub fn is_oversized(&self, item: CellId) -> bool {
        self.collection(item).is_some_and(|collection| collection.is_oversized(self))
    }

    /// The cells that the trees of an item count as.
    #[inline(never)]
    pub(crate) fn tree_cells(&self, item: CellId) -> usize {
        let is_forgotten = self.is_past(item) && self.is_oversized(item);
        if is_forgotten { 0 } else { self.roots(item).cells(self) }
    }

    /// The length of the value; 0 for an [oversized](Self::is_oversized) collection.
    #[inline]
    pub fn value_bytes(&self, item: CellId) -> usize {
        match self.collection(item) {
            None => self.stored_bytes(item),
            Some(collection) if collection.is_oversized(self) => 0,
            Some(collection) => collection.encoded_bytes(self),
        }
    }

    /// The value, in pieces.
    #[inline]
    pub fn value(&self, item: CellId) -> Value<'_> {
        self.value_from(item, 0)
    }

    /// The value, even that of an oversized collection, unless only the history has that.
    pub fn whole_value(&self, item: CellId) -> Value<'_> {
        match self.collection(item).filter(|_| !self.is_past(item)) {
            Some(collection) => collection.value_part(self, 0, collection.encoded_bytes(self)),
            None => self.value(item),
        }
    }

    /// The value, starting at `offset`.
    pub fn value_from(&self, item: CellId, offset: usize) -> Value<'_> {
        self.value_part(item, offset, self.value_bytes(item) - offset)
    }

    /// A part of the value.
    #[inline]
    pub fn value_part(&self, item: CellId, start: usize, length: usize) -> Value<'_> {
        self.value_part_at(&mut Bookmark::default(), item, start, length)
    }

    /// A part of an item's value, for a reader of consecutive parts. See [`Cells::pieces_at`].
    #[inline]
    pub fn value_part_at(
        &self,
        bookmark: &mut Bookmark,
        item: CellId,
        start: usize,
        length: usize,
    ) -> Value<'_> {
        match self.collection(item) {
            Some(collection) => collection.value_part(self, start, length),
            None => self.pieces_at(bookmark, item, self.value_start(item) + start, length).into(),
        }
    }
}

impl Collection {
    /// A part of the encoding.
    #[inline(never)]
    fn value_part(self, cells: &Cells, start: usize, length: usize) -> Value<'_> {
        let before = cells.sums_while(self.order, &|sums| sums.bytes as usize <= start);
        let place = before.len as usize;
        let mut value =
            Value { pieces: Pieces::empty(cells), rest: length, place, collection: Some(self) };
        value.enter_next(start - before.bytes as usize);
        value
    }
}

impl Value<'_> {
    /// Continues at an offset in the next element.
    #[inline(never)]
    fn enter_next(&mut self, offset: usize) {
        let Some(collection) = self.collection.filter(|_| self.rest > 0) else { return };
        let cells = self.pieces.cells();
        let element = collection.at(cells, self.place, &mut Finger::default());
        let length = self.rest.min(element.encoded_bytes(cells) - offset);
        self.pieces = element.part(cells, offset..offset + length);
        self.rest -= length;
        self.place += 1;
    }

    /// Compares the value with `bytes`.
    pub fn compare(self, bytes: &[u8]) -> Ordering {
        if self.rest == 0 { self.pieces.compare(bytes) } else { self.flatten().cmp(bytes) }
    }

    /// Appends the value to `bytes`.
    pub fn append_to(self, bytes: &mut Vec<u8>) {
        bytes.reserve(self.pieces.bytes() + self.rest);
        self.for_each(|piece| bytes.extend_from_slice(piece));
    }
}

impl<'a> Iterator for Value<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        if self.rest > 0 && self.pieces.bytes() == 0 {
            self.enter_next(0);
        }
        self.pieces.next()
    }
}
