//! The global allocator: the crate `heap`, with all memory that is not used otherwise.
//!
//! It has memory before the kernel runs, and is used by the kernel as well.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::alloc::{GlobalAlloc, Layout};
use core::cell::UnsafeCell;
use core::mem::MaybeUninit;
use core::ptr::{NonNull, null_mut};
use core::time::Duration;

use base::limits::PROCESSORS_MAX;
pub use heap::{Contention, Status};
use heap::{Reserve, SharedHeap};
use spin::Mutex;
use x86_64::instructions::interrupts;

use crate::clock::Clock;
use crate::processors::current;

/// What a further processor may keep of the heap.
pub(crate) const RESERVE_BYTES: usize = Reserve::MAX_BYTES;
/// The standby has this fraction of the heap, within the bounds below.
const STANDBY_PART: usize = 64;
const STANDBY_MIN_BYTES: usize = 256 << 10;
const STANDBY_MAX_BYTES: usize = 16 << 20;

static HEAP: SharedHeap = SharedHeap::new();
/// By the number of the processor. The first one has no use for its own.
static RESERVES: [OwnReserve; PROCESSORS_MAX] =
    [const { OwnReserve(UnsafeCell::new(Reserve::new(&HEAP))) }; PROCESSORS_MAX];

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
fn with_heap<T>(work: impl FnOnce(&SharedHeap) -> T) -> T {
    // An emulated processor takes long to read its flags.
    let were_enabled = crate::interrupts::may_be_enabled() && interrupts::are_enabled();
    if were_enabled {
        interrupts::disable();
    }
    let result = work(&HEAP);
    if were_enabled {
        interrupts::enable();
    }
    result
}

/// For further processors.
#[inline(never)]
fn with_reserve<T>(work: impl FnOnce(&mut Reserve<'static>) -> T) -> T {
    // SAFETY: the reserve is this processor's, whose interrupts are disabled. `work` does not allocate.
    work(unsafe { &mut *RESERVES[current::number()].0.get() })
}

/// How the heap's lock has affected the processors.
pub fn contention() -> Contention {
    HEAP.contention()
}

/// The usage of the heap, for the first processor. While another one stands still with the heap's lock, this
/// is the previous result.
pub fn status() -> Status {
    static LATEST: Mutex<Status> = Mutex::new(Status { in_use: 0, peak: 0, capacity: 0 });
    let mut latest = LATEST.lock();
    *latest = with_heap(SharedHeap::status).unwrap_or(*latest);
    *latest
}

/// Total size of the heap.
pub fn capacity() -> usize {
    status().capacity
}

/// Prepares the heap for further processors. Returns how many bytes that takes from it.
pub(crate) fn add_standby() -> usize {
    let bytes = (capacity() / STANDBY_PART).clamp(STANDBY_MIN_BYTES, STANDBY_MAX_BYTES);
    let clock = || Duration::from_nanos(Clock::new().now().as_nanos());
    with_heap(|heap| heap.add_standby(bytes, clock));
    bytes
}

/// Memory that is never freed; `None` if there is not enough.
pub(crate) fn permanent(bytes: usize) -> Option<&'static mut [MaybeUninit<u8>]> {
    let mut memory = Vec::<u8>::new();
    memory.try_reserve_exact(bytes).ok()?;
    Some(Box::leak(Box::new(memory)).spare_capacity_mut())
}

/// See [`heap::Heap::widen`].
pub(crate) fn widen(bitmap: &'static mut [u64]) {
    with_heap(|heap| heap.lock().widen(bitmap));
}

/// Adds memory to the heap permanently. Except for a few words, it is not accessed before it is used.
///
/// # Safety
/// It is mapped RAM within the window of the heap, and used by nobody else from now on.
pub(crate) unsafe fn give(start: NonNull<u8>, bytes: usize) {
    // SAFETY: as the caller says.
    with_heap(|heap| unsafe { heap.lock().give(start, bytes) });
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
            with_heap(
                #[inline(always)]
                move |heap| unsafe { heap.deallocate(memory, layout) },
            );
        } else {
            // SAFETY: as above.
            with_reserve(move |reserve| unsafe { reserve.deallocate(memory, layout) });
        }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let Some(memory) = NonNull::new(memory) else { return null_mut() };
        let moved = if current::is_first() {
            // SAFETY: the caller had it from here, with this layout.
            with_heap(
                #[inline(always)]
                move |heap| unsafe { heap.reallocate(memory, layout, size) },
            )
        } else {
            // SAFETY: as above.
            with_reserve(move |reserve| unsafe { reserve.reallocate(memory, layout, size) })
        };
        moved.map_or(null_mut(), NonNull::as_ptr)
    }
}
