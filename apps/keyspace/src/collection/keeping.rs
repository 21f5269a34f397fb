//! How the keyspace keeps collections: in items, through a restore, and while it moves or reindexes them.

use base::codec::DecodeError;

use super::btree::Root;
use super::{COLLECTION_MAX_BYTES, Collection, ELEMENTS_MAX, Element, Finger, ROOTS_BYTES};
use crate::cells::{CellId, Cells, ChainEnd};
use crate::item::{Kind, NewItem, item_cells};
use crate::keyspace::Keyspace;

/// Giving back a version frees so many cells at once. That is all that a small change leaves behind.
const FREED_AT_ONCE_CELLS: usize = 64;
/// One step of reindexing looks at so many elements.
const REINDEXED_PER_STEP: usize = 1024;
/// Looking at an element and the nodes above it takes as long as looking at so many cells.
const VISIT_CELLS: usize = 16;

/// The index of a sorted set that is built anew, because many elements were [cut](Collection::cut) out. No
/// entry is applied meanwhile, so the item stays.
#[derive(Debug)]
pub(crate) struct Reindexing {
    item: CellId,
    /// The place where the elements were.
    gap: usize,
    /// How much of the old index has been read.
    next: usize,
    index: Root,
}

/// The elements of a snapshot that precede their item.
#[derive(Debug)]
pub(crate) struct Arriving {
    collection: Collection,
    /// An element whose encoding is not complete.
    element: Option<(Element, ChainEnd)>,
}

impl Collection {
    pub(super) fn to_bytes(self) -> [u8; ROOTS_BYTES] {
        let [order, index] = [self.order, self.index].map(|it| it.map_or(0, CellId::link));
        (u64::from(index) << u32::BITS | u64::from(order)).to_le_bytes()
    }

    pub(super) fn from_bytes(kind: Kind, bytes: [u8; ROOTS_BYTES]) -> Collection {
        let links = u64::from_le_bytes(bytes);
        let index = CellId::from_link((links >> u32::BITS) as u32);
        Collection { kind, order: CellId::from_link(links as u32), index }
    }

    /// What it is.
    pub fn kind(self) -> Kind {
        self.kind
    }

    /// Replaces the element at a place by a copy, or else the nodes above it, if they are in the way.
    fn relocate(&mut self, cells: &mut Cells, place: usize) -> usize {
        let element = self.at(cells, place, &mut Finger::default());
        if cells.is_in_the_way(element.0) {
            let copy = element.copy(cells);
            let slot = if self.has_index() { self.slot_of(cells, element) } else { place };
            self.exchange(cells, slot, Some(element), Some(copy));
        }
        for root in [&mut self.order, &mut self.index] {
            if cells.has_path_in_the_way(*root, place) {
                let same = Some(cells.element_at(*root, place, &mut Finger::default()).0);
                cells.retain(same);
                *root = cells.splice(*root, place, true, same);
            }
        }
        VISIT_CELLS + self.at(cells, place, &mut Finger::default()).sums(cells).cells as usize
    }
}

impl Cells {
    fn retain_collection(&mut self, collection: Collection) {
        self.retain(collection.order);
        self.retain(collection.index);
    }

    #[inline(never)]
    pub(crate) fn drop_collection(&mut self, collection: Collection) {
        self.drop_tree(collection.order);
        self.drop_tree(collection.index);
        self.collect(FREED_AT_ONCE_CELLS);
    }

    /// Drops the elements of an item that only the history has, if no client can read them there.
    #[inline]
    pub(crate) fn forget_oversized(&mut self, item: CellId) {
        if let Some(collection) = self.collection(item).filter(|it| it.is_oversized(self)) {
            self.set_collection(item, Collection::new(collection.kind));
            self.drop_collection(collection);
        }
    }

    /// Moves what an item has at a place out of the banks that are being cleared. Returns the work, in cells.
    pub(crate) fn relocate_element(&mut self, item: CellId, place: usize) -> usize {
        let Some(mut collection) = self.collection(item) else { return 0 };
        let work = collection.relocate(self, place);
        self.set_collection(item, collection);
        work
    }
}

impl Keyspace {
    /// Stores an item that refers to the trees of a collection. It is in no table yet.
    #[inline(never)]
    pub(crate) fn write_tree(&mut self, new: NewItem<'_>, collection: Collection) -> CellId {
        let new = NewItem { is_tree: true, value_bytes: ROOTS_BYTES, ..new };
        self.passes.has_new_trees = true;
        self.cells.make_room(item_cells(new.key.len(), ROOTS_BYTES));
        self.cells.retain_collection(collection);
        let (item, mut end) = self.cells.begin_item(new);
        self.cells.append(&mut end, &collection.to_bytes());
        item
    }

    /// A version of a collection that the caller may change, and has to [give back](Self::give_back).
    pub fn share(&mut self, collection: Collection) -> Collection {
        self.cells.retain_collection(collection);
        collection
    }

    /// Ends the use of a version that was [shared](Self::share) or new.
    pub fn give_back(&mut self, collection: Collection) {
        self.cells.drop_collection(collection);
    }

    /// Has [`reclaim`](Self::reclaim) repair the index of an item after a [cut](Collection::cut) at `gap`.
    /// Nothing else may be written until there is [room for an entry](Self::has_room_for_entry) again.
    pub fn reindex(&mut self, item: CellId, gap: usize) {
        self.reindexing = Some(Reindexing { item, gap, next: 0, index: None });
    }

    /// Whether an index is being repaired.
    pub fn is_reindexing(&self) -> bool {
        self.reindexing.is_some()
    }

    pub(crate) fn reindex_more(&mut self) {
        let Some(Reindexing { item, gap, next, mut index }) = self.reindexing.take() else {
            return;
        };
        let cells = &mut self.cells;
        let Some(old) = cells.collection(item) else { return };
        let neighbour = |place: Option<usize>| {
            let place = place.filter(|place| *place < old.len(cells))?;
            Some(old.at(cells, place, &mut Finger::default()))
        };
        let [before, after] = [gap.checked_sub(1), Some(gap)].map(neighbour);
        let len = cells.sums(old.index).len as usize;
        let end = len.min(next + REINDEXED_PER_STEP);
        let mut finger = Finger::default();
        for slot in next..end {
            let element = cells.element_at(old.index, slot, &mut finger);
            if before.is_some_and(|it| element.compare(cells, it).is_le())
                || after.is_some_and(|it| element.compare(cells, it).is_ge())
            {
                let reference = cells.retain(Some(element.0));
                index = cells.splice(index, cells.sums(index).len as usize, false, reference);
            }
        }
        if end < len {
            self.reindexing = Some(Reindexing { item, gap, next: end, index });
        } else {
            cells.set_collection(item, Collection { index, ..old });
            cells.drop_tree(old.index);
        }
    }

    /// Drops what belongs to no item yet.
    pub(crate) fn abandon_collections(&mut self) {
        if let Some(Reindexing { index, .. }) = self.reindexing.take() {
            self.cells.drop_tree(index);
        }
        if let Some(Arriving { collection, element }) = self.arriving.take() {
            self.cells.drop_tree(element.map(|(element, _)| element.0));
            self.cells.drop_collection(collection);
        }
    }

    /// Stores the header of the next element of a snapshot. [`Keyspace::append`] adds the encoding, and
    /// [`Keyspace::complete`] follows.
    ///
    /// # Errors
    /// If the element does not belong to the ones before it.
    ///
    /// # Panics
    /// If there are not enough free cells.
    pub fn begin_element(
        &mut self,
        kind: Kind,
        number: u64,
        bytes: usize,
    ) -> Result<(), DecodeError> {
        let new = Arriving { collection: Collection::new(kind), element: None };
        let Arriving { collection, element } = self.arriving.get_or_insert(new);
        let cells = &mut self.cells;
        let fits = collection.len(cells) < ELEMENTS_MAX
            && collection.encoded_bytes(cells) + bytes <= COLLECTION_MAX_BYTES;
        if collection.kind != kind || !kind.is_collection() || !fits {
            return Err(DecodeError);
        }
        *element = Some(Element::begin(cells, number, bytes));
        Ok(())
    }
}

impl Arriving {
    /// The collection, if its last element is complete.
    pub(crate) fn whole(&self) -> Option<Collection> {
        self.element.is_none().then_some(self.collection)
    }

    /// Appends to the encoding of the incomplete element.
    pub(crate) fn append(&mut self, cells: &mut Cells, bytes: &[u8]) {
        if let Some((_, end)) = &mut self.element {
            cells.append(end, bytes);
        }
    }

    /// Adds the incomplete element to the end of the collection, unless it is malformed or out of order.
    pub(crate) fn complete(&mut self, cells: &mut Cells) -> Option<()> {
        let collection = &mut self.collection;
        let (element, _) = self.element?;
        element.complete(cells, collection.kind.has_pairs())?;
        let len = collection.len(cells);
        let is_last = collection.last(cells).is_none_or(|it| it.compare(cells, element).is_lt());
        match collection.kind {
            Kind::List => {}
            Kind::Set if is_last && element.number(cells) == element.tag(cells).into() => {}
            Kind::Hash | Kind::SortedSet if is_last => {
                let slot = collection.slot_of(cells, element);
                let next = || cells.element_at(collection.index, slot, &mut Finger::default());
                if slot < len && next().compare_tags(cells, element).is_eq() {
                    return None;
                }
                let reference = cells.retain(Some(element.0));
                collection.index = cells.splice(collection.index, slot, false, reference);
            }
            _ => return None,
        }
        collection.order = cells.splice(collection.order, len, false, Some(element.0));
        self.element = None;
        Some(())
    }
}
