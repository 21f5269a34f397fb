//! A heap behind a lock, to which blocks can return while another processor holds that lock.

use core::alloc::Layout;
use core::ptr::{NonNull, null_mut};
use core::sync::atomic::{AtomicPtr, Ordering};

use spin::{Mutex, MutexGuard};

use crate::{Heap, cache};

/// The beginning of a free block that the heap has not got back yet.
struct Returned {
    next: *mut Returned,
    layout: Layout,
}

pub(crate) struct Arena {
    /// Whoever locks it directly leaves the `returned` blocks where they are.
    pub(crate) heap: Mutex<Heap>,
    /// A list that is only ever taken as a whole, so a block cannot be mistaken for its earlier self.
    returned: AtomicPtr<Returned>,
}

impl Arena {
    pub(crate) const fn new() -> Arena {
        Arena { heap: Mutex::new(Heap::new()), returned: AtomicPtr::new(null_mut()) }
    }

    /// Locks the heap if nobody else has, and gives it the blocks that have returned meanwhile.
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, Heap>> {
        // Only reading the lock leaves its cache line to the holder.
        let heap = if self.heap.is_locked() { None } else { self.heap.try_lock() };
        heap.map(|heap| self.collect(heap))
    }

    /// Like [`Arena::try_lock`], but waits.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Heap> {
        self.collect(self.heap.lock())
    }

    fn collect<'a>(&self, mut heap: MutexGuard<'a, Heap>) -> MutexGuard<'a, Heap> {
        let mut first = self.returned.swap(null_mut(), Ordering::Acquire);
        while let Some(block) = NonNull::new(first) {
            // SAFETY: `leave` has written it, and the swap has given the list to this processor alone.
            let Returned { next, layout } = unsafe { block.read_unaligned() };
            // SAFETY: as the caller of `leave` has said.
            unsafe { heap.deallocate(block.cast(), layout) };
            first = next;
        }
        heap
    }

    /// Frees a block without waiting for the lock.
    ///
    /// # Safety
    /// As for [`Heap::deallocate`].
    #[inline(always)]
    pub(crate) unsafe fn deallocate(&self, memory: NonNull<u8>, layout: Layout) {
        match self.heap.try_lock() {
            // SAFETY: as the caller says.
            Some(mut heap) => unsafe { heap.deallocate(memory, layout) },
            // SAFETY: as the caller says.
            None => unsafe { self.leave(memory, layout) },
        }
    }

    /// Leaves a free block for a later holder of the lock.
    ///
    /// # Safety
    /// As for [`Heap::deallocate`].
    #[cold]
    #[inline(never)]
    pub(crate) unsafe fn leave(&self, memory: NonNull<u8>, layout: Layout) {
        if cache::layout_of_block(layout).size() < size_of::<Returned>() {
            // Only a block that is shorter than its alignment gets here, and no type has such a layout.
            // SAFETY: as the caller says.
            return unsafe { self.lock().deallocate(memory, layout) };
        }
        let block = memory.cast::<Returned>();
        _ = self.returned.fetch_update(Ordering::Release, Ordering::Relaxed, |next| {
            // SAFETY: the block is free and long enough, and nobody else sees it before the update succeeds.
            unsafe { block.write_unaligned(Returned { next, layout }) };
            Some(block.as_ptr())
        });
    }
}
