//! Elements that a command copies to the heap, to compute its result. Their number and size are limited.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::mem;

use bytes::Bytes;
use keyspace::{Kind, VALUE_ELEMENTS_MAX, VALUE_ENCODING_MAX_BYTES};

use super::score::format_score;
use super::workspace::{BYTES_PER_STEP, LOOKUP_STEPS};
use super::{Executed, Shape, Workspace, count, order};
use crate::command::CommandError;
use crate::machine::Event;
use crate::resp::Reply;

const TOO_MANY: CommandError = CommandError::Other(
    "ERR this command works on at most 16384 elements and 1 MiB: read the collections in parts",
);

/// A copy of an element.
#[derive(Default)]
pub struct Copied {
    pub name: Bytes,
    /// The value in a hash. For a sorted set, an empty one stands for the text of `score`.
    pub value: Bytes,
    pub score: f64,
}

#[derive(Default)]
pub struct Gathered {
    pub elements: Vec<Copied>,
    bytes: usize,
}

impl Copied {
    fn score_text(&mut self) -> Bytes {
        if self.value.is_empty() {
            format_score(self.score).into()
        } else {
            mem::take(&mut self.value)
        }
    }
}

impl Gathered {
    #[inline(never)]
    pub fn push(
        &mut self,
        work: &Workspace<'_>,
        [name, value]: [Bytes; 2],
        score: f64,
    ) -> Result<(), CommandError> {
        let bytes = name.len() + value.len();
        self.bytes += bytes;
        if self.elements.len() == VALUE_ELEMENTS_MAX || self.bytes > VALUE_ENCODING_MAX_BYTES {
            return Err(TOO_MANY);
        }
        self.elements.push(Copied { name, value, score });
        work.spend(2 * LOOKUP_STEPS + bytes / BYTES_PER_STEP)
    }

    /// Sorts the elements, and keeps the order of equal ones.
    #[inline(never)]
    pub fn sort(&mut self, compare: &dyn Fn(&Copied, &Copied) -> Ordering) {
        let elements = &mut self.elements;
        let mut sources =
            order(elements.len(), &|one, other| compare(&elements[one], &elements[other]));
        // In place, by following each cycle of the permutation.
        for start in 0..elements.len() {
            let mut place = start;
            while sources[place] != start {
                let source = mem::replace(&mut sources[place], place);
                if source == place {
                    break;
                }
                elements.swap(place, source);
                place = source;
            }
            sources[place] = place;
        }
    }

    /// Sorts the elements by score, and then by name.
    pub fn sort_by_score(&mut self) {
        self.sort(&|one, other| {
            let order = (one.score, &one.name).partial_cmp(&(other.score, &other.name));
            order.unwrap_or(Ordering::Equal)
        });
    }

    pub fn reply(self, shape: Shape) -> Reply {
        let mut elements = self.elements.into_iter();
        shape.reply(&mut || {
            let mut element = elements.next()?;
            let value = if shape.has_scores() { element.score_text() } else { element.value };
            Some([element.name, value])
        })
    }

    /// Makes the elements the new content of a key, and answers with their number.
    pub fn store(
        self,
        work: &Workspace<'_>,
        key: &Bytes,
        kind: Kind,
        events: &'static [Event],
    ) -> Executed {
        let mut destination = work.replace(key, kind)?;
        let length = self.elements.len();
        for (place, mut element) in self.elements.into_iter().enumerate() {
            match kind {
                Kind::List => destination.insert(place, &element.name)?,
                Kind::Set => _ = destination.put(&[&element.name])?,
                _ => {
                    let text = element.score_text();
                    destination.put_scored(&element.name, element.score, &text)?;
                }
            }
        }
        destination.save(if length == 0 { &[] } else { events })?;
        count(length)
    }
}
