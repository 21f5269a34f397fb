//! Sandboxes in ring 3. Their code sees only the pages of its [`Space`], and may do anything there.
//!
//! A processor is prepared when it first runs one, so a node without compiled code pays nothing.

mod processor;
mod space;
pub(crate) mod switch;

use alloc::boxed::Box;

use raw_cpuid::{CpuId, Hypervisor};
use sandbox::{Processor, Sandbox, Sandboxes};
use spin::Once;
use x86_64::registers::model_specific::Msr;

use space::Space;

/// The register in which a processor lists the flaws that it does not have, and the bit for Meltdown (Intel
/// SDM volume 4, table 2-2).
const ARCH_CAPABILITIES: u32 = 0x10a;
const RDCL_NO: u64 = 1;
/// The bit of CPUID leaf 7 which says that the register exists.
const HAS_ARCH_CAPABILITIES: u32 = 1 << 29;

/// The source of sandboxes, after [`Interrupts::install`](crate::interrupts::Interrupts::install).
#[derive(Clone, Copy, Debug)]
pub struct Ring3;

impl Sandboxes for Ring3 {
    fn processor(&self) -> Processor {
        // Each use of CPUID is an exit to the hypervisor.
        static PROCESSOR: Once<Processor> = Once::new();
        *PROCESSOR.call_once(describe_processor)
    }

    fn exit_code(&self) -> &[u8] {
        const SYSCALL: &[u8] = &[0x0f, 0x05];
        SYSCALL
    }

    fn create(&self) -> Option<Box<dyn Sandbox>> {
        Some(Box::new(Space::new().ok()?))
    }
}

fn describe_processor() -> Processor {
    let cpuid = CpuId::new();
    let is_emulated =
        cpuid.get_hypervisor_info().is_some_and(|it| it.identify() == Hypervisor::QEMU);
    let is_amd = cpuid
        .get_vendor_info()
        .is_some_and(|it| matches!(it.as_str(), "AuthenticAMD" | "HygonGenuine"));
    let has_capabilities = cpuid.get_extended_feature_info().is_some()
        && raw_cpuid::cpuid!(7, 0).edx & HAS_ARCH_CAPABILITIES != 0;
    // SAFETY: it is only read if it exists.
    let is_mended =
        has_capabilities && unsafe { Msr::new(ARCH_CAPABILITIES).read() } & RDCL_NO != 0;
    Processor {
        is_emulated,
        has_sse4: cpuid.get_feature_info().is_some_and(|it| it.has_sse41() && it.has_popcnt()),
        // QEMU's translator checks each access before it makes it.
        may_have_meltdown: !(is_emulated || is_amd || is_mended),
    }
}
