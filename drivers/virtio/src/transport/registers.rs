//! Access to a range of device registers.

use core::ptr::NonNull;

/// A range of mapped registers. All accesses are volatile, and bounds-checked.
#[derive(Debug)]
pub(crate) struct Registers {
    base: NonNull<u8>,
    length: usize,
}

// SAFETY: registers have no ties to a thread, and every access is one instruction of the device's width.
unsafe impl Send for Registers {}

impl Registers {
    /// Wraps `length` bytes at `base`.
    ///
    /// # Safety
    /// The bytes are permanently mapped; accesses affect only the device.
    pub(crate) unsafe fn new(base: NonNull<u8>, length: usize) -> Registers {
        Registers { base, length }
    }

    /// Size of the range.
    pub(crate) fn length(&self) -> usize {
        self.length
    }

    /// A part of the range, for another owner.
    ///
    /// # Panics
    /// If it exceeds the range.
    pub(crate) fn part(&self, offset: usize, length: usize) -> Registers {
        let end = offset.checked_add(length);
        assert!(end.is_some_and(|end| end <= self.length), "the part exceeds the registers");
        // SAFETY: the offset lies inside the window, as just asserted.
        Registers { base: unsafe { self.base.add(offset) }, length }
    }

    fn pointer<T>(&self, offset: usize) -> *mut T {
        let inside = self.length.checked_sub(size_of::<T>());
        assert!(inside.is_some_and(|last| offset <= last), "the access exceeds the registers");
        // SAFETY: the offset lies inside the window, as just asserted.
        let pointer = unsafe { self.base.add(offset) }.as_ptr().cast::<T>();
        assert!(pointer.is_aligned(), "the access is not aligned");
        pointer
    }

    /// Reads the register at `offset` with a single access.
    pub(crate) fn read<T: Register>(&self, offset: usize) -> T {
        // SAFETY: `pointer` gives a mapped, aligned address, and every bit pattern is a `T`.
        unsafe { self.pointer::<T>(offset).read_volatile() }
    }

    /// Writes the register at `offset` with a single access.
    pub(crate) fn write<T: Register>(&self, offset: usize, value: T) {
        // SAFETY: `pointer` gives a mapped, aligned address.
        unsafe { self.pointer::<T>(offset).write_volatile(value) };
    }
}

/// The types of registers.
pub(crate) trait Register: Copy {}

impl Register for u8 {}
impl Register for u16 {}
impl Register for u32 {}
