//! The heap of the image: an allocator with little fragmentation that reports its usage.
//!
//! It is based on [talc](https://docs.rs/talc), which merges neighbouring free blocks, so that memory can be
//! reused for any size. Three things are added:
//!
//! - Small blocks are kept apart from large ones (`areas`), so that small long-lived blocks do not fragment
//!   the space for large ones.
//! - Whole pages are allocated in groups (`pages`), so that their alignment wastes next to nothing.
//! - A few free small blocks of each size are cached (`cache`), because most allocations are small and
//!   short-lived, and then take only twenty instructions.
//!
//! A [`Heap`] has no lock. Processors use a [`SharedHeap`], and a [`Reserve`] lets a processor take the lock
//! of that less often.
#![no_std]

mod areas;
mod arena;
mod cache;
mod pages;
mod reserve;
mod shared;

use core::alloc::Layout;
use core::ptr::NonNull;

use areas::Areas;
pub use areas::bitmap_words;
use cache::Cache;
pub use reserve::Reserve;
pub use shared::{Contention, PATIENCE, SharedHeap};
use talc::base::CHUNK_UNIT;

/// Overhead that talc adds to each block.
const TAG_BYTES: usize = size_of::<usize>();
/// Maximum amount of memory cached per size: what a burst of commands allocates and frees.
const CACHED_BYTES: usize = 32 * 1024;

/// An allocator for the memory that it is given.
pub struct Heap {
    cache: Cache<CACHED_BYTES>,
    areas: Areas,
    status: Status,
}

// SAFETY: the heap owns the memory that its pointers point to, which has no ties to a thread.
unsafe impl Send for Heap {}

/// Usage of a heap, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// Allocated memory, including the overhead of each block.
    pub in_use: usize,
    /// Highest value of `in_use` so far.
    pub peak: usize,
    /// Total memory of the heap.
    pub capacity: usize,
}

impl Default for Heap {
    fn default() -> Heap {
        Heap::new()
    }
}

impl Heap {
    /// Creates a heap without memory: every allocation fails.
    pub const fn new() -> Heap {
        Heap {
            cache: Cache::new(),
            areas: Areas::new(),
            status: Status { in_use: 0, peak: 0, capacity: 0 },
        }
    }

    /// Lets the memory of the heap lie further apart. `bitmap` has [`bitmap_words`] for the new window.
    ///
    /// # Panics
    /// If the heap has memory already, or the bitmap has another length.
    pub fn widen(&mut self, bitmap: &'static mut [u64]) {
        self.areas.widen(bitmap);
    }

    /// Adds memory to the heap permanently. Except for a few words, it is not accessed before it is
    /// allocated.
    ///
    /// # Safety
    /// Nobody else uses the memory from now on, and all memory of a heap is within its window: 4 GiB, unless
    /// [`Heap::widen`] was called.
    pub unsafe fn give(&mut self, start: NonNull<u8>, bytes: usize) {
        // SAFETY: as the caller says.
        if unsafe { self.areas.give(start, bytes) } {
            self.status.capacity += bytes;
        }
    }

    /// The current usage.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Allocates memory, or returns `None` if there is not enough. The size must not be zero.
    #[inline]
    pub fn allocate(&mut self, layout: Layout) -> Option<NonNull<u8>> {
        let memory = match self.cache.take(layout) {
            Some(memory) => memory,
            None => self.allocate_uncached(layout)?,
        };
        self.status.in_use += block_bytes(layout.size());
        if self.status.in_use > self.status.peak {
            self.status.peak = self.status.in_use;
        }
        Some(memory)
    }

    /// Frees memory.
    ///
    /// # Safety
    /// It was allocated by this heap with this layout, and is not used any more.
    #[inline]
    pub unsafe fn deallocate(&mut self, memory: NonNull<u8>, layout: Layout) {
        self.status.in_use -= block_bytes(layout.size());
        // SAFETY: as the caller says.
        if !unsafe { self.cache.keep(memory, layout) } {
            // SAFETY: as the caller says.
            unsafe { self.areas.deallocate(memory, cache::layout_of_block(layout)) };
        }
    }

    /// Resizes an allocation, and returns its new address; `None` if there is not enough memory, in which
    /// case it is unchanged. The new size must not be zero.
    ///
    /// # Safety
    /// It was allocated by this heap with this layout, and the old address is not used any more.
    pub unsafe fn reallocate(
        &mut self,
        memory: NonNull<u8>,
        layout: Layout,
        size: usize,
    ) -> Option<NonNull<u8>> {
        let new_layout = Layout::from_size_align(size, layout.align()).ok()?;
        // SAFETY: as the caller says.
        if unsafe { self.resize_if_suitable(memory, layout, new_layout) } {
            return Some(memory);
        }
        let Some(moved) = self.allocate(new_layout) else {
            // A block can always become shorter where it is.
            // SAFETY: as the caller says.
            let is_resized =
                size < layout.size() && unsafe { self.resize(memory, layout, new_layout) };
            return is_resized.then_some(memory);
        };
        // SAFETY: both are as long as the shorter size, and the new one was free until now.
        unsafe { moved.copy_from_nonoverlapping(memory, layout.size().min(size)) };
        // SAFETY: as the caller says.
        unsafe { self.deallocate(memory, layout) };
        Some(moved)
    }

    /// Like [`Heap::resize`], but leaves a block unchanged if its new size belongs in another area.
    ///
    /// # Safety
    /// As there.
    #[inline]
    unsafe fn resize_if_suitable(&mut self, memory: NonNull<u8>, old: Layout, new: Layout) -> bool {
        let (old_block, new_block) = (cache::layout_of_block(old), cache::layout_of_block(new));
        // SAFETY: as the caller says.
        old_block == new_block
            || Areas::may_stay(old_block, new_block) && unsafe { self.resize(memory, old, new) }
    }

    /// Changes the size of an allocation without moving it. Returns whether there was room.
    ///
    /// # Safety
    /// It was allocated by this heap with the `old` layout, which has the alignment of the `new` one.
    #[inline]
    unsafe fn resize(&mut self, memory: NonNull<u8>, old: Layout, new: Layout) -> bool {
        let (block, size) = (cache::layout_of_block(old), cache::layout_of_block(new).size());
        // SAFETY: as the caller says, with the layout that the block has.
        let is_resized = unsafe { self.areas.resize(memory, block, size) };
        if is_resized {
            self.status.in_use += block_bytes(new.size());
            self.status.in_use -= block_bytes(old.size());
            self.status.peak = self.status.peak.max(self.status.in_use);
        }
        is_resized
    }

    /// Allocates a block without the cache. If there is not enough memory, the cached blocks are first merged
    /// with their neighbours.
    #[inline(never)]
    fn allocate_uncached(&mut self, layout: Layout) -> Option<NonNull<u8>> {
        let layout = cache::layout_of_block(layout);
        self.areas.allocate(layout).or_else(|| {
            while let Some((memory, layout)) = self.cache.drain() {
                // SAFETY: it was allocated with this layout, and the cache has forgotten it.
                unsafe { self.areas.deallocate(memory, layout) };
            }
            self.areas.release_spare();
            self.areas.allocate(layout)
        })
    }
}

/// The memory that an allocation takes.
#[inline]
const fn block_bytes(size: usize) -> usize {
    (size + TAG_BYTES).next_multiple_of(CHUNK_UNIT)
}
