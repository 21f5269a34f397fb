//! The local APIC: end of interrupt, interprocessor interrupts, and the one-shot timer. The kernel has
//! enabled that of the first processor.

use core::arch::x86_64::_mm_mfence;
use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::Relaxed;

use base::{Duration, Instant};
use spin::Once;
use x86_64::registers::model_specific::Msr;

use crate::clock::{self, Clock};
use crate::processors::{PROCESSORS_MAX, current};
use crate::{calibration, interrupts};

const APIC_BASE: u32 = 0x1b;
const APIC_BASE_X2APIC: u64 = 1 << 10;
const TSC_DEADLINE: u32 = 0x6e0;

/// Address of the registers in xAPIC mode; `entry.s` maps them.
const XAPIC_REGISTERS: usize = 0xfee0_0000;
/// The MSR of the register at offset 0 in x2APIC mode; each further register is 16 bytes or one MSR further.
const X2APIC_REGISTERS: u32 = 0x800;

/// Offsets of registers (Intel SDM volume 3, table 12-1).
#[derive(Clone, Copy)]
enum Register {
    Id = 0x20,
    TaskPriority = 0x80,
    EndOfInterrupt = 0xb0,
    Spurious = 0xf0,
    CommandLow = 0x300,
    CommandHigh = 0x310,
    TimerVector = 0x320,
    TimerInitialCount = 0x380,
    TimerCurrentCount = 0x390,
    TimerDivide = 0x3e0,
}

const SPURIOUS_ENABLED: u32 = 1 << 8;
const TIMER_TSC_DEADLINE: u32 = 1 << 18;
const TIMER_MASKED: u32 = 1 << 16;
const DIVIDE_BY_1: u32 = 0b1011;

/// Bits of the interrupt command register: delivery pending; level assert.
const COMMAND_PENDING: u32 = 1 << 12;
const COMMAND_ASSERT: u32 = 1 << 14;
/// Its delivery modes, other than that for a vector.
const COMMAND_NMI: u32 = 4 << 8;
const COMMAND_INIT: u32 = 5 << 8;
const COMMAND_STARTUP: u32 = 6 << 8;

/// It is read once, because that is an exit to the hypervisor. The kernel has chosen the mode of the first
/// processor, and the others follow it.
fn is_x2apic() -> bool {
    static IS_X2APIC: Once<bool> = Once::new();
    // SAFETY: every x86-64 processor has this register, and ring 0 may read it.
    *IS_X2APIC.call_once(|| unsafe { Msr::new(APIC_BASE).read() & APIC_BASE_X2APIC != 0 })
}

fn read(register: Register) -> u32 {
    if is_x2apic() {
        let msr = Msr::new(X2APIC_REGISTERS + (register as u32 >> 4));
        // SAFETY: the register exists in x2APIC mode, which is on.
        unsafe { msr.read() as u32 }
    } else {
        let address =
            core::ptr::with_exposed_provenance::<u32>(XAPIC_REGISTERS + register as usize);
        // SAFETY: the registers are mapped there in xAPIC mode.
        unsafe { address.read_volatile() }
    }
}

fn write(register: Register, value: u32) {
    if is_x2apic() {
        let mut msr = Msr::new(X2APIC_REGISTERS + (register as u32 >> 4));
        // SAFETY: the register exists in x2APIC mode, which is on.
        unsafe { msr.write(u64::from(value)) };
    } else {
        let address =
            core::ptr::with_exposed_provenance_mut::<u32>(XAPIC_REGISTERS + register as usize);
        // SAFETY: the registers are mapped there in xAPIC mode.
        unsafe { address.write_volatile(value) };
    }
}

/// Enables the APIC of a further processor, in the mode of the first one, which has already used its own.
pub(crate) fn enable() {
    if is_x2apic() {
        let mut base = Msr::new(APIC_BASE);
        // SAFETY: all processors of a machine support the same modes.
        unsafe { base.write(base.read() | APIC_BASE_X2APIC) };
    }
    write(Register::Spurious, SPURIOUS_ENABLED | u32::from(interrupts::VECTOR_SPURIOUS));
}

/// The APIC ID of this processor.
pub(crate) fn id() -> u8 {
    let register = read(Register::Id);
    if is_x2apic() { register as u8 } else { (register >> 24) as u8 }
}

/// Holds back the interrupts whose vectors have upper four bits of at most `class`.
///
/// CR8 would do the same, but writing it aborts QEMU 10.0 when that emulates the host of a KVM guest.
pub(crate) fn set_priority(class: u8) {
    write(Register::TaskPriority, u32::from(class) << 4);
}

/// Signals the end of the current interrupt.
pub(crate) fn end_of_interrupt() {
    write(Register::EndOfInterrupt, 0);
}

/// Sends an interrupt to another processor.
pub(crate) fn send(apic_id: u8, vector: u8) {
    command(apic_id.into(), COMMAND_ASSERT | u32::from(vector));
}

/// Sends a non-maskable interrupt to another processor.
pub(crate) fn send_nmi(apic_id: u8) {
    command(apic_id.into(), COMMAND_ASSERT | COMMAND_NMI);
}

/// Resets another processor, which then waits for [`send_startup`].
pub(crate) fn send_init(apic_id: u8) {
    command(apic_id.into(), COMMAND_ASSERT | COMMAND_INIT);
}

/// Starts a processor that waits for it, in real mode at the page with this number. Others ignore it.
pub(crate) fn send_startup(apic_id: u8, page: u8) {
    command(apic_id.into(), COMMAND_ASSERT | COMMAND_STARTUP | u32::from(page));
}

/// Writes the interrupt command register (Intel SDM volume 3, section 11.6.1).
fn command(apic_id: u32, low: u32) {
    // What the other processor is to see was written before it is interrupted.
    // SAFETY: the fence has no other effect.
    unsafe { _mm_mfence() };
    if is_x2apic() {
        let mut msr = Msr::new(X2APIC_REGISTERS + (Register::CommandLow as u32 >> 4));
        // SAFETY: the register exists in x2APIC mode, which is on, and takes both halves at once.
        unsafe { msr.write(u64::from(apic_id) << 32 | u64::from(low)) };
        return;
    }
    // Nobody waits for this processor to answer here, and no handler sends a command: no other comes
    // between the halves.
    while read(Register::CommandLow) & COMMAND_PENDING != 0 {
        core::hint::spin_loop();
    }
    write(Register::CommandHigh, apic_id << 24);
    write(Register::CommandLow, low);
}

/// The one-shot timer of this processor. Every access to its registers causes a VM exit, and may wake a
/// thread of the hypervisor, so the timer is only set when it would otherwise fire too late.
#[derive(Debug)]
pub(crate) struct Timer {
    kind: Kind,
}

/// When the timer of a processor fires, in nanoseconds of the clock. Each has its own cache line.
#[repr(align(64))]
struct FiresAt(AtomicU64);

const NEVER: u64 = u64::MAX;

static FIRES_AT: [FiresAt; PROCESSORS_MAX] = [const { FiresAt(AtomicU64::new(0)) }; PROCESSORS_MAX];

impl FiresAt {
    fn own() -> &'static FiresAt {
        &FIRES_AT[current::number() % PROCESSORS_MAX]
    }

    /// It is stored inverted, so that the table is all zeros in the image.
    fn get(&self) -> Instant {
        Instant::from_nanos(!self.0.load(Relaxed))
    }

    fn set(&self, nanos: u64) {
        self.0.store(!nanos, Relaxed);
    }
}

/// For the handler of the timer's interrupt.
pub(crate) fn note_timer_fired() {
    FiresAt::own().set(NEVER);
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// Compares with the time-stamp counter.
    TscDeadline,
    /// Counts down at this rate, in ticks per millisecond.
    Countdown { ticks_per_ms: u64 },
}

/// The kind of the first processor's timer.
static KIND: Once<Kind> = Once::new();

/// Gives the timer of this processor another vector.
pub(crate) fn divert_timer(vector: u8) {
    write(Register::TimerVector, read(Register::TimerVector) & !0xff | u32::from(vector));
}

/// Makes the timer of this processor fire after this time, if any processor has a [`Timer`].
pub(crate) fn fire_in(span: Duration) {
    let clock = Clock::new();
    let now = clock.now();
    KIND.get().inspect(|kind| kind.set(now + span, now, &clock));
}

/// As [`fire_in`], unless it fires by then anyway.
pub(crate) fn fire_within(span: Duration) {
    // Making a clock takes a division.
    static CLOCK: Once<Clock> = Once::new();
    if FiresAt::own().get() > CLOCK.call_once(Clock::new).now() + span {
        fire_in(span);
    }
}

/// Sets up the timer of a further processor like that of the first, whether or not it has a [`Timer`].
pub(crate) fn share_timer_settings() {
    KIND.get().inspect(|kind| kind.configure());
}

impl Timer {
    /// The timer of this processor. It is not set yet.
    pub(crate) fn new() -> Timer {
        let has_deadline =
            raw_cpuid::CpuId::new().get_feature_info().is_some_and(|info| info.has_tsc_deadline());
        let kind = if has_deadline {
            Kind::TscDeadline
        } else {
            let ticks_per_ms = Timer::calibrate();
            write(Register::TimerInitialCount, 0);
            Kind::Countdown { ticks_per_ms }
        };
        kind.configure();
        KIND.call_once(|| kind);
        Timer { kind }
    }

    /// Measures its rate.
    fn calibrate() -> u64 {
        write(Register::TimerVector, TIMER_MASKED);
        write(Register::TimerDivide, DIVIDE_BY_1);
        let start = || write(Register::TimerInitialCount, u32::MAX);
        calibration::countdown_khz(start, || read(Register::TimerCurrentCount), clock::tsc_khz())
            .filter(|khz| *khz > 0)
            .expect("the processor has a timer that counts")
    }

    /// Makes the timer fire once, at `deadline` or earlier. It fires early if the deadline is too far away.
    pub(crate) fn fire_by(&mut self, deadline: Instant, clock: &Clock) {
        let (at, now) = (FiresAt::own().get(), clock.now());
        // A timer that fires too early costs more than setting it again. If it fires in the second half of
        // the remaining time, a heartbeat usually arrives before, which is another opportunity to set it.
        if at > deadline || at.since(now).times(2) < deadline.since(now) {
            self.kind.set(deadline, now, clock);
        }
    }
}

impl Kind {
    fn configure(self) {
        let vector = u32::from(interrupts::VECTOR_TICK);
        if let Kind::Countdown { .. } = self {
            write(Register::TimerDivide, DIVIDE_BY_1);
            return write(Register::TimerVector, vector);
        }
        write(Register::TimerVector, TIMER_TSC_DEADLINE | vector);
        // SAFETY: the fence orders the memory-mapped write above before writes to the deadline's MSR
        // (Intel SDM volume 3, 12.5.4.1).
        unsafe { _mm_mfence() };
    }

    #[inline(always)]
    fn set(self, deadline: Instant, now: Instant, clock: &Clock) {
        FiresAt::own().set(deadline.as_nanos());
        match self {
            Kind::TscDeadline => {
                // SAFETY: the MSR exists, as the processor said.
                unsafe { Msr::new(TSC_DEADLINE).write(clock.tsc_at(deadline)) };
            }
            Kind::Countdown { ticks_per_ms } => {
                let nanos = deadline.since(now).as_nanos();
                let ticks = u128::from(nanos) * u128::from(ticks_per_ms) / 1_000_000;
                let ticks = u32::try_from(ticks).unwrap_or(u32::MAX).max(1);
                write(Register::TimerInitialCount, ticks);
            }
        }
    }
}
