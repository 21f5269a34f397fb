//! Small collections, which are stored as one value: a sequence of netstrings, such as `4:name,3:Ada,`.
//!
//! An element of a list or a set is one of them. That of a hash is two, a field and its value, in the order
//! of their creation. That of a sorted set is a member and its score, in the order of the set.
//!
//! Release 0.3.0 has stored all collections this way, so they may have up to [`VALUE_ELEMENTS_MAX`] elements.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Range;

use keyspace::{Part, VALUE_ELEMENTS_MAX, write_netstring};

use super::order;
use crate::command::CommandError;

const LENGTH_DIGITS_MAX: usize = 7;
pub const DAMAGED: CommandError = CommandError::Other("ERR the value of this key is damaged");

/// Where an element begins. Those that were added follow the stored value.
type Start = u32;

/// A well-formed collection on the heap.
#[derive(Debug, Default)]
pub struct Packed {
    has_pairs: bool,
    stored: Vec<u8>,
    added: Vec<u8>,
    /// The elements in their order.
    starts: VecDeque<Start>,
    /// The elements by name, for a command that has too many names to search for each.
    by_name: Option<VecDeque<Start>>,
    /// Invariant: the length of the elements in `starts`.
    bytes: usize,
}

/// The content of the first netstring, and what follows it.
#[inline]
pub fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut length = 0;
    let mut digits = 0;
    while let Some(digit @ b'0'..=b'9') = bytes.get(digits)
        && digits < LENGTH_DIGITS_MAX
    {
        length = 10 * length + usize::from(digit - b'0');
        digits += 1;
    }
    let [b':', rest @ ..] = &bytes[digits..] else { return None };
    let (content, [b',', rest @ ..]) = rest.split_at_checked(length)? else { return None };
    (digits > 0).then_some((content, rest))
}

impl Packed {
    pub fn decode(stored: Vec<u8>, has_pairs: bool) -> Result<Packed, CommandError> {
        let mut starts = VecDeque::new();
        let mut rest = &stored[..];
        while !rest.is_empty() && starts.len() < VALUE_ELEMENTS_MAX {
            starts.push_back((stored.len() - rest.len()) as Start);
            for _ in 0..1 + usize::from(has_pairs) {
                let Some((_, behind)) = split(rest) else { return Err(DAMAGED) };
                rest = behind;
            }
        }
        if !rest.is_empty() {
            return Err(DAMAGED);
        }
        Ok(Packed { has_pairs, bytes: stored.len(), stored, starts, ..Packed::default() })
    }

    pub fn len(&self) -> usize {
        self.starts.len()
    }

    /// The length of the encoding.
    pub fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes from an element on.
    fn rest(&self, start: Start) -> &[u8] {
        match (start as usize).checked_sub(self.stored.len()) {
            Some(start) => &self.added[start..],
            None => &self.stored[start as usize..],
        }
    }

    fn name_at(&self, start: Start) -> &[u8] {
        split(self.rest(start)).unwrap_or_default().0
    }

    /// The name and the value of an element, and the length of its encoding.
    #[inline(never)]
    fn parts_at(&self, start: Start) -> (&[u8], &[u8], usize) {
        let whole = self.rest(start);
        let (name, rest) = split(whole).unwrap_or_default();
        let (value, rest) =
            if self.has_pairs { split(rest).unwrap_or_default() } else { (&[][..], rest) };
        (name, value, whole.len() - rest.len())
    }

    /// The name and the value of an element. In a list or a set, the value is empty.
    pub fn element(&self, place: usize) -> (&[u8], &[u8]) {
        let (name, value, _) = self.parts_at(self.starts[place]);
        (name, value)
    }

    /// Sorts the names, so that each further search is fast.
    pub fn index_names(&mut self) {
        let name = |place: usize| self.name_at(self.starts[place]);
        let places = order(self.len(), &|one, other| name(one).cmp(name(other)));
        self.by_name = Some(places.into_iter().map(|place| self.starts[place]).collect());
    }

    /// The place that a name has in `by_name`, or would have.
    fn slot_of(&self, name: &[u8]) -> Option<usize> {
        Some(self.by_name.as_ref()?.partition_point(|start| self.name_at(*start) < name))
    }

    #[inline(never)]
    fn start_of(&self, name: &[u8]) -> Option<Start> {
        let is_it = |start: &&Start| self.name_at(**start) == name;
        match self.by_name.as_ref().zip(self.slot_of(name)) {
            Some((by_name, slot)) => by_name.get(slot).filter(is_it).copied(),
            None => self.starts.iter().find(is_it).copied(),
        }
    }

    pub fn place_of(&self, name: &[u8]) -> Option<usize> {
        let start = self.start_of(name)?;
        self.starts.iter().position(|other| *other == start)
    }

    pub fn value_of(&self, name: &[u8]) -> Option<&[u8]> {
        self.start_of(name).map(|start| self.parts_at(start).1)
    }

    /// The number of elements at the beginning whose name and value pass a test, by binary search.
    #[inline(never)]
    pub fn count_while(&self, is_before: &dyn Fn(&[u8], &[u8]) -> bool) -> usize {
        self.starts.partition_point(|start| {
            let (name, value, _) = self.parts_at(*start);
            is_before(name, value)
        })
    }

    /// Adds an element before the one at `place`. `parts` are its name, and its value if it has one.
    #[inline(never)]
    pub fn insert(&mut self, place: usize, parts: &[&[u8]]) {
        let before = self.added.len();
        let start = (self.stored.len() + before) as Start;
        for part in parts {
            write_netstring(part, &mut |piece| self.added.extend_from_slice(piece));
        }
        self.bytes += self.added.len() - before;
        self.starts.insert(place, start);
        if let Some((slot, by_name)) = self.slot_of(parts[0]).zip(self.by_name.as_mut()) {
            by_name.insert(slot, start);
        }
    }

    #[inline(never)]
    pub fn remove(&mut self, places: Range<usize>) {
        for place in places.clone() {
            let (name, _, bytes) = self.parts_at(self.starts[place]);
            if let Some((slot, by_name)) = self.slot_of(name).zip(self.by_name.as_mut()) {
                by_name.remove(slot);
            }
            self.bytes -= bytes;
        }
        self.starts.drain(places);
    }

    /// The encoding, in as few parts as possible.
    pub fn parts(&self) -> Vec<Part<'_>> {
        let mut runs: Vec<Range<usize>> = Vec::new();
        for &start in &self.starts {
            let element = start as usize..start as usize + self.parts_at(start).2;
            match runs.last_mut() {
                Some(run) if run.end == element.start && run.end != self.stored.len() => {
                    run.end = element.end;
                }
                _ => runs.push(element),
            }
        }
        runs.iter().map(|run| Part::Bytes(&self.rest(run.start as Start)[..run.len()])).collect()
    }
}
