//! A collection as commands see it, whether it is [packed](super::packed) or a tree.

use alloc::vec::Vec;
use core::cell::Ref;
use core::ops::Range;

use bytes::Bytes;
use keyspace::{CellId, Cells, Element, Finger, Kind, Pieces};

use super::listing::{Listing, Output, Shape};
use super::packed::Packed;
use super::score::{rank_of, score_of};
use super::workspace::{BYTES_PER_STEP, LOOKUP_STEPS, Workspace};
use crate::command::{CommandError, PACKED_ELEMENTS_MAX};

/// A longer listing of a tree is not copied, but read while it is sent.
const COPIED_MAX_BYTES: usize = 2048;
/// The steps for comparing an element of a list with a name.
const COMPARISON_STEPS: usize = 2;
/// With more names than this, a command sorts those of a long packed collection first.
const SEARCHED_NAMES_MAX: usize = 16;

/// A private version of a key's collection. Nothing changes until it is [saved](Self::save).
pub struct Collection<'w, 'a> {
    pub(super) work: &'w Workspace<'a>,
    pub(super) key: Bytes,
    pub(super) kind: Kind,
    /// The item that the key has.
    pub(super) item: Option<CellId>,
    /// Whether the collection has begun empty, whatever the item is.
    pub(super) is_replaced: bool,
    pub(super) form: Form,
    /// See [`Change::gap`](super::workspace::Change::gap).
    pub(super) gap: Option<usize>,
}

pub(super) enum Form {
    Packed(Packed),
    /// It is given back when the collection is dropped.
    Tree(keyspace::Collection),
}

/// The end of a range of a sorted set.
#[derive(Clone, Copy)]
pub enum Limit<'a> {
    Score(f64),
    Name(&'a [u8]),
}

impl Drop for Collection<'_, '_> {
    fn drop(&mut self) {
        if let Form::Tree(tree) = self.form {
            self.work.keyspace.borrow_mut().give_back(tree);
        }
    }
}

/// A copy of some bytes of the store.
#[inline(never)]
pub(super) fn copy(pieces: Pieces<'_>) -> Bytes {
    let mut bytes = Vec::with_capacity(pieces.bytes());
    pieces.append_to(&mut bytes);
    bytes.into()
}

/// Copies of the name and the value of an element.
pub(super) fn copy_element(cells: &Cells, element: Element) -> [Bytes; 2] {
    [copy(element.name(cells)), copy(element.value(cells))]
}

impl<'w, 'a> Collection<'w, 'a> {
    /// The collection in an item of this kind, or an empty one.
    #[inline(never)]
    pub(super) fn open(
        work: &'w Workspace<'a>,
        key: &Bytes,
        kind: Kind,
        item: Option<CellId>,
    ) -> Result<Self, CommandError> {
        let mut keyspace = work.keyspace.borrow_mut();
        let form = match item.and_then(|item| keyspace.cells().collection(item)) {
            Some(tree) if !work.rules.packs => Form::Tree(keyspace.share(tree)),
            _ => {
                let mut value = Vec::new();
                if let Some(item) = item {
                    keyspace.cells().value(item).append_to(&mut value);
                }
                let packed = Packed::decode(value, kind.has_pairs())?;
                work.spend(packed.size_bytes() / BYTES_PER_STEP + 4 * packed.len())?;
                Form::Packed(packed)
            }
        };
        Ok(Collection { work, key: key.clone(), kind, item, is_replaced: false, form, gap: None })
    }

    pub(super) fn cells(&self) -> Ref<'w, Cells> {
        Ref::map(self.work.keyspace.borrow(), |keyspace| keyspace.cells())
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    #[inline(never)]
    pub fn len(&self) -> usize {
        match &self.form {
            Form::Packed(packed) => packed.len(),
            Form::Tree(tree) => tree.len(&self.cells()),
        }
    }

    /// Prepares for a command that looks so many names up.
    #[inline(never)]
    pub fn expect(&mut self, names: usize) -> Result<(), CommandError> {
        if names > keyspace::VALUE_ELEMENTS_MAX && !self.work.rules.makes_trees() {
            return Err(super::editing::TOO_LARGE_TO_PACK);
        }
        match &mut self.form {
            Form::Packed(packed)
                if names > SEARCHED_NAMES_MAX && packed.len() + names > PACKED_ELEMENTS_MAX =>
            {
                packed.index_names();
            }
            _ => {}
        }
        self.work.spend(names * LOOKUP_STEPS)
    }

    /// The value of a name. That of a member of a set is empty.
    #[inline(never)]
    pub fn value_of(&self, name: &[u8]) -> Option<Bytes> {
        match &self.form {
            Form::Packed(packed) => packed.value_of(name).map(Bytes::copy_from_slice),
            Form::Tree(tree) => {
                let cells = self.cells();
                tree.find(&cells, name).map(|element| copy(element.value(&cells)))
            }
        }
    }

    /// The length of the value of a name.
    #[inline(never)]
    pub fn length_of(&self, name: &[u8]) -> Option<usize> {
        match &self.form {
            Form::Packed(packed) => packed.value_of(name).map(<[u8]>::len),
            Form::Tree(tree) => {
                let cells = self.cells();
                tree.find(&cells, name).map(|element| element.value_range(&cells).len())
            }
        }
    }

    pub fn contains(&self, name: &[u8]) -> bool {
        self.length_of(name).is_some()
    }

    /// The place of a name. Not for a list.
    pub fn place_of(&self, name: &[u8]) -> Option<usize> {
        match &self.form {
            Form::Packed(packed) => packed.place_of(name),
            Form::Tree(tree) => {
                let cells = self.cells();
                tree.find(&cells, name).map(|element| tree.place_of(&cells, element))
            }
        }
    }

    /// The name and the value at a place.
    pub fn element(&self, place: usize) -> [Bytes; 2] {
        self.element_near(place, &mut Finger::default())
    }

    #[inline(never)]
    fn element_near(&self, place: usize, finger: &mut Finger) -> [Bytes; 2] {
        match &self.form {
            Form::Packed(packed) => {
                <[_; 2]>::from(packed.element(place)).map(Bytes::copy_from_slice)
            }
            Form::Tree(tree) => {
                let cells = self.cells();
                copy_element(&cells, tree.at(&cells, place, finger))
            }
        }
    }

    pub fn name(&self, place: usize) -> Bytes {
        let [name, _] = self.element(place);
        name
    }

    /// The names and values at a range of places.
    pub fn elements(&self, places: Range<usize>) -> impl DoubleEndedIterator<Item = [Bytes; 2]> {
        let mut finger = Finger::default();
        places.map(move |place| self.element_near(place, &mut finger))
    }

    /// The number of members of a sorted set that are below a limit, or up to it if `counts_equal`.
    #[inline(never)]
    pub fn count_below(&self, limit: Limit<'_>, counts_equal: bool) -> usize {
        let is_below = |order: core::cmp::Ordering| order.is_lt() || counts_equal && order.is_eq();
        let cells = self.cells();
        match (&self.form, limit) {
            (Form::Packed(packed), Limit::Score(limit)) => packed
                .count_while(&|_, text| is_below(rank_of(score_of(text)).cmp(&rank_of(limit)))),
            (Form::Packed(packed), Limit::Name(limit)) => {
                packed.count_while(&|name, _| is_below(name.cmp(limit)))
            }
            (Form::Tree(tree), Limit::Score(limit)) => {
                tree.count_while(&cells, &|it| is_below(it.number(&cells).cmp(&rank_of(limit))))
            }
            (Form::Tree(tree), Limit::Name(limit)) => {
                tree.count_while(&cells, &|it| is_below(it.name(&cells).compare(limit)))
            }
        }
    }

    /// The next of these places that has this name. It is taken out of `places` with those before it.
    #[inline(never)]
    pub fn search(
        &self,
        places: &mut Range<usize>,
        is_reversed: bool,
        name: &[u8],
    ) -> Result<Option<usize>, CommandError> {
        let cells = self.cells();
        let mut finger = Finger::default();
        while let Some(place) = if is_reversed { places.next_back() } else { places.next() } {
            let length = match &self.form {
                Form::Packed(packed) => packed.element(place).0.len(),
                Form::Tree(tree) => tree.at(&cells, place, &mut finger).name_bytes(&cells),
            };
            let is_candidate = length == name.len();
            self.work.spend(COMPARISON_STEPS + usize::from(is_candidate) * length / 64)?;
            let has_name = |finger| match &self.form {
                Form::Packed(packed) => packed.element(place).0 == name,
                Form::Tree(tree) => {
                    tree.at(&cells, place, finger).name(&cells).compare(name).is_eq()
                }
            };
            if is_candidate && has_name(&mut finger) {
                return Ok(Some(place));
            }
        }
        Ok(None)
    }

    /// The reply for a range of places. The collection must not have been changed yet.
    #[inline(never)]
    pub fn list(&self, places: Range<usize>, is_reversed: bool, shape: Shape) -> Output {
        if let (Form::Tree(tree), Some(item)) = (&self.form, self.item)
            && places.len() > 1
            && tree.bytes_in(&self.cells(), places.clone()) > COPIED_MAX_BYTES
        {
            return Output::Listing(item, Listing { places, is_reversed, shape, key: None });
        }
        let mut elements = self.elements(places);
        let mut next = || if is_reversed { elements.next_back() } else { elements.next() };
        shape.reply(&mut next).into()
    }
}
