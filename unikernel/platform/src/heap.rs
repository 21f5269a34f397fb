//! The global allocator: the crate `heap`, with all memory that is not used otherwise.
//!
//! It has memory before the kernel runs, and is used by the kernel as well.

use core::alloc::{GlobalAlloc, Layout};
use core::cell::UnsafeCell;
use core::ptr::{NonNull, null_mut};
use core::sync::atomic::{AtomicU64, Ordering};

use base::Duration;
use base::limits::PROCESSORS_MAX;
use heap::{Heap, Reserve};
use spin::{Mutex, MutexGuard};
use x86_64::instructions::interrupts;

use crate::clock::Clock;
use crate::processors::current;

/// What a further processor may keep of the heap.
pub(crate) const RESERVE_BYTES: usize = Reserve::MAX_BYTES;

static HEAP: Mutex<Heap> = Mutex::new(Heap::new());
/// By the number of the processor. The first one has no use for its own.
static RESERVES: [OwnReserve; PROCESSORS_MAX] =
    [const { OwnReserve(UnsafeCell::new(Reserve::new(&HEAP))) }; PROCESSORS_MAX];
static WAITED_NS: AtomicU64 = AtomicU64::new(0);

#[global_allocator]
static GLOBAL: Global = Global;

struct Global;

/// A reserve in cache lines of its own.
#[repr(align(128))]
struct OwnReserve(UnsafeCell<Reserve<'static>>);

// SAFETY: only one processor uses each, in `with_reserve`.
unsafe impl Sync for OwnReserve {}

/// For the first processor. The kernel's interrupt handlers may switch tasks until a node disables
/// interrupts for good.
#[inline]
fn with_heap<T>(work: impl FnOnce(&mut Heap) -> T) -> T {
    // An emulated processor takes long to read its flags.
    let were_enabled = crate::interrupts::may_be_enabled() && interrupts::are_enabled();
    if were_enabled {
        interrupts::disable();
    }
    let result = work(&mut HEAP.try_lock().unwrap_or_else(await_heap));
    if were_enabled {
        interrupts::enable();
    }
    result
}

#[cold]
#[inline(never)]
fn await_heap() -> MutexGuard<'static, Heap> {
    let clock = Clock::new();
    let (began, heap) = (clock.now(), HEAP.lock());
    WAITED_NS.fetch_add(clock.now().since(began).as_nanos(), Ordering::Relaxed);
    heap
}

/// For further processors.
#[inline(never)]
fn with_reserve<T>(work: impl FnOnce(&mut Reserve<'static>) -> T) -> T {
    // SAFETY: the reserve is this processor's, whose interrupts are disabled. `work` does not allocate.
    work(unsafe { &mut *RESERVES[current::number()].0.get() })
}

/// How long the first processor has waited for others to unlock the heap.
pub fn waited() -> Duration {
    Duration::from_nanos(WAITED_NS.load(Ordering::Relaxed))
}

/// Allocated bytes, including the allocator's overhead.
pub fn in_use() -> usize {
    with_heap(|heap| heap.status().in_use)
}

/// Highest number of allocated bytes so far.
pub fn peak() -> usize {
    with_heap(|heap| heap.status().peak)
}

/// Total size of the heap.
pub fn capacity() -> usize {
    with_heap(|heap| heap.status().capacity)
}

/// See [`Heap::widen`].
pub(crate) fn widen(bitmap: &'static mut [u64]) {
    with_heap(|heap| heap.widen(bitmap));
}

/// Adds memory to the heap permanently. Except for a few words, it is not accessed before it is used.
///
/// # Safety
/// It is mapped RAM within the window of the heap, and used by nobody else from now on.
pub(crate) unsafe fn give(start: NonNull<u8>, bytes: usize) {
    // SAFETY: as the caller says.
    with_heap(|heap| unsafe { heap.give(start, bytes) });
}

// SAFETY: the heap gives each block to one caller only, with the size and alignment that it asks for.
unsafe impl GlobalAlloc for Global {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let memory = if current::is_first() {
            with_heap(|heap| heap.allocate(layout))
        } else {
            with_reserve(move |reserve| reserve.allocate(layout))
        };
        memory.map_or(null_mut(), NonNull::as_ptr)
    }

    #[inline(never)]
    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        let Some(memory) = NonNull::new(memory) else { return };
        if current::is_first() {
            // SAFETY: the caller had it from here, with this layout.
            with_heap(|heap| unsafe { heap.deallocate(memory, layout) });
        } else {
            // SAFETY: as above.
            with_reserve(move |reserve| unsafe { reserve.deallocate(memory, layout) });
        }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let Some(memory) = NonNull::new(memory) else { return null_mut() };
        let moved = if current::is_first() {
            // SAFETY: the caller had it from here, with this layout.
            with_heap(|heap| unsafe { heap.reallocate(memory, layout, size) })
        } else {
            // SAFETY: as above.
            with_reserve(move |reserve| unsafe { reserve.reallocate(memory, layout, size) })
        };
        moved.map_or(null_mut(), NonNull::as_ptr)
    }
}
