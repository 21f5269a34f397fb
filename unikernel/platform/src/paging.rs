//! Makes device registers reachable. `entry.s` maps the first 4 GiB to themselves; registers above that get
//! a place in the GiB that follows, because their own addresses may be those of the kernel's stacks.

use core::ptr::{NonNull, with_exposed_provenance_mut};
use core::sync::atomic::{AtomicU64, Ordering};

use x86_64::structures::paging::PageTableFlags as Flags;

/// Size of the memory that `entry.s` maps to itself.
pub(crate) const MAPPED_BYTES: u64 = 4 << 30;
const PAGE_BYTES: u64 = 2 << 20;

unsafe extern "C" {
    /// The page directory of the fifth GiB, which `entry.s` links and leaves empty.
    safe static boot_window: [AtomicU64; 512];
}

/// The address of `length` bytes of registers; `None` if the processor cannot address them, or there is no
/// room left. Only called by the first processor. The mapping is permanent.
pub(crate) fn map_registers(physical: u64, length: usize) -> Option<NonNull<u8>> {
    let end = physical.checked_add(length as u64)?;
    let address = if end <= MAPPED_BYTES { physical } else { map_high(physical, end)? };
    NonNull::new(with_exposed_provenance_mut(address as usize))
}

fn map_high(start: u64, end: u64) -> Option<u64> {
    let bits =
        raw_cpuid::CpuId::new().get_processor_capacity_feature_info()?.physical_address_bits();
    if end > 1 << bits {
        return None;
    }
    let flags = Flags::PRESENT | Flags::WRITABLE | Flags::HUGE_PAGE | Flags::NO_EXECUTE;
    let flags = flags | Flags::NO_CACHE | Flags::WRITE_THROUGH;
    let first = boot_window.iter().position(|entry| entry.load(Ordering::Relaxed) == 0)?;
    let pages = start / PAGE_BYTES..end.div_ceil(PAGE_BYTES);
    let entries = boot_window.get(first..first + (pages.end - pages.start) as usize)?;
    for (entry, page) in entries.iter().zip(pages) {
        // The entry was absent, so no translation is cached.
        entry.store((page * PAGE_BYTES) | flags.bits(), Ordering::SeqCst);
    }
    Some(MAPPED_BYTES + first as u64 * PAGE_BYTES + start % PAGE_BYTES)
}
