//! Chooses instructions that not every processor has.

use core::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u64};

use raw_cpuid::{CpuId, Hypervisor};

/// Lets checksums and digests use the processor's instructions for them, unless it is emulated: QEMU's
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
}

#[target_feature(enable = "sse4.2")]
fn crc32c(register: u32, bytes: &[u8]) -> u32 {
    let (words, rest) = bytes.as_chunks();
    let register = words
        .iter()
        .fold(register.into(), |sum, word| _mm_crc32_u64(sum, u64::from_le_bytes(*word)));
    rest.iter().fold(register as u32, |sum, byte| _mm_crc32_u8(sum, *byte))
}
