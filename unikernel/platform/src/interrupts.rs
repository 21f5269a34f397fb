//! Interrupt handling. Interrupts only wake the processor, which then polls the devices.
//!
//! The kernel's interrupt table is copied, and only our vectors and the processor's exceptions are replaced.
//! An exception in ring 0 is a bug: it is reported, and ends the machine.
//!
//! All processors share the table, and each has its own counters.

use alloc::boxed::Box;
use core::fmt::Write;
use core::hint::black_box;
use core::sync::atomic::{AtomicU64, Ordering};

use spin::Once;
use x86_64::structures::idt::{InterruptDescriptorTable, InterruptStackFrame, PageFaultErrorCode};
use x86_64::{VirtAddr, instructions, set_general_handler};

use crate::power::{self, Exit};
use crate::processors::{PROCESSORS_MAX, current, failure};
use crate::ring3::switch;
use crate::screen::Everywhere;
use crate::{apic, ioapic, trial, watchdog};

/// The first vector of the node; lower ones are exceptions and the kernel's lines.
const VECTOR_FIRST: u8 = 0x80;
/// The vector of the serial port.
const VECTOR_SERIAL: u8 = VECTOR_FIRST;
/// The first vector for devices of the first processor.
const VECTOR_DEVICE_FIRST: u8 = VECTOR_FIRST + 1;
/// Number of vectors for devices.
const DEVICE_VECTORS: u8 = 64;
/// The vector for configuration changes of all devices.
const VECTOR_CHANGE: u8 = VECTOR_DEVICE_FIRST + DEVICE_VECTORS;
/// The vector of each processor's timer.
pub(crate) const VECTOR_TICK: u8 = 0xd0;
/// The vector with which devices and other processors wake a processor.
pub(crate) const VECTOR_CALL: u8 = VECTOR_CHANGE + 1;
/// The vector of the first processor's timer while the watchdog uses it.
pub(crate) const VECTOR_WATCHDOG: u8 = VECTOR_TICK + 1;
/// The kernel's vector for an interrupt that was masked on its way to the processor.
pub(crate) const VECTOR_SPURIOUS: u8 = 0x7f;
/// The task priority that masks devices and calls: the upper four bits of their vectors are not above it.
const PRIORITY_DEVICES: u8 = VECTOR_CALL >> 4;
const _: () = assert!(PRIORITY_DEVICES < VECTOR_TICK >> 4);

/// The index of the stack for interrupts that can come while the stack pointer is that of ring 3.
pub(crate) const UNMASKABLE_STACK: u16 = 2;

const NMI: u8 = 2;
const PAGE_FAULT: u8 = 14;
const MACHINE_CHECK: u8 = 18;

/// The interrupt line of COM1.
const LINE_COM1: u32 = 4;

/// Number of interrupts of a processor, except for its timer, and number of timer interrupts. The counters
/// of each processor have their own cache line.
#[repr(align(128))]
struct Counts {
    devices: AtomicU64,
    ticks: AtomicU64,
}

static COUNTS: [Counts; PROCESSORS_MAX] =
    [const { Counts { devices: AtomicU64::new(0), ticks: AtomicU64::new(0) } }; PROCESSORS_MAX];
/// Number of interrupts for configuration changes.
static CHANGES: AtomicU64 = AtomicU64::new(0);
/// Number of interrupts of the serial port.
static SERIAL: AtomicU64 = AtomicU64::new(0);
static TABLE: Once<InterruptDescriptorTable> = Once::new();

/// The interrupts of the node, with vectors that can be assigned.
#[derive(Debug)]
pub struct Interrupts {
    next_vector: u8,
}

/// An interrupt message, which a device writes to signal an interrupt (PCI local bus 3.0, section 6.8.3).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Message {
    /// The address to write to.
    pub address: u64,
    /// The data to write.
    pub data: u32,
}

impl Interrupts {
    /// Disables interrupts, installs the handlers, and unmasks only the line of the serial port.
    ///
    /// # Safety
    /// Called once, on the kernel's first task.
    pub unsafe fn install() -> Interrupts {
        instructions::interrupts::disable();
        current::set(0);
        let table = TABLE.call_once(|| {
            let current = instructions::tables::sidt().base.as_ptr::<InterruptDescriptorTable>();
            // SAFETY: the table that the processor uses now is the kernel's, and complete.
            unsafe {
                let mut table = current.read();
                set_handlers(&mut table);
                table
            }
        });
        table.load();
        ioapic::mask_all();
        ioapic::route(LINE_COM1, VECTOR_SERIAL, apic::id());
        crate::serial::initialize();
        Interrupts { next_vector: VECTOR_DEVICE_FIRST }
    }

    /// Assigns a vector to another device queue; `None` if all are in use.
    fn take_vector(&mut self) -> Option<u8> {
        let vector = self.next_vector;
        (vector < VECTOR_DEVICE_FIRST + DEVICE_VECTORS).then(|| {
            self.next_vector += 1;
            vector
        })
    }

    /// An interrupt message for a device with MSI-X.
    pub fn message(&mut self) -> Option<Message> {
        let vector = self.take_vector()?;
        Some(message_to(apic::id(), vector))
    }

    /// The interrupt message for configuration changes of all devices; see [`changes`].
    pub fn change_message(&self) -> Message {
        message_to(apic::id(), VECTOR_CHANGE)
    }

    /// Unmasks the interrupt line `line`; `None` if the machine has none, or all vectors are in use.
    pub fn line(&mut self, line: u32) -> Option<()> {
        ioapic::route(line, self.take_vector()?, apic::id())
    }

    /// Unmasks a line whose interrupts count among the [`changes`], if the machine has it.
    pub(crate) fn change_line(&self, line: u32) {
        ioapic::route(line, VECTOR_CHANGE, apic::id());
    }
}

fn message_to(apic_id: u8, vector: u8) -> Message {
    Message { address: 0xfee0_0000 | u64::from(apic_id) << 12, data: u32::from(vector) }
}

/// The message that interrupts a processor, which devices can send.
pub(crate) fn call_message(apic_id: u8) -> Message {
    message_to(apic_id, VECTOR_CALL)
}

/// Lets the timer interrupt the caller's work. The interrupts of devices stay pending.
pub(crate) fn admit_only_timer() {
    apic::set_priority(PRIORITY_DEVICES);
    instructions::interrupts::enable();
}

/// Undoes [`admit_only_timer`].
pub(crate) fn admit_all_when_halted() {
    instructions::interrupts::disable();
    apic::set_priority(0);
}

/// Whether the caller may be interrupted by a handler that allocates. After [`Interrupts::install`], there is
/// none.
#[inline]
pub(crate) fn may_be_enabled() -> bool {
    !TABLE.is_completed()
}

/// Installs the handlers on another processor, after [`Interrupts::install`].
pub(crate) fn join() {
    TABLE.get().expect("the first processor has installed them").load();
}

/// Installs the handlers for a processor that runs code in ring 3, and has an [`UNMASKABLE_STACK`].
pub(crate) fn expect_ring_3() {
    static WITH_RING_3: Once<&InterruptDescriptorTable> = Once::new();
    let table = WITH_RING_3.call_once(|| {
        let table = Box::leak(Box::new(TABLE.get().expect("they are installed").clone()));
        // SAFETY: the handlers have the right types, and the task state has these stacks.
        unsafe {
            table.page_fault.set_handler_fn(page_fault).set_stack_index(0);
            let addresses =
                [table.non_maskable_interrupt.handler_addr(), table.debug.handler_addr()];
            table
                .non_maskable_interrupt
                .set_handler_addr(addresses[0])
                .set_stack_index(UNMASKABLE_STACK);
            table.debug.set_handler_addr(addresses[1]).set_stack_index(UNMASKABLE_STACK);
            let address = table.machine_check.handler_addr();
            table.machine_check.set_handler_addr(address).set_stack_index(UNMASKABLE_STACK);
        }
        table
    });
    table.load();
}

fn own_counts() -> &'static Counts {
    &COUNTS[current::number() % PROCESSORS_MAX]
}

/// Number of interrupts of this processor from devices and other processors.
pub(crate) fn devices() -> u64 {
    own_counts().devices.load(Ordering::Relaxed)
}

/// Number of interrupts of this processor: from devices and other processors, and from its timer.
pub fn counts() -> (u64, u64) {
    (devices(), ticks())
}

/// Number of interrupts for configuration changes: a link has changed, a device needs a reset, or a button
/// was pressed.
pub fn changes() -> u64 {
    CHANGES.load(Ordering::Relaxed)
}

/// Number of interrupts of the serial port.
pub fn serial() -> u64 {
    SERIAL.load(Ordering::Relaxed)
}

/// Number of timer interrupts of this processor.
fn ticks() -> u64 {
    own_counts().ticks.load(Ordering::Relaxed)
}

/// # Safety
/// The table is the kernel's: its stack indices are valid.
unsafe fn set_handlers(table: &mut InterruptDescriptorTable) {
    set_general_handler!(table, exception, 0..32);
    // SAFETY: the task state of each processor has stacks at these indices; a fault on an exhausted stack
    // must not push its frame there. The timer's handlers return from an interrupt.
    unsafe {
        let address = table.page_fault.handler_addr();
        table.page_fault.set_handler_addr(address).set_stack_index(0);
        let address = table.general_protection_fault.handler_addr();
        table.general_protection_fault.set_handler_addr(address).set_stack_index(0);
        let address = table.double_fault.handler_addr();
        table.double_fault.set_handler_addr(address).set_stack_index(1);
        table[VECTOR_TICK].set_handler_addr(VirtAddr::from_ptr(with_r14::<false> as *const ()));
        table[VECTOR_WATCHDOG].set_handler_addr(VirtAddr::from_ptr(with_r14::<true> as *const ()));
    }
    for vector in VECTOR_DEVICE_FIRST..VECTOR_DEVICE_FIRST + DEVICE_VECTORS {
        table[vector].set_handler_fn(wake);
    }
    table[VECTOR_SERIAL].set_handler_fn(input);
    table[VECTOR_CHANGE].set_handler_fn(change);
    table[VECTOR_SPURIOUS].set_handler_fn(spurious);
    table[VECTOR_CALL].set_handler_fn(wake);
}

/// Passes R14 to the timer's handler, in the place where an exception has its error code.
#[unsafe(naked)]
unsafe extern "C" fn with_r14<const IS_WATCHED: bool>() {
    core::arch::naked_asm!("push r14", "jmp {}", sym tick::<IS_WATCHED>)
}

/// Runs the work of a handler that has an error code. LLVM leaves the stack of such a handler misaligned for
/// the functions that it calls (llvm-project, pull request 224029).
#[inline(never)]
fn on_aligned_stack(work: impl FnOnce()) {
    /// It needs more than the stack usually guarantees, so the function aligns the stack itself.
    #[repr(align(32))]
    struct Aligned {
        _byte: u8,
    }
    let aligned = Aligned { _byte: 0 };
    work();
    black_box(&aligned);
}

extern "x86-interrupt" fn tick<const IS_WATCHED: bool>(frame: InterruptStackFrame, r14: u64) {
    on_aligned_stack(|| handle_tick::<IS_WATCHED>(&frame, r14));
}

fn handle_tick<const IS_WATCHED: bool>(frame: &InterruptStackFrame, r14: u64) {
    switch::begin_handler(frame);
    own_counts().ticks.fetch_add(1, Ordering::Relaxed);
    apic::note_timer_fired();
    if IS_WATCHED {
        watchdog::handle_timer(frame.instruction_pointer.as_u64());
    }
    apic::end_of_interrupt();
    switch::handle_tick(frame, r14 as i64);
}

extern "x86-interrupt" fn page_fault(mut frame: InterruptStackFrame, code: PageFaultErrorCode) {
    on_aligned_stack(|| {
        if !switch::handle_page_fault(&mut frame) {
            handle_exception(&frame, PAGE_FAULT, Some(code.bits()));
        }
    });
}

/// It must not be acknowledged.
extern "x86-interrupt" fn spurious(_frame: InterruptStackFrame) {}

extern "x86-interrupt" fn wake(frame: InterruptStackFrame) {
    switch::begin_handler(&frame);
    own_counts().devices.fetch_add(1, Ordering::Relaxed);
    apic::end_of_interrupt();
}

extern "x86-interrupt" fn input(_frame: InterruptStackFrame) {
    SERIAL.fetch_add(1, Ordering::Relaxed);
    COUNTS[0].devices.fetch_add(1, Ordering::Relaxed);
    apic::end_of_interrupt();
}

extern "x86-interrupt" fn change(_frame: InterruptStackFrame) {
    CHANGES.fetch_add(1, Ordering::Relaxed);
    // Wakes the processor, which then polls the devices.
    COUNTS[0].devices.fetch_add(1, Ordering::Relaxed);
    apic::end_of_interrupt();
}

#[inline(always)]
fn exception(frame: InterruptStackFrame, vector: u8, error_code: Option<u64>) {
    on_aligned_stack(|| handle_exception(&frame, vector, error_code));
}

/// Reports an exception of the processor, and ends the machine.
fn handle_exception(frame: &InterruptStackFrame, vector: u8, error_code: Option<u64>) {
    switch::begin_unmaskable_handler();
    if !matches!(vector, NMI | MACHINE_CHECK) {
        switch::handle_exception(frame);
    }
    let place = frame.instruction_pointer.as_u64();
    if vector == NMI && current::is_first() {
        failure::take_over();
        if watchdog::handle_alarm(place) || trial::handle_interrupt() {
            return;
        }
    }
    let address = x86_64::registers::control::Cr2::read_raw();
    // Errors are ignored: there is nobody left to report them to.
    let _ = writeln!(
        Everywhere,
        "\ncoterie: fatal: exception {vector} ({}) at {place:#x}, error code {:#x}, address {address:#x}, \
         stack {:#x}",
        exception_name(vector),
        error_code.unwrap_or(0),
        frame.stack_pointer.as_u64(),
    );
    let reason = format_args!("exception {vector} ({}) at {place:#x}", exception_name(vector));
    failure::hand_over(&reason);
    power::report_failure(&reason);
    power::exit(Exit::Exception)
}

fn exception_name(vector: u8) -> &'static str {
    match vector {
        0 => "divide error",
        3 => "breakpoint",
        6 => "invalid opcode",
        8 => "double fault",
        12 => "stack fault",
        13 => "general protection",
        PAGE_FAULT => "page fault",
        MACHINE_CHECK => "machine check",
        _ => "see Intel SDM volume 3, table 6-1",
    }
}
