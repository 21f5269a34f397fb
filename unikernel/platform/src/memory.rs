//! Divides the memory of the machine into the image, the kernel's part, the heap, and an arena at the top
//! that devices can access. The kernel only knows its own part.
//!
//! Memory is identity-mapped, so no address translation is needed.

use core::ops::Range;
use core::ptr::NonNull;
use core::sync::atomic::{AtomicU64, Ordering};

use pool::{PAGE_BYTES, Region};

use crate::{heap, paging};

/// Minimum size of the arena. It contains packet buffers, disk buffers and rings: 512 x 4 KiB, 32 x 64 KiB,
/// and queues, with a margin.
pub const ARENA_MIN_BYTES: u64 = 8 << 20;

/// Maximum size of the arena, on machines with much memory.
const ARENA_MAX_BYTES: u64 = 64 << 20;

/// The arena takes this fraction of the memory, within the limits above. The heap gets what the devices do
/// not use.
const ARENA_PART: u64 = 8;

/// Size of the kernel's part, for page tables and the stack of its task. The heap gets what that leaves.
const KERNEL_BYTES: u64 = 8 << 20;

/// Room for the tables of memory above 4 GiB: a page for each GiB, and the bitmap of the heap.
const HIGH_TABLES_BYTES: u64 = 2 << 20;
const _: () = assert!(
    (paging::MEMORY_END_MAX >> 18)
        + 8 * ::heap::bitmap_words(paging::MEMORY_END_MAX as usize) as u64
        <= HIGH_TABLES_BYTES
);

/// SeaBIOS runs its initialisation right below the memory that it reserves at the top for a while. Its size
/// depends on the version and the machine.
const FIRMWARE_RESERVED_BYTES: [u64; 2] = [256 << 10, 16 << 20];
const FIRMWARE_CODE_BYTES: u64 = 128 << 10;

/// Start of the arena; 0 if there is none, or after it was taken.
static ARENA_START: AtomicU64 = AtomicU64::new(0);
/// Size of the arena. Written before its start.
static ARENA_BYTES: AtomicU64 = AtomicU64::new(0);

/// Maps ranges of RAM above 4 GiB, and gives them to the heap. The tables for that are put at `free`; returns
/// their end.
///
/// # Safety
/// The ranges are whole pages of RAM, and so are [`HIGH_TABLES_BYTES`] at `free`, which `entry.s` maps.
/// Nobody uses them, and the heap has no memory yet.
unsafe fn add_high(ranges: impl Iterator<Item = Range<u64>> + Clone, free: u64) -> u64 {
    let Some(end) = ranges.clone().map(|range| range.end).max() else { return free };
    let count = paging::directories(end);
    let words = ::heap::bitmap_words(end as usize);
    let directories = core::ptr::with_exposed_provenance_mut::<paging::Table>(free as usize);
    // SAFETY: as the caller says; the limit of the memory keeps both within `HIGH_TABLES_BYTES`.
    unsafe {
        let bitmap = directories.add(count).cast::<u64>();
        directories.write_bytes(0, count);
        heap::widen(core::slice::from_raw_parts_mut(bitmap, words));
        for range in ranges {
            paging::map_memory(range.clone(), core::slice::from_raw_parts(directories, count));
            give_to_heap(range.start, range.end);
        }
    }
    free + HIGH_TABLES_BYTES
}

/// Divides the memory after the image, and returns the end of the kernel's part. `high` is the RAM above
/// 4 GiB.
///
/// # Safety
/// The memory is RAM that `entry.s` maps and nobody uses, and this is called once, before the heap has
/// any memory.
pub(crate) unsafe fn divide(
    image_end: u64,
    memory_end: u64,
    high: impl Iterator<Item = Range<u64>> + Clone,
) -> u64 {
    // SAFETY: as the caller says.
    unsafe { erase_firmware_code(image_end, memory_end) };
    let kernel_end = image_end + KERNEL_BYTES;
    let arena_bytes = (memory_end / ARENA_PART).clamp(ARENA_MIN_BYTES, ARENA_MAX_BYTES);
    let arena_start = memory_end.saturating_sub(arena_bytes) & !(PAGE_BYTES as u64 - 1);
    if arena_start <= kernel_end {
        // The error is reported when the arena is taken.
        return memory_end;
    }
    ARENA_BYTES.store(arena_bytes & !(PAGE_BYTES as u64 - 1), Ordering::Relaxed);
    ARENA_START.store(arena_start, Ordering::Relaxed);
    let has_room = arena_start - kernel_end > HIGH_TABLES_BYTES;
    // SAFETY: as the caller says, and neither the kernel nor a device hears of it.
    unsafe { give_to_heap(add_high(high.filter(|_| has_room), kernel_end), arena_start) };
    kernel_end
}

/// Overwrites the code that SeaBIOS has run from what is now free memory.
///
/// QEMU's translator checks each store to a page from which it has translated code, until all of that code is
/// overwritten. A busy object on such a page makes the whole node several times slower.
///
/// # Safety
/// The range is RAM that `entry.s` maps and nobody uses.
unsafe fn erase_firmware_code(start: u64, end: u64) {
    let top = end.next_multiple_of(1 << 20);
    for reserved in FIRMWARE_RESERVED_BYTES {
        let code_end = top.saturating_sub(reserved);
        let code = code_end.saturating_sub(FIRMWARE_CODE_BYTES).max(start)..code_end.min(end & !7);
        for address in code.step_by(size_of::<u64>()) {
            let word = core::ptr::with_exposed_provenance_mut::<u64>(address as usize);
            // SAFETY: it is aligned, and within the range.
            unsafe { word.write_volatile(0) };
        }
    }
}

/// Adds a memory range to the heap.
///
/// # Safety
/// It is mapped RAM, and used by nobody else from now on.
pub(crate) unsafe fn give_to_heap(start: u64, end: u64) {
    let memory = core::ptr::with_exposed_provenance_mut(start as usize);
    if let Some(memory) = NonNull::new(memory) {
        // SAFETY: as the caller says.
        unsafe { heap::give(memory, (end - start) as usize) };
    }
}

/// Adds the unused parts of the arena and of the kernel's memory to the heap. Called once, after all devices
/// have started. Afterwards the kernel has no memory to start a task or to map a page.
pub fn give_rest_to_heap(arena: Option<Region>) {
    if let Some(region) = arena {
        let start = region.base().as_ptr().expose_provenance() as u64;
        // SAFETY: the region was the only owner of its memory, and is forgotten.
        unsafe { give_to_heap(start, start + region.length() as u64) };
        core::mem::forget(region);
    }
    // The kernel does not tell how much it has left. Asking for less and less gets it in the largest pieces.
    for bytes in (1..=KERNEL_BYTES as usize / PAGE_BYTES).rev().map(|pages| pages * PAGE_BYTES) {
        while let Ok(start) = hermit::mm::allocate_physical(bytes) {
            // SAFETY: the pages are in the kernel's part, and it gives them to nobody else.
            unsafe { give_to_heap(start.as_u64(), start.as_u64() + bytes as u64) };
        }
    }
}

/// Takes the arena; `None` after the first call.
pub fn take_arena() -> Option<Region> {
    let start = ARENA_START.swap(0, Ordering::Relaxed);
    let base = NonNull::new(core::ptr::with_exposed_provenance_mut::<u8>(start as usize))?;
    let bytes = ARENA_BYTES.load(Ordering::Relaxed) as usize;
    // SAFETY: the range is RAM, identity-mapped by `entry.s`, left out of the kernel's memory, and given
    // away once: the swap above sees to it.
    Some(unsafe { Region::new(base, bytes, start) })
}

/// Flushes the TLB, although the page tables never change. This helps QEMU's translator: its TLB initially
/// has 256 entries, and only when it is flushed does QEMU consider enlarging it. A node under load uses a
/// thousand pages, and the misses would cost a twentieth of its time. On a real processor this takes a
/// microsecond.
pub fn flush_translations() {
    x86_64::instructions::tlb::flush_all();
}

/// Makes QEMU's translator enlarge its TLB to 2,048 entries, by filling and flushing it three times. An idle
/// node would never do that, and miss in every iteration.
pub fn enlarge_translations() {
    unsafe extern "C" {
        static image_start: u8;
        static image_used_end: u8;
    }
    let image = (&raw const image_start).expose_provenance()..(&raw const image_used_end).addr();
    for _ in 0..3 {
        for page in image.clone().step_by(4096) {
            // SAFETY: the image is mapped, and other processors have had no work that could write to it.
            unsafe { core::ptr::with_exposed_provenance::<u8>(page).read_volatile() };
        }
        flush_translations();
    }
}

// The symbols that the compiler calls to copy, fill or compare memory. They replace its own weak ones.
core::arch::global_asm!(
    ".globl memcpy, memmove, memset, memcmp, bcmp",
    ".set memcpy, {memcpy}",
    ".set memmove, {memmove}",
    ".set memset, {memset}",
    ".set memcmp, {memcmp}",
    ".set bcmp, {memcmp}",
    memcmp = sym mem::coterie_memcmp,
    memcpy = sym mem::coterie_memcpy,
    memmove = sym mem::coterie_memmove,
    memset = sym mem::coterie_memset,
);
