//! Linear memory, in chunks that are allocated on their first write.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;
use core::ptr::NonNull;

use sandbox::{Access, Page};

use crate::heap::{self, OutOfMemory};
use crate::limits::Limits;
use crate::module::Module;
use crate::trap::Trap;
use crate::types::Bounds;

/// The unit in which memory is allocated, hashed and copied to another machine.
pub const CHUNK_BYTES: usize = 4_096;

/// The unit in which WebAssembly counts memory.
pub const PAGE_BYTES: u64 = 65_536;

/// Data beyond this address is copied into each instance, so that the image's table of chunks stays small.
pub const INITIAL_DATA_END: u64 = 256 << 20;

/// The most pages that 32 bits can address.
pub(crate) const PAGES_MAX: u32 = 65_536;

pub(crate) type Bytes = [u8; CHUNK_BYTES];

static ZEROS: Bytes = [0; CHUNK_BYTES];

/// Bits of a chunk's mark. A write sets both with one store.
const UNHASHED: u8 = 1;
const UNTAKEN: u8 = 2;
const WRITTEN: u8 = UNHASHED | UNTAKEN;

/// The checksums of so many neighbouring chunks are allocated together.
const GROUP_CHUNKS: usize = 16;

const _: () = assert!(CHUNK_BYTES == sandbox::PAGE_BYTES);

/// A chunk has a page to itself, so that a sandbox can map it. What is known about it is kept elsewhere.
type Chunk = Box<[Page; 1]>;

/// The chunks whose mappings in a sandbox are outdated.
struct Revoked {
    /// Tells the sandbox from others, because an embedder could exchange the memories of two instances.
    owner: usize,
    indices: Vec<u32>,
    /// Whether there was no memory to note one.
    is_incomplete: bool,
}

/// The checksum of a chunk at this index. A memory's is the sum of those of its written chunks.
///
/// SHA-256 would take most of the time of a migration, on a processor without vector registers.
pub fn chunk_checksum(index: usize, bytes: &[u8; CHUNK_BYTES]) -> u64 {
    xxhash_rust::xxh64::xxh64(bytes, index as u64)
}

/// Which chunks to take for a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Chunks {
    /// All chunks that were ever written: the first round of a copy.
    All,
    /// The chunks that were written since they were last taken or restored: the later rounds of a copy.
    Changed,
}

/// The memory of an instance. An instance without one has an empty memory.
#[derive(Default)]
pub struct Memory {
    /// Reaches only as far as needed for the highest written chunk, so growing the memory costs nothing.
    chunks: Vec<Option<Chunk>>,
    /// Invariant: there is a mark for each entry of `chunks`, which is 0 unless that chunk exists.
    marks: Vec<u8>,
    /// The latest checksum of each chunk. Invariant: each chunk has its group.
    checksums: Vec<Option<Box<[[u64; GROUP_CHUNKS]; 1]>>>,
    /// `None` unless a sandbox maps chunks.
    revoked: Option<Revoked>,
    /// The module whose image shows through where nothing was written.
    module: Option<Arc<Module>>,
    pages: u32,
    pages_max: u32,
    touched: usize,
    touched_max: usize,
    /// The sum of the checksums of all chunks, including outdated ones.
    checksum: u64,
    /// The declared maximum, which an importing module may ask for.
    pub(crate) declared_max: Option<u32>,
}

impl Memory {
    /// The memory that a module defines, or `None` if its initial size exceeds the limit.
    pub(crate) fn new(module: &Arc<Module>, limits: &Limits) -> Option<Memory> {
        let Bounds { min, max } = module.memory.unwrap_or(Bounds { min: 0, max: Some(0) });
        let pages_max = (limits.memory_bytes / PAGE_BYTES).min(max.unwrap_or(PAGES_MAX).into());
        (u64::from(min) <= pages_max).then(|| Memory {
            chunks: Vec::new(),
            marks: Vec::new(),
            checksums: Vec::new(),
            revoked: None,
            module: Some(module.clone()),
            pages: min,
            pages_max: pages_max as u32,
            touched: 0,
            touched_max: (limits.touched_bytes / CHUNK_BYTES as u64) as usize,
            checksum: 0,
            declared_max: max,
        })
    }

    /// Its size in bytes.
    pub fn size(&self) -> u64 {
        u64::from(self.pages) * PAGE_BYTES
    }

    /// The total size in bytes of the chunks that have been written.
    pub fn touched_bytes(&self) -> u64 {
        (self.touched * CHUNK_BYTES) as u64
    }

    /// The heap memory of the table of chunks.
    pub(crate) fn table_bytes(&self) -> usize {
        (self.chunks.capacity() + self.checksums.capacity()) * size_of::<usize>()
            + self.marks.capacity()
    }

    /// The total size in bytes of the chunks that [`Chunks::Changed`] selects.
    pub fn changed_bytes(&self) -> u64 {
        (self.marks.iter().filter(|mark| *mark & UNTAKEN != 0).count() * CHUNK_BYTES) as u64
    }

    /// The `length` bytes at `address`, in pieces, without copying them.
    ///
    /// # Errors
    /// [`Trap::MemoryOutOfBounds`].
    pub fn slices(&self, address: u32, length: u32) -> Result<impl Iterator<Item = &[u8]>, Trap> {
        let pieces = self.pieces(address.into(), length as usize)?;
        Ok(pieces.map(|(index, range)| &self.chunk(index)[range]))
    }

    /// Fills `buffer` with the bytes at `address`.
    ///
    /// # Errors
    /// [`Trap::MemoryOutOfBounds`].
    pub fn read(&self, address: u32, mut buffer: &mut [u8]) -> Result<(), Trap> {
        for (index, range) in self.pieces(address.into(), buffer.len())? {
            let (piece, rest) = buffer.split_at_mut(range.len());
            piece.copy_from_slice(&self.chunk(index)[range]);
            buffer = rest;
        }
        Ok(())
    }

    /// Writes `bytes` at `address`.
    ///
    /// # Errors
    /// [`Trap::MemoryOutOfBounds`], [`Trap::MemoryLimit`] or [`Trap::OutOfMemory`]. No byte is written then.
    pub fn write(&mut self, address: u32, mut bytes: &[u8]) -> Result<(), Trap> {
        let pieces = self.pieces(address.into(), bytes.len())?;
        let missing = pieces.clone().filter(|(index, _)| self.written(*index).is_none()).count();
        if missing > self.touched_max - self.touched {
            return Err(Trap::MemoryLimit);
        }
        if missing > 0 {
            pieces.clone().try_for_each(|(index, _)| self.chunk_mut(index).map(drop))?;
        }
        for (index, range) in pieces {
            let (piece, rest) = bytes.split_at(range.len());
            self.chunk_mut(index)?[range].copy_from_slice(piece);
            bytes = rest;
        }
        Ok(())
    }

    /// Puts the module's initial data, or zeros, back into the first written chunk among these, and returns
    /// its index. Data beyond [`INITIAL_DATA_END`] is not known here.
    pub fn reset_chunk(&mut self, mut indices: Range<usize>) -> Option<usize> {
        let index = indices.find(|index| self.written(*index).is_some())?;
        let initial = *self.initial(index).unwrap_or(&ZEROS);
        // One that is the same need not be sent again in a migration.
        if *self.written(index)? != initial {
            *self.written_mut(index)? = initial;
        }
        Some(index)
    }

    pub(crate) fn pages(&self) -> u32 {
        self.pages
    }

    pub(crate) fn touched_chunks(&self) -> usize {
        self.touched
    }

    /// Adds pages and returns the previous number, or `None` if that exceeds the maximum.
    pub(crate) fn grow(&mut self, pages: u32) -> Option<u32> {
        let grown = self.pages.checked_add(pages).filter(|grown| *grown <= self.pages_max)?;
        Some(core::mem::replace(&mut self.pages, grown))
    }

    #[inline]
    pub(crate) fn check(&self, address: u64, length: u64) -> Result<(), Trap> {
        if address + length <= self.size() { Ok(()) } else { Err(Trap::MemoryOutOfBounds) }
    }

    /// A range of addresses as chunks and ranges within them.
    fn pieces(
        &self,
        address: u64,
        length: usize,
    ) -> Result<impl Iterator<Item = (usize, Range<usize>)> + Clone + use<>, Trap> {
        self.check(address, length as u64)?;
        let mut next = address as usize;
        let end = address as usize + length;
        Ok(core::iter::from_fn(move || {
            let index = next / CHUNK_BYTES;
            let offset = next % CHUNK_BYTES;
            let length = (end - next).min(CHUNK_BYTES - offset);
            next += length;
            (length > 0).then_some((index, offset..offset + length))
        }))
    }

    /// A chunk that has been written. Such a chunk is always within bounds.
    #[inline(always)]
    pub(crate) fn written(&self, index: usize) -> Option<&Bytes> {
        Some(&self.chunks.get(index)?.as_ref()?[0].0)
    }

    /// A chunk that has been written, which is marked as dirty.
    #[inline(always)]
    pub(crate) fn written_mut(&mut self, index: usize) -> Option<&mut Bytes> {
        let [Page(bytes)] = &mut **self.chunks.get_mut(index)?.as_mut()?;
        *self.marks.get_mut(index)? = WRITTEN;
        Some(bytes)
    }

    /// A chunk of the module's image. Such a chunk is always within bounds.
    #[inline(always)]
    fn initial(&self, index: usize) -> Option<&Bytes> {
        Some(&self.module.as_ref()?.image.get(index)?.as_ref()?[0].0)
    }

    /// The current contents of a chunk; the caller checks the bounds.
    #[inline(always)]
    pub(crate) fn chunk(&self, index: usize) -> &Bytes {
        self.written(index).or_else(|| self.initial(index)).unwrap_or(&ZEROS)
    }

    /// A chunk for writing; the caller checks the bounds.
    #[inline]
    fn chunk_mut(&mut self, index: usize) -> Result<&mut Bytes, Trap> {
        if self.written(index).is_none() {
            self.allocate(index)?;
        }
        self.written_mut(index).ok_or(Trap::Internal)
    }

    #[cold]
    #[inline(never)]
    fn allocate(&mut self, index: usize) -> Result<(), Trap> {
        if self.touched >= self.touched_max {
            return Err(Trap::MemoryLimit);
        }
        if index >= self.chunks.len() {
            let length = (index + 1 + index / 8).min(self.chunks_max());
            heap::extend_to(&mut self.checksums, length.div_ceil(GROUP_CHUNKS))?;
            heap::extend_to(&mut self.marks, length)?;
            heap::extend_to(&mut self.chunks, length)?;
        }
        if let group @ None = &mut self.checksums[index / GROUP_CHUNKS] {
            *group = Some(heap::boxed([0; GROUP_CHUNKS])?);
        }
        self.chunks[index] = Some(heap::boxed(Page(*self.chunk(index)))?);
        self.touched += 1;
        self.revoke(index);
        Ok(())
    }

    /// Begins or ends noting the chunks whose [pages](Memory::page) change in a way that a mapping must
    /// follow.
    pub(crate) fn track_mappings(&mut self, owner: Option<usize>) {
        self.revoked =
            owner.map(|owner| Revoked { owner, indices: Vec::new(), is_incomplete: false });
    }

    fn revoke(&mut self, index: usize) {
        let Some(Revoked { indices, is_incomplete, .. }) = &mut self.revoked else { return };
        // Without a run in between, snapshots could revoke the same chunks again and again.
        if indices.len() > 2 * self.touched {
            indices.sort_unstable();
            indices.dedup();
        }
        match heap::reserve(indices, 1) {
            Ok(()) => indices.push(index as u32),
            Err(OutOfMemory) => *is_incomplete = true,
        }
    }

    /// The next chunk that must be mapped again before compiled code runs. Fails if some are not known.
    pub(crate) fn poll_revoked(&mut self, owner: usize) -> Result<Option<usize>, OutOfMemory> {
        let revoked = self
            .revoked
            .as_mut()
            .filter(|it| it.owner == owner && !it.is_incomplete)
            .ok_or(OutOfMemory)?;
        Ok(revoked.indices.pop().map(|index| index as usize))
    }

    /// What a sandbox may map for a chunk; `None` for zeros. The page lives as long as the memory.
    pub(crate) fn page(&mut self, index: usize) -> Option<(NonNull<u8>, Access)> {
        match self.chunks.get_mut(index).and_then(Option::as_mut) {
            Some(chunk) => {
                let access =
                    if self.marks[index] == WRITTEN { Access::Write } else { Access::Read };
                Some((NonNull::from(&mut **chunk).cast(), access))
            }
            None => Some((NonNull::from(self.initial(index)?).cast(), Access::Read)),
        }
    }

    fn chunks_max(&self) -> usize {
        self.pages_max as usize * (PAGE_BYTES as usize / CHUNK_BYTES)
    }

    /// Fills a range that is within bounds, up to the end of its first chunk. Returns the length filled.
    pub(crate) fn fill_step(&mut self, to: usize, byte: u8, length: usize) -> Result<usize, Trap> {
        let index = to / CHUNK_BYTES;
        let offset = to % CHUNK_BYTES;
        let length = length.min(CHUNK_BYTES - offset);
        // `calloc` should not make untouched memory count as touched.
        if byte != 0 || self.written(index).is_some() || self.initial(index).is_some() {
            self.chunk_mut(index)?[offset..offset + length].fill(byte);
        }
        Ok(length)
    }

    /// Copies bytes from within one chunk to within one chunk. Both are within bounds.
    pub(crate) fn copy_step(&mut self, to: usize, from: usize, length: usize) -> Result<(), Trap> {
        let index = to / CHUNK_BYTES;
        let offset = to % CHUNK_BYTES;
        let source = from % CHUNK_BYTES..from % CHUNK_BYTES + length;
        let bytes = self.chunk_mut(index)?;
        if index == from / CHUNK_BYTES {
            bytes.copy_within(source, offset);
        } else if let Some(mut chunk) = self.chunks[index].take() {
            let source = &self.chunk(from / CHUNK_BYTES)[source];
            chunk[0].0[offset..offset + length].copy_from_slice(source);
            self.chunks[index] = Some(chunk);
        }
        Ok(())
    }

    /// The first selected chunk from index `from` on. It is hashed, and no longer counts as changed.
    pub(crate) fn take(&mut self, which: Chunks, from: usize) -> Option<(usize, &Bytes)> {
        let skipped = match which {
            Chunks::All => self.chunks.get(from..)?.iter().position(Option::is_some),
            Chunks::Changed => self.marks.get(from..)?.iter().position(|mark| mark & UNTAKEN != 0),
        };
        let index = from + skipped?;
        self.hash(index);
        self.marks[index] = 0;
        Some((index, self.written(index)?))
    }

    /// Replaces a chunk, which may lie beyond the current size but not beyond the maximum.
    pub(crate) fn restore(&mut self, index: usize, bytes: &Bytes) -> Result<(), Trap> {
        if index >= self.chunks_max() {
            return Err(Trap::MemoryOutOfBounds);
        }
        *self.chunk_mut(index)? = *bytes;
        self.take(Chunks::All, index);
        Ok(())
    }

    /// Whether all written chunks lie within the current size.
    pub(crate) fn is_within_bounds(&self) -> bool {
        self.chunks.iter().skip(self.size() as usize / CHUNK_BYTES).all(Option::is_none)
    }

    /// Hashes up to `count` chunks whose checksums are outdated, and tells whether that was all of them.
    pub(crate) fn hash_chunks(&mut self, count: usize) -> bool {
        let (mut index, mut hashed) = (0, 0);
        while let Some(skipped) = self.marks[index..].iter().position(|mark| mark & UNHASHED != 0) {
            if hashed == count {
                return false;
            }
            index += skipped;
            hashed += 1;
            self.hash(index);
        }
        true
    }

    /// Updates the checksum of a chunk if that is outdated. The next write has to mark it again.
    fn hash(&mut self, index: usize) {
        if self.marks[index] & UNHASHED != 0
            && let Some(chunk) = &self.chunks[index]
            && let Some(group) = &mut self.checksums[index / GROUP_CHUNKS]
        {
            let checksum = chunk_checksum(index, &chunk[0].0);
            let before = core::mem::replace(&mut group[0][index % GROUP_CHUNKS], checksum);
            self.checksum = self.checksum.wrapping_sub(before).wrapping_add(checksum);
            self.marks[index] &= !UNHASHED;
            self.revoke(index);
        }
    }

    /// The checksum of all written chunks, as they were when they were last hashed.
    pub(crate) fn checksum(&self) -> u64 {
        self.checksum
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Memory({} pages, {} chunks written)", self.pages, self.touched)
    }
}
