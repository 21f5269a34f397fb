//! Free small blocks that belong to one processor, which takes and returns them in batches.

use core::alloc::Layout;
use core::ptr::NonNull;

use crate::cache::{self, Cache};
use crate::shared::Caller;
use crate::{SharedHeap, block_bytes};

const KEPT_BYTES: usize = 2 * 1024;

/// A further processor's access to a shared heap. It rarely holds the lock, and never while it copies. So the
/// host is unlikely to suspend it at a moment when that makes other processors wait.
///
/// Its blocks are ordinary allocations of the heap, so any processor may free them.
pub struct Reserve<'a> {
    heap: &'a SharedHeap,
    /// Invariant: it has no block of the standby.
    cache: Cache<KEPT_BYTES>,
}

impl<'a> Reserve<'a> {
    /// A bound on the memory that a reserve keeps from others. The heap counts that memory as in use.
    pub const MAX_BYTES: usize = cache::SIZES * (KEPT_BYTES + KEPT_BYTES / 4);

    /// An empty reserve.
    pub const fn new(heap: &'a SharedHeap) -> Reserve<'a> {
        Reserve { heap, cache: Cache::new() }
    }

    /// Like [`SharedHeap::allocate`].
    #[inline]
    pub fn allocate(&mut self, layout: Layout) -> Option<NonNull<u8>> {
        self.cache.take(layout).or_else(|| self.allocate_batch(layout))
    }

    fn allocate_batch(&mut self, layout: Layout) -> Option<NonNull<u8>> {
        let Some(mut heap) = self.heap.lock_patiently(Caller::Worker) else {
            return self.heap.allocate_in_standby(layout, Caller::Worker);
        };
        let first = heap.allocate(layout)?;
        for block in (0..batch(layout)).map_while(|_| heap.allocate(layout)) {
            // SAFETY: nobody else has the block.
            let is_kept = unsafe { self.cache.keep(block, layout) };
            debug_assert!(is_kept, "an empty list has room for a batch");
        }
        Some(first)
    }

    /// Like [`SharedHeap::deallocate`].
    ///
    /// # Safety
    /// It was allocated with this layout by the heap or one of its reserves, and is not used any more.
    #[inline]
    pub unsafe fn deallocate(&mut self, memory: NonNull<u8>, layout: Layout) {
        if self.heap.is_in_standby(memory) {
            // SAFETY: as the caller says.
            return unsafe { self.heap.deallocate(memory, layout) };
        }
        // SAFETY: as the caller says.
        if unsafe { self.cache.keep(memory, layout) } {
            return;
        }
        let Some(mut heap) = self.heap.main.try_lock() else {
            // SAFETY: as the caller says.
            return unsafe { self.heap.main.leave(memory, layout) };
        };
        for block in (0..batch(layout)).map_while(|_| self.cache.take(layout)).chain([memory]) {
            // SAFETY: as the caller says, and the blocks of one list are interchangeable.
            unsafe { heap.deallocate(block, layout) };
        }
    }

    /// Like [`SharedHeap::reallocate`].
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
        let heap = self.heap;
        let is_resized = if cache::is_small(layout) && cache::is_small(new) {
            cache::layout_of_block(layout) == cache::layout_of_block(new)
        } else {
            !heap.is_in_standby(memory)
                && heap.lock_patiently(Caller::Worker).is_some_and(|mut heap| {
                    // SAFETY: as the caller says.
                    unsafe { heap.resize_if_suitable(memory, layout, new) }
                })
        };
        if is_resized {
            return Some(memory);
        }
        let target = self.allocate(new);
        // SAFETY: as the caller says, and the target is new.
        unsafe { heap.relocate(memory, layout, size, target, |it| self.deallocate(it, layout)) }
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
