//! Chooses instructions that not every processor has.

use core::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u64};

use raw_cpuid::{CpuId, Hypervisor};
use x86_64::registers::xcontrol::{XCr0, XCr0Flags};

/// Lets checksums, digests and the cipher use the processor's instructions, unless it is emulated: QEMU's
/// translator computes `crc32` bit by bit, and calls a helper for most vector instructions.
pub fn choose() {
    let cpuid = CpuId::new();
    let is_emulated =
        cpuid.get_hypervisor_info().is_some_and(|it| it.identify() == Hypervisor::QEMU);
    if is_emulated || !cpuid.get_feature_info().is_some_and(|it| it.has_sse41() && it.has_sse42()) {
        return;
    }
    // SAFETY: the processor has SSE4.2.
    base::checksum::accelerate(|register, bytes| unsafe { crc32c(register, bytes) });
    if cpuid.get_extended_feature_info().is_some_and(|it| it.has_sha()) {
        cpufeatures::enable_sha();
    }
    if cpuid.get_extended_feature_info().is_some_and(|it| it.has_avx2())
        && cpuid.get_feature_info().is_some_and(|it| it.has_oxsave())
        && XCr0::read().contains(XCr0Flags::AVX)
    {
        // SAFETY: the processor has AVX2, and the kernel has enabled its registers.
        crypto::lanes::accelerate(|state, text| unsafe { chacha20(state, text) });
    }
}

#[target_feature(enable = "avx2")]
fn chacha20(state: &[u32; 16], text: &mut [u8; 512]) {
    crypto::lanes::apply_batch(state, text);
}

#[target_feature(enable = "sse4.2")]
fn crc32c(register: u32, bytes: &[u8]) -> u32 {
    let (words, rest) = bytes.as_chunks();
    let register = words
        .iter()
        .fold(register.into(), |sum, word| _mm_crc32_u64(sum, u64::from_le_bytes(*word)));
    rest.iter().fold(register as u32, |sum, byte| _mm_crc32_u8(sum, *byte))
}
