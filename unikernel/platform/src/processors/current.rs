//! Tells a processor its own number, through the base of its segment FS. The image has no thread-local data
//! that would need that.

use core::arch::asm;
use core::sync::atomic::{AtomicBool, Ordering};

use x86_64::VirtAddr;
use x86_64::registers::model_specific::FsBase;

use super::PROCESSORS_MAX;

/// Each entry is its own index.
static NUMBERS: [u8; PROCESSORS_MAX] = {
    let (mut numbers, mut index) = ([0; PROCESSORS_MAX], 0);
    while index < PROCESSORS_MAX {
        numbers[index] = index as u8;
        index += 1;
    }
    numbers
};
static IS_SET: AtomicBool = AtomicBool::new(false);

/// Gives this processor its number. The first one begins.
pub(crate) fn set(number: usize) {
    FsBase::write(VirtAddr::from_ptr(&NUMBERS[number]));
    IS_SET.store(true, Ordering::Relaxed);
}

/// The number of this processor. Before [`set`], it is arbitrary.
#[inline]
pub(crate) fn number() -> usize {
    let number: usize;
    // SAFETY: the base is in `NUMBERS`, or else 0, which is mapped as well.
    unsafe {
        asm!("movzx {:e}, byte ptr fs:[0]", out(reg) number, options(readonly, nostack, preserves_flags))
    };
    number
}

/// Whether this is the processor that has booted. It may ask at any time.
#[inline]
pub(crate) fn is_first() -> bool {
    !IS_SET.load(Ordering::Relaxed) || number() == 0
}
