//! A cache of free small blocks, with a list for each size.
//!
//! Each size has its own limit. With a common limit, blocks of a size that is no longer used would take the
//! place of those that are.

use core::alloc::Layout;
use core::ptr::NonNull;

use talc::base::CHUNK_UNIT;

use crate::{TAG_BYTES, block_bytes};

/// Maximum size of a cached block.
const BLOCK_MAX_BYTES: usize = 512;
/// Number of sizes, which are multiples of [`CHUNK_UNIT`].
pub(crate) const SIZES: usize = BLOCK_MAX_BYTES / CHUNK_UNIT;

/// A free block, which starts with the link to the next one of its size.
struct Free {
    next: Option<NonNull<Free>>,
}

/// The free blocks of one size.
#[derive(Clone, Copy)]
struct List {
    first: Option<NonNull<Free>>,
    count: usize,
}

/// Keeps about `KEPT_BYTES` of each size.
pub(crate) struct Cache<const KEPT_BYTES: usize> {
    lists: [List; SIZES],
}

/// The list for a layout; `None` if such blocks are not cached.
#[inline]
fn size_index(layout: Layout) -> Option<usize> {
    let index = (layout.size() + TAG_BYTES - 1) / CHUNK_UNIT;
    (index < SIZES && layout.align() <= CHUNK_UNIT).then_some(index)
}

/// The layout of the block for an allocation. It is the same for all allocations of one size, so that their
/// blocks are interchangeable.
#[inline]
pub(crate) fn layout_of_block(layout: Layout) -> Layout {
    match size_index(layout) {
        Some(index) => layout_of_index(index),
        None => layout,
    }
}

#[inline]
fn layout_of_index(index: usize) -> Layout {
    let size = (index + 1) * CHUNK_UNIT - TAG_BYTES;
    // SAFETY: the alignment is a power of two, and the size small.
    unsafe { Layout::from_size_align_unchecked(size, CHUNK_UNIT) }
}

/// Whether blocks for this layout are cached.
pub(crate) fn is_small(layout: Layout) -> bool {
    size_index(layout).is_some()
}

impl<const KEPT_BYTES: usize> Cache<KEPT_BYTES> {
    pub(crate) const fn new() -> Self {
        Cache { lists: [List { first: None, count: 0 }; SIZES] }
    }

    /// Takes a cached block for this layout, if there is one.
    #[inline]
    pub(crate) fn take(&mut self, layout: Layout) -> Option<NonNull<u8>> {
        self.take_index(size_index(layout)?)
    }

    #[inline]
    fn take_index(&mut self, index: usize) -> Option<NonNull<u8>> {
        let list = &mut self.lists[index];
        let block = list.first?;
        // SAFETY: what is in a list is free, and begins with its link.
        list.first = unsafe { block.as_ref() }.next;
        list.count -= 1;
        Some(block.cast())
    }

    /// Caches a free block; returns whether there was space for it.
    ///
    /// # Safety
    /// The block was allocated for this layout, and is not used any more.
    #[inline]
    pub(crate) unsafe fn keep(&mut self, block: NonNull<u8>, layout: Layout) -> bool {
        let Some(index) = size_index(layout) else { return false };
        let list = &mut self.lists[index];
        if list.count * (index + 1) * CHUNK_UNIT >= KEPT_BYTES {
            return false;
        }
        let block = block.cast::<Free>();
        // SAFETY: the block is free, aligned, and has room for a link.
        unsafe { block.write(Free { next: list.first }) };
        list.first = Some(block);
        list.count += 1;
        true
    }

    /// Removes any block, and returns it with the layout that it was allocated with.
    pub(crate) fn drain(&mut self) -> Option<(NonNull<u8>, Layout)> {
        (0..SIZES).find_map(|index| Some((self.take_index(index)?, layout_of_index(index))))
    }
}

const _: () = assert!(block_bytes(BLOCK_MAX_BYTES - TAG_BYTES) == BLOCK_MAX_BYTES);
const _: () = assert!(CHUNK_UNIT - TAG_BYTES >= size_of::<Free>());
