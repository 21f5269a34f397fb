//! Storage without fragmentation: cells of a fixed size, chained to hold any number of bytes.
//!
//! All cells are reserved when the state machine is created. Data fits whenever enough cells are free,
//! whatever was stored and removed before, and the same data takes the same number of cells on every node. A
//! cell is not touched before its first use, so an unused one takes no memory of the host. [`lending`]
//! returns memory to the heap for a while.

mod lending;

use alloc::collections::TryReserveError;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::num::NonZeroU32;

use lending::Clearance;

/// The size of a cell in bytes.
pub const CELL_BYTES: usize = 64;
/// A cell begins with the number of the next cell of its chain, or 0.
pub const LINK_BYTES: usize = 4;
/// Number of bytes that a cell stores.
pub const CONTENT_BYTES: usize = CELL_BYTES - LINK_BYTES;
/// Cells are allocated in banks of up to 256 KiB, which can be given up one by one.
const BANK_BITS: u32 = 12;
const BANK_CELLS: usize = 1 << BANK_BITS;

type Cell = [u8; CELL_BYTES];

/// The number of a cell, starting at 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CellId(NonZeroU32);

impl CellId {
    /// The cell that a link refers to. `None` for 0, which ends a chain.
    pub fn from_link(link: u32) -> Option<CellId> {
        NonZeroU32::new(link).map(CellId)
    }

    /// The number of the cell, as stored in links.
    pub fn link(self) -> u32 {
        self.0.get()
    }

    fn index(self) -> usize {
        self.0.get() as usize - 1
    }
}

/// All cells of a state machine.
#[derive(Debug)]
pub struct Cells {
    /// Invariant: a bank never grows beyond its initial capacity.
    banks: Vec<Vec<Cell>>,
    /// Invariant: the banks before this one are full, and those behind it are empty.
    filling: usize,
    /// Number of cells, used, free or lent.
    total: usize,
    /// Number of cells whose memory others may use.
    lent: usize,
    /// Invariant: the capacity of the banks that are not being cleared.
    held: usize,
    /// Number of cells in use.
    used: usize,
    /// The first free cell among those that have been used. They are chained.
    free: Option<CellId>,
    clearance: Option<Clearance>,
    /// The first node of a [collection](crate::Collection) that waits to be freed. They are chained.
    pub(crate) garbage: Option<CellId>,
}

/// The position at the end of a chain where writing continues.
#[derive(Clone, Copy, Debug)]
pub struct ChainEnd {
    cell: CellId,
    /// The offset of the next byte in that cell.
    at: usize,
}

/// A place in a chain, which saves a reader of consecutive parts from following the chain from its start each
/// time. The default is that start. It is valid for one chain, for as long as that exists.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Bookmark {
    cell: Option<CellId>,
    cells_before: u32,
}

/// Number of cells for this many bytes, at least one.
pub const fn cells_for(bytes: usize) -> usize {
    if bytes == 0 { 1 } else { bytes.div_ceil(CONTENT_BYTES) }
}

impl Cells {
    /// Reserves this many cells.
    ///
    /// # Errors
    /// If there is not enough memory.
    pub fn new(total: usize) -> Result<Cells, TryReserveError> {
        let mut banks = Vec::new();
        for start in (0..total).step_by(BANK_CELLS) {
            let mut bank = Vec::new();
            bank.try_reserve_exact((total - start).min(BANK_CELLS))?;
            banks.push(bank);
        }
        let filling = 0;
        let lent = 0;
        let used = 0;
        Ok(Cells {
            banks,
            filling,
            total,
            lent,
            held: total,
            used,
            free: None,
            clearance: None,
            garbage: None,
        })
    }

    /// Number of cells, used, free or lent.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Number of cells in use.
    pub fn used(&self) -> usize {
        self.used
    }

    /// At least so many cells are free.
    pub fn available(&self) -> usize {
        self.held - self.used
    }

    #[inline]
    pub(crate) fn cell(&self, id: CellId) -> &Cell {
        &self.banks[id.index() >> BANK_BITS][id.index() % BANK_CELLS]
    }

    pub(crate) fn cell_mut(&mut self, id: CellId) -> &mut Cell {
        &mut self.banks[id.index() >> BANK_BITS][id.index() % BANK_CELLS]
    }

    /// Reads four bytes of a cell, little-endian.
    #[inline]
    pub fn u32_at(&self, id: CellId, at: usize) -> u32 {
        u32::from_le_bytes(*self.cell(id)[at..].first_chunk().expect("fields lie inside a cell"))
    }

    /// Writes four bytes of a cell, little-endian.
    #[inline]
    pub fn set_u32_at(&mut self, id: CellId, at: usize, value: u32) {
        self.cell_mut(id)[at..at + 4].copy_from_slice(&value.to_le_bytes());
    }

    /// Reads eight bytes of a cell, little-endian.
    #[inline]
    pub fn u64_at(&self, id: CellId, at: usize) -> u64 {
        u64::from_le_bytes(*self.cell(id)[at..].first_chunk().expect("fields lie inside a cell"))
    }

    /// Writes eight bytes of a cell, little-endian.
    #[inline]
    pub fn set_u64_at(&mut self, id: CellId, at: usize, value: u64) {
        self.cell_mut(id)[at..at + 8].copy_from_slice(&value.to_le_bytes());
    }

    #[inline]
    fn next(&self, id: CellId) -> Option<CellId> {
        CellId::from_link(self.u32_at(id, 0))
    }

    /// Starts a chain with one cell.
    ///
    /// # Panics
    /// If no cell is free. The caller must check this.
    pub fn begin(&mut self) -> (CellId, ChainEnd) {
        let cell = self.take();
        (cell, ChainEnd { cell, at: LINK_BYTES })
    }

    fn take(&mut self) -> CellId {
        self.used += 1;
        if let Some(cell) = self.free {
            self.free = self.next(cell);
            self.set_u32_at(cell, 0, 0);
            return cell;
        }
        if self.clearance.is_some()
            && let Some(cell) = self.take_unsorted()
        {
            return cell;
        }
        assert!(self.used <= self.held, "whoever takes a cell has asked whether one is free");
        let number = self.filling;
        let bank = &mut self.banks[self.filling];
        bank.push([0; CELL_BYTES]);
        self.filling += usize::from(bank.len() == bank.capacity());
        let number = u32::try_from(number * BANK_CELLS + bank.len()).ok().and_then(NonZeroU32::new);
        CellId(number.expect("there are fewer cells than numbers"))
    }

    /// Appends bytes to a chain, allocating cells as needed.
    ///
    /// # Panics
    /// If there are not enough free cells. The caller must check this.
    pub fn append(&mut self, end: &mut ChainEnd, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if end.at == CELL_BYTES {
                let next = self.take();
                self.set_u32_at(end.cell, 0, next.link());
                *end = ChainEnd { cell: next, at: LINK_BYTES };
            }
            let (piece, rest) = bytes.split_at(bytes.len().min(CELL_BYTES - end.at));
            self.cell_mut(end.cell)[end.at..end.at + piece.len()].copy_from_slice(piece);
            end.at += piece.len();
            bytes = rest;
        }
    }

    /// Appends `length` bytes of another chain, starting at `offset`.
    pub fn append_copy(
        &mut self,
        end: &mut ChainEnd,
        from: CellId,
        offset: usize,
        mut length: usize,
    ) {
        let (mut cell, mut at) = self.seek(from, offset);
        while length > 0 {
            let Some(source) = cell else { unreachable!("a chain is as long as it says") };
            let count = length.min(CELL_BYTES - at);
            let content = *self.cell(source);
            self.append(end, &content[at..at + count]);
            length -= count;
            cell = self.next(source);
            at = LINK_BYTES;
        }
    }

    /// Replaces bytes of a chain, starting at `offset`.
    pub(crate) fn overwrite(&mut self, first: CellId, offset: usize, bytes: &[u8]) {
        for (offset, byte) in (offset..).zip(bytes) {
            let (cell, at) = self.seek(first, offset);
            self.cell_mut(cell.expect("a chain is as long as it says"))[at] = *byte;
        }
    }

    /// The cell that contains the byte at `offset` of a chain, and the position of the byte in that cell.
    fn seek(&self, first: CellId, offset: usize) -> (Option<CellId>, usize) {
        let mut cell = Some(first);
        for _ in 0..offset / CONTENT_BYTES {
            cell = cell.and_then(|cell| self.next(cell));
        }
        (cell, LINK_BYTES + offset % CONTENT_BYTES)
    }

    /// Returns `length` bytes of a chain, starting at `offset`, in pieces.
    pub fn pieces(&self, first: CellId, offset: usize, length: usize) -> Pieces<'_> {
        let (cell, at) = if length == 0 { (None, LINK_BYTES) } else { self.seek(first, offset) };
        Pieces { cells: self, cell, at, length }
    }

    /// Returns `length` bytes of a chain, starting at `offset`, in pieces. The search begins at the bookmark,
    /// which moves to `offset`.
    ///
    /// # Panics
    /// If the bookmark is beyond `offset`.
    #[inline]
    pub fn pieces_at(
        &self,
        bookmark: &mut Bookmark,
        first: CellId,
        offset: usize,
        length: usize,
    ) -> Pieces<'_> {
        let skipped = bookmark.cells_before as usize * CONTENT_BYTES;
        let rest = offset.checked_sub(skipped).expect("a bookmark only moves forward");
        let pieces = self.pieces(bookmark.cell.unwrap_or(first), rest, length);
        if pieces.cell.is_some() {
            *bookmark =
                Bookmark { cell: pieces.cell, cells_before: (offset / CONTENT_BYTES) as u32 };
        }
        pieces
    }

    /// Frees a chain. Returns its number of cells.
    pub fn release(&mut self, first: CellId) -> usize {
        if self.clearance.is_some() {
            return self.release_sorting(first);
        }
        let mut last = first;
        let mut count = 1;
        while let Some(next) = self.next(last) {
            last = next;
            count += 1;
        }
        let free = self.free.replace(first).map_or(0, CellId::link);
        self.set_u32_at(last, 0, free);
        self.used -= count;
        count
    }
}

/// The iterator returned by [`Cells::pieces`].
#[derive(Clone, Debug)]
pub struct Pieces<'a> {
    cells: &'a Cells,
    cell: Option<CellId>,
    at: usize,
    length: usize,
}

impl<'a> Pieces<'a> {
    pub(crate) fn empty(cells: &'a Cells) -> Pieces<'a> {
        Pieces { cells, cell: None, at: LINK_BYTES, length: 0 }
    }

    pub(crate) fn cells(&self) -> &'a Cells {
        self.cells
    }

    /// The length of their concatenation.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.length
    }

    /// Compares their concatenation with `bytes`.
    pub fn compare(self, mut bytes: &[u8]) -> Ordering {
        let by_length = self.length.cmp(&bytes.len());
        for piece in self {
            let (front, rest) = bytes.split_at(piece.len().min(bytes.len()));
            match piece.cmp(front) {
                Ordering::Equal => bytes = rest,
                different => return different,
            }
        }
        by_length
    }

    /// Appends them to `bytes`.
    pub fn append_to(self, bytes: &mut Vec<u8>) {
        bytes.reserve(self.length);
        self.for_each(|piece| bytes.extend_from_slice(piece));
    }
}

impl<'a> Iterator for Pieces<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let cell = self.cell.filter(|_| self.length > 0)?;
        let count = self.length.min(CELL_BYTES - self.at);
        let piece = &self.cells.cell(cell)[self.at..self.at + count];
        self.cell = self.cells.next(cell);
        self.at = LINK_BYTES;
        self.length -= count;
        Some(piece)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn store(cells: &mut Cells, bytes: &[u8]) -> CellId {
        let (first, mut end) = cells.begin();
        cells.append(&mut end, bytes);
        first
    }

    fn content(cells: &Cells, first: CellId, offset: usize, length: usize) -> Vec<u8> {
        cells.pieces(first, offset, length).flatten().copied().collect()
    }

    proptest! {
        /// Chains of random lengths are stored and freed. Each keeps its content, and no cell is lost.
        #[test]
        fn chains_keep_their_bytes(
            lengths in prop::collection::vec((0..400usize, any::<bool>()), 1..200),
        ) {
            let mut cells = Cells::new(300).unwrap();
            let mut chains: Vec<(CellId, Vec<u8>)> = Vec::new();
            for (step, (length, frees)) in lengths.into_iter().enumerate() {
                if (frees && !chains.is_empty()) || cells.available() < cells_for(length) {
                    let (first, bytes) = chains.swap_remove(step % chains.len());
                    prop_assert_eq!(content(&cells, first, 0, bytes.len()), &bytes[..]);
                    let part = bytes.len() / 3;
                    prop_assert_eq!(content(&cells, first, part, part), &bytes[part..2 * part]);
                    prop_assert_eq!(cells.release(first), cells_for(bytes.len()));
                } else {
                    let bytes: Vec<u8> = (0..length).map(|at| (at + step) as u8).collect();
                    chains.push((store(&mut cells, &bytes), bytes));
                }
                let used: usize = chains.iter().map(|(_, bytes)| cells_for(bytes.len())).sum();
                prop_assert_eq!((cells.used(), cells.available()), (used, 300 - used));
            }
            for (first, _) in &chains {
                cells.release(*first);
            }
            prop_assert_eq!(cells.used(), 0);
        }
    }

    #[test]
    fn a_reader_with_a_bookmark_gets_the_same_bytes() {
        let mut cells = Cells::new(100).unwrap();
        let bytes = Vec::from_iter((0..1_200_u32).map(|at| (at % 251) as u8));
        let first = store(&mut cells, &bytes);
        for portion in [1, 59, 60, 61, 500] {
            let mut bookmark = Bookmark::default();
            for offset in (0..=bytes.len()).step_by(portion) {
                let rest = cells.pieces_at(&mut bookmark, first, offset, bytes.len() - offset);
                assert!(rest.flatten().eq(&bytes[offset..]), "{portion}, {offset}");
            }
            assert!(bookmark.cells_before >= 16, "it has followed the reader");
        }
    }

    #[test]
    fn what_was_full_of_small_things_takes_a_large_one() {
        let mut cells = Cells::new(1_000).unwrap();
        let small: Vec<CellId> = (0..1_000).map(|_| store(&mut cells, b"x")).collect();
        for first in small.iter().step_by(2) {
            cells.release(*first);
        }
        let large = vec![7; 500 * CONTENT_BYTES];
        let first = store(&mut cells, &large);
        assert_eq!((cells.available(), content(&cells, first, 0, large.len())), (0, large));
    }

    #[test]
    fn a_part_of_a_chain_is_copied_into_another() {
        let mut cells = Cells::new(100).unwrap();
        let source: Vec<u8> = (0..250).collect();
        let from = store(&mut cells, &source);
        let (first, mut end) = cells.begin();
        cells.append(&mut end, b"head");
        cells.append_copy(&mut end, from, 55, 190);
        cells.append(&mut end, b"tail");
        let expected = [&b"head"[..], &source[55..245], b"tail"].concat();
        assert_eq!(content(&cells, first, 0, expected.len()), expected);
    }
}
