//! Chooses instructions that not every processor has.

use core::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u64};

use raw_cpuid::{CpuId, Hypervisor};
use x86_64::registers::control::{Cr4, Cr4Flags};
use x86_64::registers::xcontrol::{XCr0, XCr0Flags};

/// Lets the cipher, checksums and digests use the processor's instructions. On an emulated processor only the
/// cipher does: QEMU's translator computes `crc32` bit by bit, and calls a helper for those of SHA-256.
pub fn choose() {
    let cpuid = CpuId::new();
    if enable_avx2() {
        // SAFETY: all processors have AVX2, and each enables its registers when it starts.
        unsafe { crypto::enable_avx2() };
    }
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

/// Enables the registers of AVX2 on this processor, if it has them. Nothing needs to save them: there is one
/// task, and no handler of an interrupt uses them.
pub(crate) fn enable_avx2() -> bool {
    let cpuid = CpuId::new();
    // QEMU's translator hangs a processor that enables XSAVE without XSAVEOPT. Real ones with AVX2 have both.
    let is_possible = cpuid.get_feature_info().is_some_and(|it| it.has_xsave() && it.has_avx())
        && cpuid.get_extended_feature_info().is_some_and(|it| it.has_avx2())
        && cpuid
            .get_extended_state_info()
            .is_some_and(|it| it.has_xsaveopt() && it.xcr0_supports_avx_256());
    if is_possible {
        // SAFETY: the processor supports these bits, which only allow more instructions.
        unsafe {
            Cr4::update(|flags| flags.insert(Cr4Flags::OSXSAVE));
            XCr0::write(XCr0Flags::X87 | XCr0Flags::SSE | XCr0Flags::AVX);
        }
    }
    is_possible
}

#[target_feature(enable = "sse4.2")]
fn crc32c(register: u32, bytes: &[u8]) -> u32 {
    let (words, rest) = bytes.as_chunks();
    let register = words
        .iter()
        .fold(register.into(), |sum, word| _mm_crc32_u64(sum, u64::from_le_bytes(*word)));
    rest.iter().fold(register as u32, |sum, byte| _mm_crc32_u8(sum, *byte))
}
