//! Eight blocks of ChaCha20 at once with AVX2.
//!
//! This is written in assembly for the sake of QEMU's translator. It executes the compiler's byte shuffles
//! one byte at a time, and stalls whenever a vector is used right after it was loaded. With the compiler's
//! code, an emulated processor is hardly faster than without vectors.
#![expect(unsafe_code, reason = "not every processor has these instructions")]

use super::batch::{APPLY_BATCH, BATCH_BYTES, State};

/// What each lane adds to the counter of blocks.
static LANES: [u32; 8] = [0, 1, 2, 3, 4, 5, 6, 7];

/// From now on, ciphers use AVX2 for long texts.
///
/// # Safety
/// Every processor that uses a cipher has AVX2, and its registers are enabled.
pub unsafe fn enable_avx2() {
    // SAFETY: as the caller says.
    APPLY_BATCH.call_once(|| |state, text| unsafe { apply_batch(state, text) });
}

#[unsafe(naked)]
unsafe extern "sysv64" fn apply_batch(state: &State, text: &mut [u8; BATCH_BYTES]) {
    core::arch::naked_asm!(include_str!("avx2.s"), lanes = sym LANES)
}
