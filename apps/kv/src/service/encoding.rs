//! Encodes a long reply in portions, straight from the store.

use alloc::vec::Vec;
use core::mem;

use keyspace::{Bookmark, Finger};

use super::published::Published;
use crate::KvMachine;
use crate::collections::{Listing, Shape};
use crate::machine::{Elements, Field, List, Pinned};
use crate::resp::{self, Protocol, Reply, encode_length};

/// How much of the first reply is encoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// Number of parts that are complete. The header of a list counts as one.
    parts: usize,
    /// Number of encoded bytes of the current part. `None` before its header is encoded.
    pub offset: Option<u32>,
    /// Where the last portion of the current part began, if that is an item.
    pub bookmark: Bookmark,
}

/// Encodes more of a published message. Returns whether it is complete.
#[inline(never)]
pub fn write_published(
    progress: &mut Progress,
    message: &Published,
    protocol: Protocol,
    length: usize,
    bytes: &mut Vec<u8>,
) -> bool {
    if mem::replace(&mut progress.parts, 1) == 0 {
        message.encode_head(protocol, bytes);
    }
    let rest = |offset: usize| core::iter::once(&message.text[offset..]);
    write_bulk(progress, message.text.len(), rest, length, bytes)
}

/// Encodes more of a list. Returns whether it is complete.
pub fn write_list(
    progress: &mut Progress,
    machine: &KvMachine,
    list: &List,
    protocol: Protocol,
    length: usize,
    bytes: &mut Vec<u8>,
) -> bool {
    if progress.parts == 0 {
        if let Some(cursor) = list.cursor {
            encode_length('*', 2, bytes);
            resp::encode(&Reply::from(alloc::format!("{cursor}")), protocol, bytes);
        }
        encode_length('*', list.items.len(), bytes);
        progress.parts = 1;
    }
    while let Some(item) = list.items.get(progress.parts - 1) {
        if bytes.len() >= length {
            return false;
        }
        let is_done = match item {
            Some(item) => write_item(progress, machine, item, list.field, length, bytes),
            None => {
                resp::encode(&Reply::Nil, protocol, bytes);
                true
            }
        };
        if !is_done {
            return false;
        }
        progress.parts += 1;
    }
    true
}

pub fn write_item(
    progress: &mut Progress,
    machine: &KvMachine,
    item: &Pinned,
    field: Field,
    length: usize,
    bytes: &mut Vec<u8>,
) -> bool {
    let mut bookmark = mem::take(&mut progress.bookmark);
    let rest = |offset| machine.read_from(item, field, offset, &mut bookmark);
    let is_done = write_bulk(progress, machine.length_of(item, field), rest, length, bytes);
    if !is_done {
        progress.bookmark = bookmark;
    }
    is_done
}

/// Encodes more of a bulk string. Returns whether it is complete.
pub fn write_bulk<'a, I: Iterator<Item = &'a [u8]>>(
    progress: &mut Progress,
    data_bytes: usize,
    rest: impl FnOnce(usize) -> I,
    length: usize,
    bytes: &mut Vec<u8>,
) -> bool {
    let mut offset = progress.offset.take().unwrap_or_else(|| {
        encode_length('$', data_bytes, bytes);
        0
    }) as usize;
    offset += copy(rest(offset), length, bytes);
    if offset < data_bytes {
        progress.offset = Some(offset as u32);
        return false;
    }
    bytes.extend_from_slice(b"\r\n");
    true
}

/// Appends pieces until `bytes` contains `length` bytes. Returns how many bytes it has appended.
pub fn copy<'a>(
    pieces: impl Iterator<Item = &'a [u8]>,
    length: usize,
    bytes: &mut Vec<u8>,
) -> usize {
    let before = bytes.len();
    for piece in pieces {
        bytes.extend_from_slice(&piece[..piece.len().min(length.saturating_sub(bytes.len()))]);
        if bytes.len() >= length {
            break;
        }
    }
    bytes.len() - before
}

/// Encodes more of the elements of a collection. Returns whether they are complete.
#[inline(never)]
pub fn write_elements(
    progress: &mut Progress,
    machine: &KvMachine,
    elements: &Elements,
    protocol: Protocol,
    length: usize,
    bytes: &mut Vec<u8>,
) -> bool {
    let Elements { listing, .. } = elements;
    let shape = listing.shape;
    let is_new = protocol == Protocol::Resp3;
    let is_nested =
        shape == Shape::ScorePairs || is_new && matches!(shape, Shape::Entries | Shape::Scores);
    if progress.parts == 0 {
        encode_head(listing, protocol, is_nested, bytes);
        progress.parts = 1;
    }
    let cells = machine.keyspace().cells();
    let collection = machine.collection_of(elements);
    let mut finger = Finger::default();
    while let Some(place) = listing.place((progress.parts - 1) / shape.parts().len()) {
        if bytes.len() >= length {
            return false;
        }
        let element = collection.at(cells, place, &mut finger);
        let is_value = shape.parts().start + (progress.parts - 1) % shape.parts().len() == 1;
        let range = if is_value { element.value_range(cells) } else { element.name_range(cells) };
        if is_nested && !is_value && progress.offset.is_none() {
            encode_length('*', 2, bytes);
        }
        let rest = |offset| element.part(cells, range.start + offset..range.end);
        if is_value && is_new && shape.has_scores() {
            bytes.push(b',');
            rest(0).append_to(bytes);
            bytes.extend_from_slice(b"\r\n");
        } else if !write_bulk(progress, range.len(), rest, length, bytes) {
            return false;
        }
        progress.parts += 1;
    }
    true
}

fn encode_head(listing: &Listing, protocol: Protocol, is_nested: bool, bytes: &mut Vec<u8>) {
    if let Some(key) = &listing.key {
        encode_length('*', 2, bytes);
        resp::encode(&Reply::Bulk(key.clone()), protocol, bytes);
    }
    let count = listing.places.len();
    match (listing.shape, protocol) {
        (Shape::Fields, Protocol::Resp3) => encode_length('%', count, bytes),
        (Shape::Members, Protocol::Resp3) => encode_length('~', count, bytes),
        _ if is_nested => encode_length('*', count, bytes),
        (shape, _) => encode_length('*', count * shape.parts().len(), bytes),
    }
}
