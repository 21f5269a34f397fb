//! An element of a large collection. It never changes, so trees and their versions share it.
//!
//! ```text
//! link:4  uses:4  tag:4  name_bytes:4  bytes:4  number:8  encoding…
//! ```
//!
//! The encoding is the element's part of the collection's value: a netstring for its name, and one for its
//! value if it has one. `tag` is a hash of the name, and `number` sorts the elements.

use core::cmp::Ordering;
use core::hash::Hasher;
use core::ops::Range;

use siphasher::sip::SipHasher13;

use super::btree::{Sums, USES};
use crate::cells::{CellId, Cells, ChainEnd, LINK_BYTES, Pieces, cells_for};

const TAG: usize = 8;
const NAME_BYTES: usize = 12;
const BYTES: usize = 16;
const NUMBER: usize = 20;
const HEAD_BYTES: usize = 28 - LINK_BYTES;
/// No length of a name or a value has more digits.
const DIGITS_MAX: usize = 7;

/// An element of a [`Collection`](super::Collection). It is valid while a collection has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Element(pub(super) CellId);

/// The hash by which a name is found. All nodes agree on it.
pub(super) fn tag_of_name(name: &[u8]) -> u32 {
    SipHasher13::new().hash(name) as u32
}

fn digits_of(length: usize) -> usize {
    length.max(1).ilog10() as usize + 1
}

/// The length of the netstring for so many bytes.
pub fn netstring_bytes(length: usize) -> usize {
    digits_of(length) + length + ":,".len()
}

/// Passes the netstring for `content` to `append`, in pieces.
pub fn write_netstring(content: &[u8], append: &mut dyn FnMut(&[u8])) {
    let mut head = [b':'; DIGITS_MAX + 1];
    let head = &mut head[..=digits_of(content.len())];
    let mut rest = content.len();
    for digit in head.iter_mut().rev().skip(1) {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    for piece in [head, content, b","] {
        append(piece);
    }
}

/// The cells of an element whose encoding has this length.
pub const fn element_cells(encoded_bytes: usize) -> usize {
    cells_for(HEAD_BYTES + encoded_bytes)
}

impl Element {
    /// Stores an element with one reference. `parts` are its name, and its value if it has one.
    pub(super) fn new(cells: &mut Cells, tag: u32, number: u64, parts: &[&[u8]]) -> Element {
        let bytes = parts.iter().map(|part| netstring_bytes(part.len())).sum();
        let (element, mut end) = Element::begin(cells, number, bytes);
        for part in parts {
            write_netstring(part, &mut |piece| cells.append(&mut end, piece));
        }
        cells.set_u32_at(element.0, TAG, tag);
        cells.set_u32_at(element.0, NAME_BYTES, parts[0].len() as u32);
        element
    }

    /// Stores the header of an element. The caller appends the encoding, and [completes](Self::complete) it.
    pub(super) fn begin(cells: &mut Cells, number: u64, bytes: usize) -> (Element, ChainEnd) {
        cells.make_room(element_cells(bytes));
        let (cell, mut end) = cells.begin();
        cells.append(&mut end, &[0; HEAD_BYTES]);
        cells.set_u32_at(cell, USES, 1);
        cells.set_u32_at(cell, BYTES, bytes as u32);
        cells.set_u64_at(cell, NUMBER, number);
        (Element(cell), end)
    }

    /// Finds the name in the encoding. `None` unless that is one netstring, or two if `has_value`.
    pub(super) fn complete(self, cells: &mut Cells, has_value: bool) -> Option<()> {
        let name_bytes = self.netstring_at(cells, 0)?;
        let mut end = netstring_bytes(name_bytes);
        if has_value {
            end += netstring_bytes(self.netstring_at(cells, end)?);
        }
        cells.set_u32_at(self.0, NAME_BYTES, name_bytes as u32);
        let mut hasher = SipHasher13::new();
        self.name(cells).for_each(|piece| hasher.write(piece));
        cells.set_u32_at(self.0, TAG, hasher.finish() as u32);
        (end == self.encoded_bytes(cells)).then_some(())
    }

    /// The length of the content of the netstring at an offset, if there is one without leading zeros.
    fn netstring_at(self, cells: &Cells, start: usize) -> Option<usize> {
        let bytes = self.encoded_bytes(cells);
        let byte_at = |at: usize| Some(self.part(cells, at..bytes.min(at + 1).max(at)).next()?[0]);
        let digits =
            (start..start + DIGITS_MAX).map_while(|at| char::from(byte_at(at)?).to_digit(10));
        let length = digits.fold(0, |length, digit| 10 * length + digit as usize);
        let is_framed = byte_at(start + digits_of(length))? == b':'
            && byte_at(start + netstring_bytes(length) - 1)? == b','
            && byte_at(start)?.is_ascii_digit();
        is_framed.then_some(length)
    }

    /// An equal element with one reference, in other cells.
    pub(super) fn copy(self, cells: &mut Cells) -> Element {
        let bytes = self.encoded_bytes(cells);
        let (copy, mut end) = Element::begin(cells, self.number(cells), bytes);
        cells.append_copy(&mut end, self.0, HEAD_BYTES, bytes);
        for field in [TAG, NAME_BYTES] {
            cells.set_u32_at(copy.0, field, cells.u32_at(self.0, field));
        }
        copy
    }

    pub(super) fn sums(self, cells: &Cells) -> Sums {
        let bytes = cells.u32_at(self.0, BYTES);
        Sums { len: 1, cells: element_cells(bytes as usize) as u32, bytes }
    }

    /// The hash of the name. That of an element of a list has no meaning.
    #[inline]
    pub fn tag(self, cells: &Cells) -> u32 {
        cells.u32_at(self.0, TAG)
    }

    /// The number by which it is sorted.
    #[inline]
    pub fn number(self, cells: &Cells) -> u64 {
        cells.u64_at(self.0, NUMBER)
    }

    /// The length of the encoding.
    #[inline]
    pub fn encoded_bytes(self, cells: &Cells) -> usize {
        cells.u32_at(self.0, BYTES) as usize
    }

    /// Where the name is in the encoding.
    pub fn name_range(self, cells: &Cells) -> Range<usize> {
        let length = self.name_bytes(cells);
        digits_of(length) + 1..digits_of(length) + 1 + length
    }

    /// Where the value is in the encoding. It is empty if there is none.
    pub fn value_range(self, cells: &Cells) -> Range<usize> {
        let end = self.encoded_bytes(cells) - 1;
        let framed = end - self.name_range(cells).end;
        let lengths = (1..=DIGITS_MAX).filter_map(|digits| framed.checked_sub(digits + 2));
        end - lengths.into_iter().find(|it| netstring_bytes(*it) == framed).unwrap_or(0)..end
    }

    /// A part of the encoding.
    pub fn part(self, cells: &Cells, range: Range<usize>) -> Pieces<'_> {
        cells.pieces(self.0, HEAD_BYTES + range.start, range.len())
    }

    /// The name.
    pub fn name(self, cells: &Cells) -> Pieces<'_> {
        self.part(cells, self.name_range(cells))
    }

    /// The value.
    pub fn value(self, cells: &Cells) -> Pieces<'_> {
        self.part(cells, self.value_range(cells))
    }

    /// The length of the name.
    #[inline]
    pub fn name_bytes(self, cells: &Cells) -> usize {
        cells.u32_at(self.0, NAME_BYTES) as usize
    }

    /// Compares by number, and then by name.
    pub(super) fn compare(self, cells: &Cells, other: Element) -> Ordering {
        self.number(cells).cmp(&other.number(cells)).then_with(|| self.compare_names(cells, other))
    }

    /// Compares by tag, and then by name.
    pub(super) fn compare_tags(self, cells: &Cells, other: Element) -> Ordering {
        self.tag(cells).cmp(&other.tag(cells)).then_with(|| self.compare_names(cells, other))
    }

    fn compare_names(self, cells: &Cells, other: Element) -> Ordering {
        if self == other {
            return Ordering::Equal;
        }
        self.name(cells).flatten().cmp(other.name(cells).flatten())
    }
}
