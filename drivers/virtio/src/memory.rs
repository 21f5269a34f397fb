//! Memory that is shared between driver and device.

use core::ptr::NonNull;
use core::sync::atomic::{AtomicU8, AtomicU16, AtomicU32, AtomicU64, Ordering};

use pool::Region;

/// A full memory fence: earlier writes become visible before later reads.
///
/// On x86-64, compilers implement `fence(SeqCst)` with a locked instruction that changes nothing. Processors
/// treat that as a fence, but QEMU does not when it emulates a machine with one processor. Newer versions
/// respect `mfence`; 7.2 translates it into nothing. So no wake-up relies on this alone: before a driver
/// sleeps it acknowledges the interrupt line, if there is one, which acts as a fence everywhere, and a device
/// that makes no progress is notified again.
#[inline]
pub(crate) fn full_fence() {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: it only orders accesses to memory, which the compiler does not move across it.
    unsafe {
        core::arch::asm!("mfence", options(nostack, preserves_flags));
    }
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    core::sync::atomic::fence(Ordering::SeqCst);
}

/// A region that a device may write at any time: all accesses of the driver are atomic.
#[derive(Debug)]
pub(crate) struct SharedMemory {
    region: Region,
}

impl SharedMemory {
    /// Takes ownership of `region`, and zeroes it.
    pub(crate) fn new(region: Region) -> SharedMemory {
        let memory = SharedMemory { region };
        memory.clear();
        memory
    }

    /// Size of the region.
    pub(crate) fn length(&self) -> usize {
        self.region.length()
    }

    /// The device address of the byte at `offset`.
    pub(crate) fn device_address(&self, offset: usize) -> u64 {
        self.region.device_address() + offset as u64
    }

    /// Zeroes the region.
    pub(crate) fn clear(&self) {
        for offset in (0..self.region.length()).step_by(size_of::<u64>()) {
            self.u64_at(offset).store(0, Ordering::Relaxed);
        }
    }

    /// The address of a `T` at `offset`.
    ///
    /// # Panics
    /// If it exceeds the region, or is not aligned.
    #[inline]
    fn pointer<T>(&self, offset: usize) -> *mut T {
        let inside = self.region.length().checked_sub(size_of::<T>());
        assert!(inside.is_some_and(|last| offset <= last), "the access exceeds the region");
        assert!(offset.is_multiple_of(align_of::<T>()), "the access is not aligned");
        // SAFETY: the offset lies inside the region, as just asserted.
        unsafe { self.region.base().add(offset) }.as_ptr().cast()
    }

    /// A table of `T` whose first and last entries are at these offsets.
    ///
    /// # Panics
    /// If they exceed the region, or are not aligned.
    pub(crate) fn table<T>(&self, first: usize, last: usize) -> NonNull<T> {
        let _ = self.pointer::<T>(last);
        NonNull::new(self.pointer(first)).expect("a region does not start at zero")
    }

    #[inline]
    pub(crate) fn u8_at(&self, offset: usize) -> &AtomicU8 {
        // SAFETY: `pointer` gives a valid address, and the region is only ever accessed atomically.
        unsafe { AtomicU8::from_ptr(self.pointer(offset)) }
    }

    #[inline]
    pub(crate) fn u16_at(&self, offset: usize) -> &AtomicU16 {
        // SAFETY: `pointer` gives a valid, aligned address, and the region is only ever accessed atomically.
        unsafe { AtomicU16::from_ptr(self.pointer(offset)) }
    }

    #[inline]
    pub(crate) fn u32_at(&self, offset: usize) -> &AtomicU32 {
        // SAFETY: `pointer` gives a valid, aligned address, and the region is only ever accessed atomically.
        unsafe { AtomicU32::from_ptr(self.pointer(offset)) }
    }

    #[inline]
    pub(crate) fn u64_at(&self, offset: usize) -> &AtomicU64 {
        // SAFETY: `pointer` gives a valid, aligned address, and the region is only ever accessed atomically.
        unsafe { AtomicU64::from_ptr(self.pointer(offset)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pool::PAGE_BYTES;

    #[test]
    fn accesses_reach_the_last_byte_and_no_further() {
        let memory = SharedMemory::new(Region::on_heap(PAGE_BYTES));
        memory.u64_at(PAGE_BYTES - 8).store(u64::MAX, Ordering::Relaxed);
        assert_eq!(memory.u8_at(PAGE_BYTES - 1).load(Ordering::Relaxed), 0xff);
        let beyond = std::panic::catch_unwind(|| memory.u16_at(PAGE_BYTES).load(Ordering::Relaxed));
        assert!(beyond.is_err());
        let askew = std::panic::catch_unwind(|| memory.u32_at(2).load(Ordering::Relaxed));
        assert!(askew.is_err());
    }
}
