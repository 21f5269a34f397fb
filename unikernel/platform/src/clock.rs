//! The clock, based on the processor's time-stamp counter, which is calibrated at boot.

use core::arch::x86_64::_rdtsc;
use core::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use base::Instant;

use crate::power::{self, Exit};
use crate::serial::Serial;
use crate::{calibration, kvm, rtc};

/// Frequency of the time-stamp counter in kHz, and its value at the clock's origin. Set once by `calibrate`.
static TSC_KHZ: AtomicU32 = AtomicU32::new(0);
static TSC_ORIGIN: AtomicU64 = AtomicU64::new(0);

pub(crate) fn tsc() -> u64 {
    // SAFETY: every x86-64 processor has it, and ring 0 may read it.
    unsafe { _rdtsc() }
}

/// Determines the frequency of the counter in kHz, and starts the clock. Called once, at boot. A machine
/// that cannot keep time is stopped.
pub(crate) fn calibrate() -> u32 {
    TSC_ORIGIN.store(tsc(), Ordering::Relaxed);
    kvm::enable();
    let Some(khz) = calibration::tsc_khz() else {
        Serial::new().write_all(b"coterie: the machine has no clock: it needs KVM's, or a PIT\r\n");
        power::exit(Exit::Device)
    };
    TSC_KHZ.store(khz, Ordering::Relaxed);
    khz
}

/// The frequency determined at boot.
pub(crate) fn tsc_khz() -> u32 {
    TSC_KHZ.load(Ordering::Relaxed).max(1)
}

/// The host's date in seconds since 1970, from the real-time clock or else from KVM. `None` if the machine
/// has neither, and while the second changes.
pub fn unix_seconds() -> Option<u64> {
    if rtc::is_present() { rtc::unix_seconds() } else { kvm::unix_seconds() }
}

/// The monotonic clock of the node. Its origin is the start of the image.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Nanoseconds per cycle as a fixed-point number with [`Clock::SHIFT`] fractional bits.
    scale: u64,
    origin: u64,
}

impl Clock {
    /// Thirty-two fractional bits: accurate to a nanosecond for hours, and to parts in 10^9 for ever.
    const SHIFT: u32 = 32;

    /// The clock that boot calibrated.
    pub fn new() -> Clock {
        let origin = TSC_ORIGIN.load(Ordering::Relaxed);
        Clock { scale: (1_000_000 << Clock::SHIFT) / u64::from(tsc_khz()), origin }
    }

    /// The current time.
    pub fn now(&self) -> Instant {
        let cycles = u128::from(tsc().saturating_sub(self.origin));
        Instant::from_nanos(((cycles * u128::from(self.scale)) >> Clock::SHIFT) as u64)
    }

    /// Whether the clock is known to keep running while the hypervisor pauses the machine.
    ///
    /// This is the case if the hypervisor is KVM and reports an invariant counter (Intel SDM 17.17.1): a
    /// guest of KVM reads the processor's own counter, and only the paravirtual clock that KVM derives from
    /// it stops with the machine. QEMU's translator stops the counter, too. For a machine that is restored or
    /// migrated, see [`crate::continuity`].
    pub fn is_continuous(&self) -> bool {
        let power = raw_cpuid::CpuId::new().get_advanced_power_mgmt_info();
        kvm::is_hypervisor() && power.is_some_and(|info| info.has_invariant_tsc())
    }

    /// The value of the counter at `instant`, for a timer that compares with it.
    pub(crate) fn tsc_at(&self, instant: Instant) -> u64 {
        let cycles = (u128::from(instant.as_nanos()) << Clock::SHIFT) / u128::from(self.scale);
        self.origin.saturating_add(u64::try_from(cycles).unwrap_or(u64::MAX))
    }
}

impl Default for Clock {
    fn default() -> Clock {
        Clock::new()
    }
}
