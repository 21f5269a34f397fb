//! Replies that list elements. A long one stays in the store until it is sent.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use keyspace::{CellId, Cells, Collection, Finger};

use super::collection::copy_element;
use crate::resp::Reply;

/// What a reply has of each element.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    /// An array of names.
    Names,
    /// A set of names.
    Members,
    /// An array of values.
    Values,
    /// A map from names to values.
    Fields,
    /// Names with values, in pairs only in RESP3.
    Entries,
    /// Names with scores, in pairs only in RESP3.
    Scores,
    /// Names with scores, always in pairs.
    ScorePairs,
}

/// A range of the elements of a large collection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listing {
    /// The places of the elements.
    pub places: Range<usize>,
    /// Whether the last one comes first.
    pub is_reversed: bool,
    /// What the reply has of each.
    pub shape: Shape,
    /// The key, if the reply is an array of the key and the elements.
    pub key: Option<Bytes>,
}

/// The result of a command.
#[derive(Debug)]
pub enum Output {
    Reply(Reply),
    /// Elements of the item that a key has had before the command.
    Listing(CellId, Listing),
}

impl From<Reply> for Output {
    fn from(reply: Reply) -> Output {
        Output::Reply(reply)
    }
}

impl Output {
    /// An array of a key and this reply.
    pub fn after_key(self, key: &[u8]) -> Output {
        let key = Bytes::copy_from_slice(key);
        match self {
            Output::Reply(reply) => Reply::Array(vec![Reply::Bulk(key), reply]).into(),
            Output::Listing(item, listing) => {
                Output::Listing(item, Listing { key: Some(key), ..listing })
            }
        }
    }
}

impl Shape {
    /// Which parts of an element it has: 0 is the name, and 1 the value.
    pub fn parts(self) -> Range<usize> {
        match self {
            Shape::Names | Shape::Members => 0..1,
            Shape::Values => 1..2,
            Shape::Fields | Shape::Entries | Shape::Scores | Shape::ScorePairs => 0..2,
        }
    }

    /// Whether the values are scores.
    pub fn has_scores(self) -> bool {
        matches!(self, Shape::Scores | Shape::ScorePairs)
    }

    /// The reply for the names and values that `next` returns.
    #[inline(never)]
    pub fn reply(self, next: &mut dyn FnMut() -> Option<[Bytes; 2]>) -> Reply {
        let mut replies = Vec::new();
        while let Some([name, value]) = next() {
            let value = if self.has_scores() { Reply::Double(value) } else { Reply::Bulk(value) };
            let both = [Reply::Bulk(name), value];
            match self {
                Shape::ScorePairs => replies.push(Reply::Array(both.into())),
                _ => {
                    replies.extend(both.into_iter().take(self.parts().end).skip(self.parts().start))
                }
            }
        }
        replies.shrink_to_fit();
        match self {
            Shape::Names | Shape::Values | Shape::ScorePairs => Reply::Array(replies),
            Shape::Members => Reply::Set(replies),
            Shape::Fields => Reply::Map(replies),
            Shape::Entries | Shape::Scores => Reply::Pairs(replies),
        }
    }
}

impl Listing {
    /// The place of the element that has this number in the reply.
    pub fn place(&self, number: usize) -> Option<usize> {
        let mut places = self.places.clone();
        if self.is_reversed { places.nth_back(number) } else { places.nth(number) }
    }

    /// An upper bound for the memory of [`Listing::copy`], in bytes.
    pub fn size_bytes(&self, cells: &Cells, collection: Collection) -> usize {
        let replies = self.places.len() * self.shape.parts().len();
        collection.bytes_in(cells, self.places.clone()) + replies * size_of::<Reply>()
    }

    /// The reply, with copies of the elements.
    pub fn copy(&self, cells: &Cells, collection: Collection) -> Reply {
        let mut finger = Finger::default();
        let mut places = (0..).map_while(|number| self.place(number));
        let reply = self.shape.reply(&mut || {
            Some(copy_element(cells, collection.at(cells, places.next()?, &mut finger)))
        });
        match &self.key {
            Some(key) => Reply::Array(vec![Reply::Bulk(key.clone()), reply]),
            None => reply,
        }
    }
}
