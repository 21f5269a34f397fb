//! Determines the frequency of the time-stamp counter: from the processor, from KVM, or by measurement. The
//! frequency of the APIC timer is measured with it.
//!
//! The measurements tolerate a host that is busy with other work: between two readings this does not matter,
//! and a reading that was interrupted is detected by its duration.

use x86_64::instructions::port::Port;

use crate::clock::tsc;
use crate::kvm;

/// The frequency of the counter in kHz, from the most reliable source of the machine, if it has any.
pub(crate) fn tsc_khz() -> Option<u32> {
    let sources = [from_processor, kvm::tsc_khz, from_pit];
    sources.into_iter().find_map(|source| source().filter(|khz| *khz > 0))
}

/// From CPUID leaf 0x15, or the hypervisor's timing leaf 0x40000010.
fn from_processor() -> Option<u32> {
    let cpuid = raw_cpuid::CpuId::new();
    let from_crystal =
        cpuid.get_tsc_info().and_then(|info| info.tsc_frequency()).map(|hz| hz / 1_000);
    let from_hypervisor =
        || cpuid.get_hypervisor_info().and_then(|info| info.tsc_frequency()).map(u64::from);
    from_crystal.or_else(from_hypervisor).and_then(|khz| u32::try_from(khz).ok())
}

/// The most precise of this many consecutive readings is used.
const READINGS: usize = 16;
/// Maximum number of attempts to get two readings from one countdown.
const COUNTDOWNS_MAX: usize = 20;

/// A counter value, read at some time between two values of the time-stamp counter.
#[derive(Clone, Copy)]
struct Reading {
    ticks: u64,
    before: u64,
    after: u64,
}

impl Reading {
    fn uncertainty(self) -> u64 {
        self.after - self.before
    }

    fn middle(self) -> u64 {
        self.before + self.uncertainty() / 2
    }
}

/// The progress of two counters during the same time.
struct Span {
    cycles: u64,
    ticks: u64,
}

/// Measures between two precise readings, long enough according to `is_long`. `None` if a reading fails.
fn measure(read: impl Fn() -> Option<Reading>, is_long: impl Fn(Span) -> bool) -> Option<Span> {
    let first = sharpest(&read)?;
    let until = |last: Reading| Span {
        cycles: last.middle() - first.middle(),
        ticks: last.ticks - first.ticks,
    };
    while !is_long(until(read()?)) {}
    Some(until(sharpest(&read)?))
}

fn sharpest(read: impl Fn() -> Option<Reading>) -> Option<Reading> {
    let mut sharpest = read()?;
    for _ in 1..READINGS {
        let next = read()?;
        if next.uncertainty() < sharpest.uncertainty() {
            sharpest = next;
        }
    }
    Some(sharpest)
}

/// Time between two readings of the APIC timer, in milliseconds: a thousand times as long as a reading.
const TIMER_APART_MS: u64 = 2;

/// The frequency in kHz of a timer that `start` lets count down once from its maximum, and whose value is
/// `current`.
pub(crate) fn countdown_khz(
    start: impl Fn(),
    current: impl Fn() -> u32,
    tsc_khz: u32,
) -> Option<u64> {
    let read = || {
        let before = tsc();
        let count = current();
        let after = tsc();
        let ticks = u64::from(u32::MAX - count);
        (count > 0).then_some(Reading { ticks, before, after })
    };
    let tsc_khz = u64::from(tsc_khz);
    let span = (0..COUNTDOWNS_MAX).find_map(|_| {
        start();
        measure(read, |span| span.cycles >= TIMER_APART_MS * tsc_khz)
    })?;
    u64::try_from(u128::from(span.ticks) * u128::from(tsc_khz) / u128::from(span.cycles)).ok()
}

/// The PIT's input clock (Intel 8254), in Hz.
const PIT_HZ: u64 = 1_193_182;
/// Initial value of its counter, which is read while it counts down for 55 ms.
const PIT_COUNT: u16 = u16::MAX;
/// Time between two readings, 10 ms: long enough for a precision of 0.1 %, short enough for booting.
const PIT_APART_TICKS: u64 = 11_932;

fn from_pit() -> Option<u32> {
    let span = (0..COUNTDOWNS_MAX).find_map(|_| {
        start_pit();
        measure(pit_reading, |span| span.ticks >= PIT_APART_TICKS)
    })?;
    u32::try_from(span.cycles * PIT_HZ / span.ticks / 1_000).ok()
}

/// Starts the countdown of the PIT.
fn start_pit() {
    let [low, high] = PIT_COUNT.to_le_bytes();
    let (mut command, mut channel0) = (Port::<u8>::new(0x43), Port::<u8>::new(0x40));
    // SAFETY: nobody else uses the PIT at this point. Mode 0 counts down once.
    unsafe {
        command.write(0b0011_0000);
        channel0.write(low);
        channel0.write(high);
    }
}

/// Reads the PIT's counter, or `None` if it has finished, or if there is no PIT.
fn pit_reading() -> Option<Reading> {
    let (mut command, mut channel0) = (Port::<u8>::new(0x43), Port::<u8>::new(0x40));
    // SAFETY: as above. The read-back command latches status and count of channel 0, which are then read in
    // this order. Bit 7 of the status says that the count is over, bit 6 that it has not been loaded yet.
    let (before, after, status, count) = unsafe {
        let before = tsc();
        command.write(0b1100_0010);
        let after = tsc();
        let status = channel0.read();
        let count = u16::from_le_bytes([channel0.read(), channel0.read()]);
        (before, after, status, count)
    };
    let ticks = if status & 0b0100_0000 == 0 { u64::from(PIT_COUNT - count) } else { 0 };
    // The other bits repeat the command. A port without a device reads as all ones, or as zero.
    (status & 0b1011_1111 == 0b0011_0000).then_some(Reading { ticks, before, after })
}
