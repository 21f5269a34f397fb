//! Results of commands. Keys and values in them are references, so that nothing is copied before it is sent.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use keyspace::{Bookmark, CELL_BYTES, CellId, Collection, Value};

use super::KvMachine;
use crate::collections::Listing;
use crate::resp::Reply;

/// A reference that keeps an item unchanged in memory. Dropping it has no effect: every reference must be
/// released with [`KvMachine::release`].
#[derive(PartialEq, Eq, Debug)]
#[must_use = "an item that nobody gives back is never forgotten"]
pub struct Pinned {
    pub(super) item: CellId,
    /// The part of the value that is returned.
    start: u32,
    length: u32,
}

/// A part of an item.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Field {
    /// The key.
    Key,
    /// The value.
    Value,
}

/// Keys or values of several items.
#[derive(PartialEq, Eq, Debug)]
pub struct List {
    /// For `SCAN`: the cursor, which precedes the items in the reply.
    pub cursor: Option<u64>,
    /// The part of each item that is returned.
    pub field: Field,
    /// The items, with `None` for each key that does not exist.
    pub items: Vec<Option<Pinned>>,
}

/// Elements of a large collection.
#[derive(PartialEq, Eq, Debug)]
pub struct Elements {
    pub(super) item: Pinned,
    /// Which elements, and what the reply has of them.
    pub listing: Listing,
}

/// The result of a command.
#[derive(PartialEq, Eq, Debug)]
#[must_use = "an answer may hold items, which are to be given back"]
pub enum Answer {
    /// A complete reply.
    Reply(Reply),
    /// The value of an item.
    Value(Pinned),
    /// Keys or values of several items.
    List(Box<List>),
    /// Elements of an item.
    Elements(Box<Elements>),
}

impl From<Reply> for Answer {
    fn from(reply: Reply) -> Answer {
        Answer::Reply(reply)
    }
}

impl Elements {
    /// The reference to the item.
    pub fn item(&self) -> &Pinned {
        &self.item
    }

    /// Memory used by the answer, in bytes, without the item.
    pub fn size_bytes(&self) -> usize {
        size_of::<Elements>() + self.listing.key.as_ref().map_or(0, |key| key.len())
    }
}

impl Answer {
    /// The text of the error, if it is one.
    pub(crate) fn error(&self) -> Option<&[u8]> {
        if let Answer::Reply(Reply::Error(text)) = self { Some(text) } else { None }
    }

    /// Memory used by the answer, in bytes, without the items.
    pub fn size_bytes(&self) -> usize {
        match self {
            Answer::Reply(reply) => reply.size_bytes(),
            Answer::Value(_) => size_of::<Answer>(),
            Answer::Elements(elements) => elements.size_bytes(),
            Answer::List(list) => {
                size_of::<List>() + list.items.len() * size_of::<Option<Pinned>>()
            }
        }
    }

    /// The items that the answer references.
    pub fn items(&self) -> impl Iterator<Item = &Pinned> {
        let (value, list) = match self {
            Answer::Reply(_) => (None, None),
            Answer::Value(value) => (Some(value), None),
            Answer::Elements(elements) => (Some(&elements.item), None),
            Answer::List(list) => (None, Some(list.items.iter().flatten())),
        };
        value.into_iter().chain(list.into_iter().flatten())
    }
}

impl KvMachine {
    /// The length of an item's key, or of the part of its value that is returned.
    pub fn length_of(&self, item: &Pinned, field: Field) -> usize {
        match field {
            Field::Key => self.keyspace.cells().key_bytes(item.item),
            Field::Value => item.length as usize,
        }
    }

    /// An item's key or value, starting at `offset`, in pieces. The bookmark is new, or from an earlier part
    /// of the same value.
    pub fn read_from(
        &self,
        item: &Pinned,
        field: Field,
        offset: usize,
        bookmark: &mut Bookmark,
    ) -> Value<'_> {
        let cells = self.keyspace.cells();
        match field {
            Field::Key => cells.key_from(item.item, offset).into(),
            Field::Value => {
                let start = item.start as usize;
                let length = item.length as usize;
                cells.value_part_at(bookmark, item.item, start + offset, length - offset)
            }
        }
    }

    /// The memory of an orphaned item, in bytes, divided by the number of replies that reference it. 0 if the
    /// item is not orphaned.
    pub fn orphan_bytes_of(&self, item: &Pinned) -> usize {
        let cells = self.keyspace.cells();
        match cells.is_orphan(item.item) {
            true => cells.own_cells(item.item) * CELL_BYTES / cells.references(item.item) as usize,
            false => 0,
        }
    }

    /// At most how much memory the old version of a large collection takes that a reply keeps, in bytes.
    pub fn outdated_bytes_of(&self, item: &Pinned) -> usize {
        self.keyspace.outdated_cells(item.item) * CELL_BYTES
    }

    /// The collection that has these elements.
    pub fn collection_of(&self, elements: &Elements) -> Collection {
        self.keyspace.cells().collection(elements.item.item).expect("only trees are listed")
    }

    /// The memory that [`resolve`](Self::resolve) needs for copies, in bytes.
    pub(super) fn referenced_bytes(&self, answer: &Answer) -> usize {
        let field = match answer {
            Answer::Elements(elements) => {
                return elements
                    .listing
                    .size_bytes(self.keyspace.cells(), self.collection_of(elements));
            }
            Answer::List(list) => list.field,
            Answer::Reply(_) | Answer::Value(_) => Field::Value,
        };
        answer.items().map(|item| self.length_of(item, field)).sum()
    }

    /// Releases an answer that is no longer needed.
    pub fn release(&mut self, answer: Answer) {
        for item in answer.items() {
            self.keyspace.unpin(item.item);
        }
    }

    /// Releases the keys of a list that are not wanted.
    pub(crate) fn retain_keys(
        &mut self,
        mut answer: Answer,
        is_wanted: &dyn Fn(&[u8]) -> bool,
    ) -> Answer {
        let (Answer::List(list), mut key) = (&mut answer, Vec::new()) else { return answer };
        list.items.retain(|item| {
            let Some(item) = item else { return false };
            self.keyspace.cells().copy_key(item.item, &mut key);
            let stays = is_wanted(&key);
            if !stays {
                self.keyspace.unpin(item.item);
            }
            stays
        });
        answer
    }

    /// Releases an answer and returns it as a reply with copies of all keys and values.
    pub fn resolve(&mut self, answer: Answer) -> Reply {
        let copy = |item: &Pinned, field| {
            let mut bytes = Vec::with_capacity(self.length_of(item, field));
            self.read_from(item, field, 0, &mut Bookmark::default()).append_to(&mut bytes);
            Reply::Bulk(bytes.into())
        };
        let reply = match answer {
            Answer::Reply(reply) => return reply,
            Answer::Value(ref value) => copy(value, Field::Value),
            Answer::Elements(ref elements) => {
                elements.listing.copy(self.keyspace.cells(), self.collection_of(elements))
            }
            Answer::List(ref list) => {
                let item = |item: &Option<Pinned>| {
                    item.as_ref().map_or(Reply::Nil, |item| copy(item, list.field))
                };
                let items = Reply::Array(list.items.iter().map(item).collect());
                match list.cursor {
                    Some(cursor) => Reply::Array(vec![Reply::from(cursor.to_string()), items]),
                    None => items,
                }
            }
        };
        self.release(answer);
        reply
    }

    pub(super) fn pin(&mut self, item: CellId) -> Pinned {
        self.pin_part(item, 0..self.keyspace.cells().value_bytes(item))
    }

    pub(super) fn pin_elements(&mut self, item: CellId, listing: Listing) -> Answer {
        Answer::Elements(Box::new(Elements { item: self.pin_part(item, 0..0), listing }))
    }

    /// A reference to a part of a value.
    pub(super) fn pin_part(&mut self, item: CellId, part: Range<usize>) -> Pinned {
        self.keyspace.pin(item);
        Pinned { item, start: part.start as u32, length: part.len() as u32 }
    }
}
