//! Free small blocks that belong to one processor, which takes and returns them in batches.

use core::alloc::Layout;
use core::ptr::NonNull;

use spin::Mutex;

use crate::cache::{self, Cache};
use crate::{Heap, block_bytes};

const KEPT_BYTES: usize = 2 * 1024;

/// One processor's access to a shared heap. It rarely holds the lock, and never while it copies. So the host
/// is unlikely to suspend it at a moment when that makes other processors wait.
///
/// Its blocks are ordinary allocations of the heap, so any processor may free them.
pub struct Reserve<'a> {
    heap: &'a Mutex<Heap>,
    cache: Cache<KEPT_BYTES>,
}

impl<'a> Reserve<'a> {
    /// A bound on the memory that a reserve keeps from others. The heap counts that memory as in use.
    pub const MAX_BYTES: usize = cache::SIZES * (KEPT_BYTES + KEPT_BYTES / 4);

    /// An empty reserve.
    pub const fn new(heap: &'a Mutex<Heap>) -> Reserve<'a> {
        Reserve { heap, cache: Cache::new() }
    }

    /// Like [`Heap::allocate`].
    #[inline]
    pub fn allocate(&mut self, layout: Layout) -> Option<NonNull<u8>> {
        self.cache.take(layout).or_else(|| self.allocate_batch(layout))
    }

    fn allocate_batch(&mut self, layout: Layout) -> Option<NonNull<u8>> {
        let mut heap = self.heap.lock();
        let first = heap.allocate(layout)?;
        for block in (0..batch(layout)).map_while(|_| heap.allocate(layout)) {
            // SAFETY: nobody else has the block.
            let is_kept = unsafe { self.cache.keep(block, layout) };
            debug_assert!(is_kept, "an empty list has room for a batch");
        }
        Some(first)
    }

    /// Like [`Heap::deallocate`].
    ///
    /// # Safety
    /// It was allocated with this layout by the heap or one of its reserves, and is not used any more.
    #[inline]
    pub unsafe fn deallocate(&mut self, memory: NonNull<u8>, layout: Layout) {
        // SAFETY: as the caller says.
        if unsafe { self.cache.keep(memory, layout) } {
            return;
        }
        let mut heap = self.heap.lock();
        for block in (0..batch(layout)).map_while(|_| self.cache.take(layout)).chain([memory]) {
            // SAFETY: as the caller says, and the blocks of one list are interchangeable.
            unsafe { heap.deallocate(block, layout) };
        }
    }

    /// Like [`Heap::reallocate`].
    ///
    /// # Safety
    /// As for [`Reserve::deallocate`], unless it returns `None`.
    pub unsafe fn reallocate(
        &mut self,
        memory: NonNull<u8>,
        layout: Layout,
        size: usize,
    ) -> Option<NonNull<u8>> {
        let new = Layout::from_size_align(size, layout.align()).ok()?;
        let is_resized = if cache::is_small(layout) && cache::is_small(new) {
            cache::layout_of_block(layout) == cache::layout_of_block(new)
        } else {
            // SAFETY: as the caller says.
            unsafe { self.heap.lock().resize_if_suitable(memory, layout, new) }
        };
        if is_resized {
            return Some(memory);
        }
        let Some(moved) = self.allocate(new) else {
            // SAFETY: as the caller says.
            return unsafe { self.heap.lock().reallocate(memory, layout, size) };
        };
        // SAFETY: both are as long as the shorter size, and the new one was free until now.
        unsafe { moved.copy_from_nonoverlapping(memory, layout.size().min(size)) };
        // SAFETY: as the caller says.
        unsafe { self.deallocate(memory, layout) };
        Some(moved)
    }
}

impl Drop for Reserve<'_> {
    fn drop(&mut self) {
        let mut heap = self.heap.lock();
        while let Some((block, layout)) = self.cache.drain() {
            // SAFETY: it is a free block of this layout, and the cache has forgotten it.
            unsafe { heap.deallocate(block, layout) };
        }
    }
}

/// The number of further blocks that move together with one. Half a list, so that no sequence of calls takes
/// the lock each time.
fn batch(layout: Layout) -> usize {
    if cache::is_small(layout) { KEPT_BYTES / 2 / block_bytes(layout.size()) } else { 0 }
}
