//! Runs code in ring 3 until it leaves, and handles what interrupts it.
//!
//! The timer ends code that does not leave. Time alone proves nothing, because the machine may have been
//! paused or starved. So, as the watchdog does, it counts the interrupts that one run takes.
//! Code that is merely slow, because QEMU is translating it, shows its progress in R14.

use base::Duration;
use sandbox::{Outcome, SANDBOX_BYTES};
use x86_64::instructions::interrupts as flag;
use x86_64::registers::control::Cr2;
use x86_64::registers::rflags::{self, RFlags};
use x86_64::structures::idt::InterruptStackFrame;
use x86_64::{PrivilegeLevel, VirtAddr};

use super::processor::{self, BASE, Prepared};
use crate::processors::{PROCESSORS_MAX, current};
use crate::{apic, watchdog};

const TICK: Duration = Duration::from_millis(10);
/// Setting the timer is an exit to the hypervisor, so a run begins with any setting up to this.
const FIRST_TICK_MAX: Duration = Duration::from_millis(100);
/// A run is ended after so many ticks without progress, or after so many in all.
const STALLS_MAX: u32 = 10;
const TICKS_MAX: u32 = 500;
/// The size of the code to which `syscall` leads on each processor.
const ENTRY_BYTES: u64 = 16;

core::arch::global_asm!(
    include_str!("switch.s"),
    processors = const PROCESSORS_MAX,
    entry_bytes = const ENTRY_BYTES,
);

/// What the timer has seen of a run.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    ticks: u32,
    stalls: u32,
    /// R14 at the previous tick.
    counter: i64,
}

impl Progress {
    pub(super) const START: Progress = Progress { ticks: 0, stalls: 0, counter: i64::MAX };
}

unsafe extern "C" {
    fn ring3_enter(address: u64, number: usize, interrupt_stack: *mut u64, has_avx: bool);
    fn ring3_leave(number: usize) -> !;
    static ring3_entries: u8;
}

/// Where `syscall` leads on a processor. No other register tells its number whatever ring 3 has done.
pub(super) fn entry_of(number: usize) -> u64 {
    (&raw const ring3_entries).addr() as u64 + number as u64 * ENTRY_BYTES
}

/// The inverse of [`entry_of`].
pub(super) fn number_of_entry(address: u64) -> Option<usize> {
    Some((address.checked_sub(entry_of(0))? / ENTRY_BYTES) as usize)
}

/// # Safety
/// The state is that of this processor. Ring 3 may do what it likes with all that is mapped for it.
pub(super) unsafe fn run(own: &Prepared, entry: u64, on_fault: u64) -> Outcome {
    let is_watched = own.number == 0 && watchdog::uses_timer();
    if is_watched {
        flag::disable();
    }
    own.on_fault.set(on_fault);
    own.outcome.set(Outcome::Left);
    own.progress.set(Progress::START);
    apic::fire_within(FIRST_TICK_MAX);
    // SAFETY: as the caller says. It returns like any function, with interrupts disabled.
    unsafe { ring3_enter(BASE + entry, own.number, own.interrupt_stack, own.has_avx) };
    own.repair_segments();
    if is_watched {
        flag::enable();
    }
    own.outcome.get()
}

/// The state of this processor if an interrupt has come from ring 3.
#[inline]
fn interrupted(frame: &InterruptStackFrame) -> Option<&'static Prepared> {
    (frame.code_segment.rpl() == PrivilegeLevel::Ring3).then(processor::interrupted).flatten()
}

/// Makes it safe for a handler to ask for the number of its processor.
#[inline]
pub(crate) fn begin_handler(frame: &InterruptStackFrame) {
    interrupted(frame);
}

/// As [`begin_handler`], for an interrupt that can also come right after ring 3 has left, or
/// in the middle of repairing the segments.
pub(crate) fn begin_unmaskable_handler() {
    processor::interrupted().inspect(|own| current::set(own.number));
}

/// Handles the timer, after the end of its interrupt. `counter` is R14. Does not return if that ends a run.
#[inline]
pub(crate) fn handle_tick(frame: &InterruptStackFrame, counter: i64) {
    let Some(own) = interrupted(frame) else { return };
    let Progress { ticks, stalls, counter: before } = own.progress.get();
    let stalls = stalls + u32::from(!(0..before).contains(&counter));
    if stalls >= STALLS_MAX || ticks >= TICKS_MAX {
        kill(own);
    }
    own.progress.set(Progress { ticks: ticks + 1, stalls, counter });
    apic::fire_within(TICK);
}

/// Ends the run if an exception has come from ring 3, and does not return then.
pub(crate) fn handle_exception(frame: &InterruptStackFrame) {
    // Ring 3 can put off a debug exception until after its `syscall` (CVE-2018-8897).
    let is_late =
        number_of_entry(frame.instruction_pointer.as_u64()).is_some_and(|it| it < PROCESSORS_MAX);
    if let Some(own) = if is_late { processor::interrupted() } else { interrupted(frame) } {
        kill(own);
    }
}

/// Sends ring 3 to its handler after its first fault within its sandbox. Returns whether this was one.
pub(crate) fn handle_page_fault(frame: &mut InterruptStackFrame) -> bool {
    let address = Cr2::read_raw().wrapping_sub(BASE);
    let own = interrupted(frame)
        .filter(|it| it.outcome.get() == Outcome::Left && address < SANDBOX_BYTES);
    let Some(own) = own else { return false };
    let instruction = frame.instruction_pointer.as_u64().wrapping_sub(BASE);
    own.outcome.set(Outcome::Faulted { instruction, address });
    // SAFETY: ring 3 may continue anywhere in its sandbox.
    unsafe {
        frame
            .as_mut()
            .update(|it| it.instruction_pointer = VirtAddr::new(BASE + own.on_fault.get()))
    };
    true
}

fn kill(own: &Prepared) -> ! {
    own.outcome.set(Outcome::Killed);
    // SAFETY: a run is in progress, and the handler has nothing to finish. Unlike `syscall`, an interrupt
    // leaves some flags as ring 3 has set them.
    unsafe {
        rflags::write(RFlags::empty());
        ring3_leave(own.number)
    }
}
