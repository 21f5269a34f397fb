//! The global allocator: the crate `heap`, with all memory that is not used otherwise.
//!
//! It has memory before the kernel runs, and is used by the kernel as well.

use core::alloc::{GlobalAlloc, Layout};
use core::ptr::{NonNull, null_mut};

use spin::Mutex;
use x86_64::instructions::interrupts;

/// The global allocator.
struct Global(Mutex<heap::Heap>);

#[global_allocator]
static HEAP: Global = Global(Mutex::new(heap::Heap::new()));

impl Global {
    /// The kernel's interrupt handlers may switch tasks until a node disables interrupts for good.
    #[inline]
    fn with<T>(&self, work: impl FnOnce(&mut heap::Heap) -> T) -> T {
        // An emulated processor takes long to read its flags.
        let were_enabled = crate::interrupts::may_be_enabled() && interrupts::are_enabled();
        if were_enabled {
            interrupts::disable();
        }
        let result = work(&mut self.0.lock());
        if were_enabled {
            interrupts::enable();
        }
        result
    }
}

/// Allocated bytes, including the allocator's overhead.
pub fn in_use() -> usize {
    HEAP.with(|heap| heap.status().in_use)
}

/// Highest number of allocated bytes so far.
pub fn peak() -> usize {
    HEAP.with(|heap| heap.status().peak)
}

/// Total size of the heap.
pub fn capacity() -> usize {
    HEAP.with(|heap| heap.status().capacity)
}

/// See [`heap::Heap::widen`].
pub(crate) fn widen(bitmap: &'static mut [u64]) {
    HEAP.with(|heap| heap.widen(bitmap));
}

/// Adds memory to the heap permanently. Except for a few words, it is not accessed before it is used.
///
/// # Safety
/// It is mapped RAM within the window of the heap, and used by nobody else from now on.
pub(crate) unsafe fn give(start: NonNull<u8>, bytes: usize) {
    // SAFETY: as the caller says.
    HEAP.with(|heap| unsafe { heap.give(start, bytes) });
}

// SAFETY: the heap gives each block to one caller only, with the size and alignment that it asks for.
unsafe impl GlobalAlloc for Global {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.with(|heap| heap.allocate(layout)).map_or(null_mut(), NonNull::as_ptr)
    }

    #[inline(never)]
    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        if let Some(memory) = NonNull::new(memory) {
            // SAFETY: the caller had it from here, with this layout.
            self.with(|heap| unsafe { heap.deallocate(memory, layout) });
        }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let Some(memory) = NonNull::new(memory) else { return null_mut() };
        // SAFETY: the caller had it from here, with this layout.
        let moved = self.with(|heap| unsafe { heap.reallocate(memory, layout, size) });
        moved.map_or(null_mut(), NonNull::as_ptr)
    }
}
