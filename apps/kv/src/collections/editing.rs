//! Changes of a [`Collection`]. A packed one becomes a tree when it is no longer small, if there is room.

use core::ops::Range;

use bytes::Bytes;
use keyspace::{
    COLLECTION_MAX_BYTES, CONTENT_BYTES, ELEMENTS_MAX, Kind, VALUE_ELEMENTS_MAX,
    VALUE_ENCODING_MAX_BYTES, element_cells, netstring_bytes,
};

use super::collection::{Collection, Form};
use super::packed::Packed;
use super::score::{rank_of, score_of};
use super::workspace::{
    BYTES_PER_STEP, CHANGE_STEPS, Change, Content, STEPS_MAX, Usage, Workspace,
};
use crate::command::{CommandError, Keys, PACKED_ELEMENTS_MAX, PACKED_MAX_BYTES};
use crate::machine::Event;

/// From so many members on, a command that is alone leaves the index of a sorted set for later.
const UNINDEXED_AT_ONCE_MAX: usize = 4096;
/// The nodes and the reserve of a tree with one element.
const NEW_TREE_CELLS: usize = 6;

pub(super) const TOO_LARGE_TO_PACK: CommandError =
    CommandError::Other("ERR a hash, sorted set or list may have at most 16384 elements and 1 MiB");
const TOO_LARGE: CommandError =
    CommandError::Other("ERR a collection may have at most 1048576 elements and 2 GiB");

impl<'a> Workspace<'a> {
    /// An empty collection that will replace whatever the key has.
    pub(super) fn replace(
        &self,
        key: &Bytes,
        kind: Kind,
    ) -> Result<Collection<'_, 'a>, CommandError> {
        let mut collection = Collection::open(self, key, kind, None)?;
        collection.item = self.find(key).map(|(item, _)| item);
        collection.is_replaced = true;
        Ok(collection)
    }
}

impl Collection<'_, '_> {
    /// Prepares for a change that adds an element with these parts, or none.
    #[inline(never)]
    fn prepare(&mut self, parts: &[&[u8]]) -> Result<(), CommandError> {
        let bytes: usize = parts.iter().map(|part| netstring_bytes(part.len())).sum();
        if let Form::Packed(packed) = &self.form {
            let is_small = packed.len() + usize::from(bytes > 0) <= PACKED_ELEMENTS_MAX
                && packed.size_bytes() + bytes <= PACKED_MAX_BYTES;
            // Without room for a tree, `save` finds out whether it may stay packed.
            if is_small || !self.work.rules.makes_trees() || self.convert(bytes).is_err() {
                return self.work.spend(CHANGE_STEPS / 4);
            }
        }
        self.work.spend(CHANGE_STEPS + bytes / BYTES_PER_STEP)?;
        self.work.allocate(if bytes > 0 { element_cells(bytes) + 1 } else { 0 })
    }

    /// Turns a packed collection into a tree, if there is room for it and for an element of `bytes` bytes.
    #[cold]
    fn convert(&mut self, bytes: usize) -> Result<(), CommandError> {
        let Form::Packed(packed) = &self.form else { return Ok(()) };
        let work = self.work;
        let cells = packed.size_bytes() / CONTENT_BYTES + packed.len() * 9 / 4 + NEW_TREE_CELLS;
        let steps = packed.len() * CHANGE_STEPS;
        let used = work.usage.get();
        if used.cells + cells + element_cells(bytes) >= work.rules.cells_max
            || used.steps + steps > STEPS_MAX
        {
            return Err(work.lack_of_room());
        }
        work.usage.set(Usage {
            steps: used.steps + steps,
            conversion_steps: used.conversion_steps + steps,
            cells: used.cells + cells,
            ..used
        });
        let mut keyspace = work.keyspace.borrow_mut();
        let mut tree = keyspace::Collection::new(self.kind);
        for place in 0..packed.len() {
            let (name, value) = packed.element(place);
            match self.kind {
                Kind::List => tree.insert(&mut keyspace, place, name),
                Kind::Set => _ = tree.put(&mut keyspace, &[name], None),
                Kind::Hash => _ = tree.put(&mut keyspace, &[name, value], None),
                _ => _ = tree.put(&mut keyspace, &[name, value], Some(rank_of(score_of(value)))),
            }
        }
        self.form = Form::Tree(tree);
        Ok(())
    }

    /// Sets a field of a hash or adds a member to a set, and returns whether the name is new. `parts` are the
    /// name, and the value in a hash.
    pub fn put(&mut self, parts: &[&[u8]]) -> Result<bool, CommandError> {
        self.prepare(parts)?;
        Ok(match &mut self.form {
            Form::Tree(tree) => tree.put(&mut self.work.keyspace.borrow_mut(), parts, None),
            Form::Packed(packed) => {
                let place = packed.place_of(parts[0]);
                packed.remove(place.map_or(0..0, |place| place..place + 1));
                packed.insert(place.unwrap_or(packed.len()), parts);
                place.is_none()
            }
        })
    }

    /// Gives a member of a sorted set a score, whose text is `text`.
    pub fn put_scored(&mut self, name: &[u8], score: f64, text: &[u8]) -> Result<(), CommandError> {
        self.prepare(&[name, text])?;
        match &mut self.form {
            Form::Tree(tree) => {
                tree.put(&mut self.work.keyspace.borrow_mut(), &[name, text], Some(rank_of(score)));
            }
            Form::Packed(packed) => {
                packed.remove(packed.place_of(name).map_or(0..0, |place| place..place + 1));
                let place =
                    packed.count_while(&|other, its| (score_of(its), other) < (score, name));
                packed.insert(place, &[name, text]);
            }
        }
        Ok(())
    }

    /// Adds an element to a list, before the one at `place`.
    pub fn insert(&mut self, place: usize, name: &[u8]) -> Result<(), CommandError> {
        self.prepare(&[name])?;
        match &mut self.form {
            Form::Tree(tree) => tree.insert(&mut self.work.keyspace.borrow_mut(), place, name),
            Form::Packed(packed) => packed.insert(place, &[name]),
        }
        Ok(())
    }

    /// Removes a name, and returns whether it was there. Not for a list.
    pub fn remove(&mut self, name: &[u8]) -> Result<bool, CommandError> {
        self.prepare(&[])?;
        Ok(match &mut self.form {
            Form::Tree(tree) => tree.remove(&mut self.work.keyspace.borrow_mut(), name),
            Form::Packed(packed) => {
                packed.place_of(name).inspect(|place| packed.remove(*place..place + 1)).is_some()
            }
        })
    }

    /// Removes a range of places. For a sorted set, this must be the last change.
    pub fn remove_range(&mut self, places: Range<usize>) -> Result<(), CommandError> {
        let work = self.work;
        if places.len() == self.len() {
            let empty = Form::Packed(Packed::decode(alloc::vec![], self.kind.has_pairs())?);
            if let Form::Tree(tree) = core::mem::replace(&mut self.form, empty) {
                work.keyspace.borrow_mut().give_back(tree);
            }
            return Ok(());
        }
        if places.is_empty() {
            return Ok(());
        }
        self.prepare(&[])?;
        match &mut self.form {
            Form::Packed(packed) => packed.remove(places),
            Form::Tree(tree) if !self.kind.has_pairs() => {
                work.spend(places.len().min(8) * CHANGE_STEPS / 2)?;
                tree.cut(&mut work.keyspace.borrow_mut(), places);
            }
            Form::Tree(tree) if places.len() > UNINDEXED_AT_ONCE_MAX && work.rules.is_alone => {
                self.gap = Some(places.start);
                tree.cut(&mut work.keyspace.borrow_mut(), places);
            }
            Form::Tree(tree) => {
                work.spend(places.len() * CHANGE_STEPS / 2)?;
                tree.remove_range(&mut work.keyspace.borrow_mut(), places);
            }
        }
        Ok(())
    }

    /// Has the collection stored, or its key deleted if it is empty. Fails if it exceeds a limit.
    #[inline(never)]
    pub fn save(mut self, events: &'static [Event]) -> Result<(), CommandError> {
        self.check_size()?;
        let is_empty = self.len() == 0;
        let content = match &mut self.form {
            _ if is_empty => Content::Nothing,
            Form::Packed(packed) => Content::Packed(core::mem::take(packed)),
            Form::Tree(tree) => Content::Tree(self.work.keyspace.borrow_mut().share(*tree)),
        };
        let Collection { kind, item, is_replaced, gap, .. } = self;
        let change =
            Change { key: self.key.clone(), kind, item, content, is_replaced, gap, events };
        self.work.changes.borrow_mut().push(change);
        Ok(())
    }

    fn check_size(&self) -> Result<(), CommandError> {
        let Workspace { call, rules, .. } = self.work;
        let cells = self.cells();
        let packed = match &self.form {
            Form::Packed(packed) => packed,
            Form::Tree(tree) => {
                let fits = tree.len(&cells) <= ELEMENTS_MAX
                    && tree.encoded_bytes(&cells) <= COLLECTION_MAX_BYTES;
                return if fits { Ok(()) } else { Err(TOO_LARGE) };
            }
        };
        // The cells of a transaction were counted before it began.
        let bytes_max = if !rules.has_trees || rules.is_alone && call.spec.keys == Keys::First {
            VALUE_ENCODING_MAX_BYTES
        } else {
            call.packed_length_after(self.item.map_or(0, |item| cells.stored_bytes(item)))
        };
        match packed.size_bytes() <= bytes_max && packed.len() <= VALUE_ELEMENTS_MAX {
            true => Ok(()),
            false if rules.has_trees => Err(self.work.lack_of_room()),
            false => Err(TOO_LARGE_TO_PACK),
        }
    }
}
