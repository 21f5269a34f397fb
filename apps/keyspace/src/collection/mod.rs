//! Large collections: hashes, sets, sorted sets and lists whose item refers to [trees](btree) of elements.
//!
//! A write makes a new item, as it does for any other value. The new trees share nearly everything with the
//! old ones, so replies, snapshots, the history and scripts keep an old version at little cost.
//!
//! The shape of a tree differs between nodes, so a collection counts as the most cells that its trees can
//! have. It counts them twice, because an entry may copy all nodes while somebody needs the old ones.

mod btree;
mod element;
mod keeping;
mod value;

use core::ops::Range;

pub use btree::Finger;
pub use btree::TRANSIENT_CELLS;
use btree::{Root, nodes_max};
use element::tag_of_name;
pub use element::{Element, element_cells, netstring_bytes, write_netstring};
pub(crate) use keeping::{Arriving, Reindexing};
pub use value::Value;

use crate::cells::{CellId, Cells};
use crate::item::Kind;
use crate::keyspace::Keyspace;

/// Maximum number of elements in a collection. It bounds the time for searching a list.
pub const ELEMENTS_MAX: usize = 1 << 20;
/// Maximum length of the encoding of a collection.
pub const COLLECTION_MAX_BYTES: usize = 1 << 31;
/// Maximum number of elements in a collection that can be read as one value.
pub const VALUE_ELEMENTS_MAX: usize = 16_384;
/// Maximum length of a collection that can be read as one value.
pub const VALUE_ENCODING_MAX_BYTES: usize = 1 << 20;
/// What the item of a collection stores in place of a value: the two roots.
pub const ROOTS_BYTES: usize = 2 * size_of::<u32>();
/// Up to so many neighbours are removed one by one, which is faster than cutting the tree.
const SPLICED_MAX: usize = 4;

/// One version of a collection.
///
/// That of an item is only for reading. To change it, [share](Keyspace::share) it, and
/// [give it back](Keyspace::give_back) when a new item has been made of it or the change has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Collection {
    kind: Kind,
    /// The elements in the order in which clients see them. Except in a list, they are sorted by number and
    /// name. The numbers of a hash count its fields, and those of a set are the tags.
    order: Root,
    /// The elements by tag and name. Only hashes and sorted sets have an index.
    index: Root,
}

impl Collection {
    /// A collection without elements.
    pub fn new(kind: Kind) -> Collection {
        Collection { kind, order: None, index: None }
    }

    fn has_index(self) -> bool {
        self.kind.has_pairs()
    }

    /// The number of elements.
    pub fn len(self, cells: &Cells) -> usize {
        cells.sums(self.order).len as usize
    }

    /// The length of the encoding of a range of elements.
    pub fn bytes_in(self, cells: &Cells, places: Range<usize>) -> usize {
        let before = |place| cells.sums_while(self.order, &|sums| sums.len as usize <= place).bytes;
        (before(places.end) - before(places.start)) as usize
    }

    /// The length of the encoding.
    pub fn encoded_bytes(self, cells: &Cells) -> usize {
        cells.sums(self.order).bytes as usize
    }

    /// Whether it is too large to be read as one value. The history keeps no elements of such a collection.
    pub fn is_oversized(self, cells: &Cells) -> bool {
        !(1..=VALUE_ELEMENTS_MAX).contains(&self.len(cells))
            || self.encoded_bytes(cells) > VALUE_ENCODING_MAX_BYTES
    }

    /// The cells that one entry may need for copies: all nodes, and the item.
    pub fn reserve_cells(self, cells: &Cells) -> usize {
        nodes_max(self.len(cells)) * (1 + usize::from(self.has_index())) + 1
    }

    /// The cells that it counts as, beside its item; the same number on all nodes.
    pub fn cells(self, cells: &Cells) -> usize {
        cells.sums(self.order).cells as usize + 2 * self.reserve_cells(cells)
    }

    /// The element at a place.
    ///
    /// # Panics
    /// If there is none.
    #[inline]
    pub fn at(self, cells: &Cells, place: usize, finger: &mut Finger) -> Element {
        cells.element_at(self.order, place, finger)
    }

    /// The number of elements at the beginning that pass a test, by binary search.
    pub fn count_while(self, cells: &Cells, is_before: &dyn Fn(Element) -> bool) -> usize {
        cells.count_while(self.order, is_before)
    }

    /// The place that an element has, or would have. Not for a list.
    pub fn place_of(self, cells: &Cells, element: Element) -> usize {
        self.count_while(cells, &|other| other.compare(cells, element).is_lt())
    }

    fn by_tag(self) -> Root {
        if self.has_index() { self.index } else { self.order }
    }

    /// The element with this name. Not for a list.
    pub fn find(self, cells: &Cells, name: &[u8]) -> Option<Element> {
        self.search(cells, tag_of_name(name), name).1.filter(|it| self.is_current(cells, *it))
    }

    /// The place of a name in the order of tags, and its element if there is one.
    fn search(self, cells: &Cells, tag: u32, name: &[u8]) -> (usize, Option<Element>) {
        let root = self.by_tag();
        let compare =
            |it: Element| it.tag(cells).cmp(&tag).then_with(|| it.name(cells).compare(name));
        let found = core::cell::Cell::new(None);
        let count = cells.count_while(root, &|element| {
            let order = compare(element);
            if order.is_eq() {
                found.set(Some(element));
            }
            order.is_le()
        });
        (count - usize::from(found.get().is_some()), found.get())
    }

    /// Whether an element of the index is one of the collection. Only [reindexing](keeping) leaves others.
    fn is_current(self, cells: &Cells, element: Element) -> bool {
        if cells.sums(self.by_tag()).len as usize == self.len(cells) {
            return true;
        }
        let place = self.place_of(cells, element);
        place < self.len(cells) && self.at(cells, place, &mut Finger::default()) == element
    }

    /// Visits the elements from a tag on, until `visit` returns true and the tag changes. Returns the next
    /// tag, if there is one. Not for a list.
    pub fn scan(
        self,
        cells: &Cells,
        from: u32,
        visit: &mut dyn FnMut(Element) -> bool,
    ) -> Option<u32> {
        let root = self.by_tag();
        let start = cells.count_while(root, &|element| element.tag(cells) < from);
        let mut finger = Finger::default();
        let mut last = None;
        for place in start..cells.sums(root).len as usize {
            let element = cells.element_at(root, place, &mut finger);
            let tag = element.tag(cells);
            if last.is_some_and(|last| last != tag) {
                return Some(tag);
            }
            if self.is_current(cells, element) && visit(element) {
                last = Some(tag);
            }
        }
        None
    }

    /// Adds an element to a hash, a set or a sorted set, in place of the one with the same name. `parts` are
    /// its name and its value. Only a sorted set needs a `number`. Returns whether the name is new.
    pub fn put(&mut self, keyspace: &mut Keyspace, parts: &[&[u8]], number: Option<u64>) -> bool {
        let cells = &mut keyspace.cells;
        let tag = tag_of_name(parts[0]);
        let (slot, old) = self.search(cells, tag, parts[0]);
        let number = match (self.kind, number, old) {
            (Kind::Set, ..) => tag.into(),
            (_, Some(number), _) => number,
            (_, None, Some(old)) => old.number(cells),
            (_, None, None) => self.last(cells).map_or(0, |it| it.number(cells).saturating_add(1)),
        };
        let new = Element::new(cells, tag, number, parts);
        self.exchange(cells, slot, old, Some(new));
        old.is_none()
    }

    fn last(self, cells: &Cells) -> Option<Element> {
        Some(self.at(cells, self.len(cells).checked_sub(1)?, &mut Finger::default()))
    }

    /// Replaces the element at a place in the order of tags. Takes over the reference to `new`.
    fn exchange(
        &mut self,
        cells: &mut Cells,
        slot: usize,
        old: Option<Element>,
        new: Option<Element>,
    ) {
        let reference = new.map(|it| it.0);
        if !self.has_index() {
            self.order = cells.splice(self.order, slot, old.is_some(), reference);
            return;
        }
        let stays = old.zip(new).is_some_and(|(old, new)| old.number(cells) == new.number(cells));
        if let Some(old) = old {
            let replacement = cells.retain(reference.filter(|_| stays));
            self.order = cells.splice(self.order, self.place_of(cells, old), true, replacement);
        }
        if let Some(new) = new.filter(|_| !stays) {
            cells.retain(reference);
            self.order = cells.splice(self.order, self.place_of(cells, new), false, reference);
        }
        self.index = cells.splice(self.index, slot, old.is_some(), reference);
    }

    /// Removes the element with this name, and returns whether there was one. Not for a list.
    pub fn remove(&mut self, keyspace: &mut Keyspace, name: &[u8]) -> bool {
        let (slot, old) = self.search(&keyspace.cells, tag_of_name(name), name);
        if old.is_some() {
            self.exchange(&mut keyspace.cells, slot, old, None);
        }
        old.is_some()
    }

    /// Adds an element to a list, before the one at `place`.
    pub fn insert(&mut self, keyspace: &mut Keyspace, place: usize, name: &[u8]) {
        let element = Element::new(&mut keyspace.cells, 0, 0, &[name]);
        self.order = keyspace.cells.splice(self.order, place, false, Some(element.0));
    }

    /// Removes a range of elements. That takes logarithmic time for each of them if there is an index, and
    /// otherwise for all together.
    pub fn remove_range(&mut self, keyspace: &mut Keyspace, places: Range<usize>) {
        let cells = &mut keyspace.cells;
        if self.has_index() {
            let mut finger = Finger::default();
            for place in places.clone() {
                let slot = self.slot_of(cells, self.at(cells, place, &mut finger));
                self.index = cells.splice(self.index, slot, true, None);
            }
        }
        self.cut(keyspace, places);
    }

    /// Removes a range of elements in logarithmic time, but leaves them in the index. The collection must not
    /// be changed again before [`Keyspace::reindex`].
    pub fn cut(&mut self, keyspace: &mut Keyspace, places: Range<usize>) {
        let cells = &mut keyspace.cells;
        if places.len() <= SPLICED_MAX {
            for place in places.rev() {
                self.order = cells.splice(self.order, place, true, None);
            }
            return;
        }
        let before = cells.slice(self.order, 0..places.start);
        let after = cells.slice(self.order, places.end..self.len(cells));
        cells.drop_tree(self.order);
        self.order = cells.concat(before, after);
    }

    /// The place of an element in the order of tags.
    fn slot_of(self, cells: &Cells, element: Element) -> usize {
        cells.count_while(self.by_tag(), &|other| other.compare_tags(cells, element).is_lt())
    }

    /// Checks the invariants, and passes every node and element to `found`, with its number of cells.
    pub(crate) fn check_invariants(self, cells: &Cells, found: &mut dyn FnMut(CellId, usize)) {
        for root in [self.order, self.index].into_iter().flatten() {
            cells.check_tree(root, true, found);
        }
        if self.kind == Kind::List {
            return;
        }
        let mut finger = Finger::default();
        let mut last: Option<Element> = None;
        for place in 0..self.len(cells) {
            let element = self.at(cells, place, &mut finger);
            assert!(last.is_none_or(|it| it.compare(cells, element).is_lt()), "elements ascend");
            let slot = self.slot_of(cells, element);
            let indexed = cells.element_at(self.by_tag(), slot, &mut Finger::default());
            assert_eq!(indexed, element, "every element is found by its name");
            last = Some(element);
        }
    }
}
