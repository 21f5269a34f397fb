//! Maps what lies above the first 4 GiB, which `entry.s` maps to themselves. RAM keeps its address. Registers
//! get a place in a window, because their own addresses may be those of the kernel's stacks. So do the stacks
//! of further processors, which need an unmapped page below them.

use alloc::boxed::Box;
use core::mem::MaybeUninit;
use core::ops::Range;
use core::ptr::{NonNull, with_exposed_provenance_mut};
use core::sync::atomic::{AtomicU64, Ordering};

use x86_64::structures::paging::PageTableFlags as Flags;

/// Size of the memory that `entry.s` maps to itself.
pub(crate) const MAPPED_BYTES: u64 = 4 << 30;
/// RAM above this address is not used. It leaves 64 GiB and the hole for devices.
pub(crate) const MEMORY_END_MAX: u64 = 68 << 30;
pub(crate) const PAGE_BYTES: u64 = 2 << 20;
/// What a page directory maps.
const DIRECTORY_BYTES: u64 = 1 << 30;
const WINDOW_START: u64 = 511 * DIRECTORY_BYTES;

/// A table of the page hierarchy.
pub(crate) type Table = [AtomicU64; 512];

/// The memory of one entry in the last table of the hierarchy.
#[repr(align(4096))]
pub(crate) struct SmallPage<T = [u8; 4096]>(T);

unsafe extern "C" {
    /// The table with an entry for each GiB.
    safe static boot_level3: Table;
    /// The page directory of the window, which `entry.s` links and leaves empty.
    safe static boot_window: Table;
}

/// The number of page directories for RAM that ends at this address.
pub(crate) fn directories(end: u64) -> usize {
    end.saturating_sub(MAPPED_BYTES).div_ceil(DIRECTORY_BYTES) as usize
}

/// Maps whole pages of RAM above 4 GiB. `directories` are zeroed pages, the same for all calls.
pub(crate) fn map_memory(range: Range<u64>, directories: &'static [Table]) {
    let table = Flags::PRESENT | Flags::WRITABLE;
    let page = Flags::HUGE_PAGE | Flags::NO_EXECUTE;
    for address in range.step_by(PAGE_BYTES as usize) {
        let directory = &directories[((address - MAPPED_BYTES) / DIRECTORY_BYTES) as usize];
        let entry = &directory[(address % DIRECTORY_BYTES / PAGE_BYTES) as usize];
        entry.store(address | (table | page).bits(), Ordering::SeqCst);
        let link = directory.as_ptr().expose_provenance() as u64 | table.bits();
        boot_level3[(address / DIRECTORY_BYTES) as usize].store(link, Ordering::SeqCst);
    }
}

/// The address of `length` bytes of registers; `None` if the processor cannot address them, or there is no
/// room left. Only called by the first processor. The mapping is permanent.
pub(crate) fn map_registers(physical: u64, length: usize) -> Option<NonNull<u8>> {
    let end = physical.checked_add(length as u64)?;
    let address = if end <= MAPPED_BYTES { physical } else { map_high(physical, end)? };
    NonNull::new(with_exposed_provenance_mut(address as usize))
}

/// Maps a stack of fewer than 512 pages of the heap once more, with nothing below it. Returns its upper end,
/// or `None` if there is no room left. Only called by the first processor. The mapping is permanent.
pub(crate) fn map_stack(pages: &'static mut [MaybeUninit<SmallPage>]) -> Option<u64> {
    let place = first_free_in_window()?;
    let SmallPage(table) = Box::leak(Box::new(SmallPage([const { AtomicU64::new(0) }; 512])));
    let flags = (Flags::PRESENT | Flags::WRITABLE | Flags::NO_EXECUTE).bits();
    for (entry, page) in table.iter().rev().zip(pages.iter_mut().rev()) {
        entry.store(page.as_mut_ptr().expose_provenance() as u64 | flags, Ordering::SeqCst);
    }
    boot_window[place].store(table.as_ptr().expose_provenance() as u64 | flags, Ordering::SeqCst);
    Some(WINDOW_START + (place as u64 + 1) * PAGE_BYTES)
}

fn first_free_in_window() -> Option<usize> {
    boot_window.iter().position(|entry| entry.load(Ordering::Relaxed) == 0)
}

fn map_high(start: u64, end: u64) -> Option<u64> {
    let bits =
        raw_cpuid::CpuId::new().get_processor_capacity_feature_info()?.physical_address_bits();
    if end > 1 << bits {
        return None;
    }
    let flags = Flags::PRESENT | Flags::WRITABLE | Flags::HUGE_PAGE | Flags::NO_EXECUTE;
    let flags = flags | Flags::NO_CACHE | Flags::WRITE_THROUGH;
    let first = first_free_in_window()?;
    let pages = start / PAGE_BYTES..end.div_ceil(PAGE_BYTES);
    let entries = boot_window.get(first..first + (pages.end - pages.start) as usize)?;
    for (entry, page) in entries.iter().zip(pages) {
        // The entry was absent, so no translation is cached.
        entry.store((page * PAGE_BYTES) | flags.bits(), Ordering::SeqCst);
    }
    Some(WINDOW_START + first as u64 * PAGE_BYTES + start % PAGE_BYTES)
}
