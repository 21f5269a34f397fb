//! Power off, reset, and stopping with an exit status for the host.

use alloc::boxed::Box;
use core::fmt::{Display, Write};
use core::sync::atomic::{AtomicPtr, Ordering};

use acpi::{Address, Command};
use base::Duration;
use x86_64::VirtAddr;
use x86_64::instructions::port::Port;
use x86_64::instructions::tables::lidt;
use x86_64::structures::DescriptorTablePointer;

use crate::buttons::{Button, Buttons};
use crate::clock::Clock;
use crate::idle::Idle;
use crate::paging::map_registers;
use crate::processors::failure;
use crate::screen::{Everywhere, Screen};
use crate::serial::Serial;
use crate::{boot, firmware, watchdog};

/// Why the node stops. QEMU's `isa-debug-exit` turns the code v into the exit status 2v + 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// Regular power-off: exit status 0 on machines with ACPI, otherwise 1 + 2 x 15 = 31.
    PowerOff,
    /// Invalid settings on the kernel command line: exit status 33.
    Settings,
    /// A required device is missing or unusable: exit status 35.
    Device,
    /// The disk is unusable: exit status 37.
    Disk,
    /// The processor raised an exception, which is a bug in the image: exit status 39.
    Exception,
}

impl Exit {
    const fn code(self) -> u32 {
        match self {
            Exit::PowerOff => 15,
            Exit::Settings => 16,
            Exit::Device => 17,
            Exit::Disk => 18,
            Exit::Exception => 19,
        }
    }
}

/// How long the reason of a failure stays on the screen.
const LINGER_SECONDS: u64 = 10;

/// The port of QEMU's `isa-debug-exit`.
const DEBUG_EXIT: u16 = 0xf4;
/// For a machine whose tables are missing or do not say how to power off: the registers of QEMU's q35 and pc,
/// of Cloud Hypervisor, and of QEMU's microvm. On q35 the third command only clears status bits.
const USUAL_SOFT_OFF: [Command; 4] = [
    Command::Pm1(Address::Port(0x604), 0x2000),
    Command::Pm1(Address::Port(0xb004), 0x2000),
    Command::Byte(Address::Port(0x600), 0x34),
    Command::Byte(Address::Memory(0xfea0_0200), 0x34),
];
/// The reset control register of all chipsets with PCI; 6 is a full reset.
const RESET_CONTROL: u16 = 0xcf9;
/// The keyboard controller's command port; 0xfe pulses the processor's reset line.
const KEYBOARD_CONTROLLER: u16 = 0x64;

/// Takes the reason of a failure. The rest of the program may have been interrupted anywhere.
pub type FailureHandler = Box<dyn Fn(&dyn Display)>;

/// Null, or a handler that is never freed.
static ON_FAILURE: AtomicPtr<FailureHandler> = AtomicPtr::new(core::ptr::null_mut());

/// Has `handler` called once on the first processor, before a panic, an exception or a hang of any processor
/// ends the machine.
///
/// # Safety
/// The first processor calls this, because the handler need not be `Send`.
pub unsafe fn on_failure(handler: FailureHandler) {
    ON_FAILURE.store(Box::into_raw(Box::new(handler)), Ordering::SeqCst);
}

/// Calls the handler of [`on_failure`], unless it has been called before.
pub(crate) fn report_failure(reason: &dyn Display) {
    let handler = ON_FAILURE.swap(core::ptr::null_mut(), Ordering::SeqCst);
    // SAFETY: the pointer is null or from a box that is never freed, and this is the handler's processor.
    if let Some(handler) = unsafe { handler.as_ref() } {
        handler(reason);
    }
}

/// Stops the machine. Only data on the disk survives.
pub fn exit(exit: Exit) -> ! {
    watchdog::stop();
    Serial::new().flush();
    // SAFETY: the write ends QEMU or, where the device is absent, does nothing.
    let report = || unsafe { Port::<u32>::new(DEBUG_EXIT).write(exit.code()) };
    if exit != Exit::PowerOff {
        report();
        if boot::has_loader() {
            linger(exit != Exit::Exception);
        }
    }
    enter_soft_off();
    report();
    // Firecracker cannot power off, and ends when its guest resets; its users tell Linux so by this word.
    // QEMU would boot again.
    if !firmware::is_present() || boot::has_word(|word| word == "reboot=k") {
        // SAFETY: the write ends or resets the machine, or does nothing.
        unsafe { Port::<u8>::new(KEYBOARD_CONTROLLER).write(0xfe) };
    }
    halt_for_ever()
}

/// Leaves the reason of a failure on the screen for a while, and then starts again: a machine that boots from
/// a disk has no supervisor, and may have another image. Returns if the power button is pressed.
fn linger(may_halt: bool) {
    // Errors are ignored: there is nobody left to report them to.
    let _ = writeln!(Everywhere, "coterie: restarting in {LINGER_SECONDS} s");
    let clock = Clock::new();
    let mut buttons = Buttons::enable_with(drop);
    let end = clock.now() + Duration::from_secs(LINGER_SECONDS);
    let mut idle = may_halt.then(|| Idle::new(clock));
    while buttons.poll() != Some(Button::Power) {
        if clock.now() >= end {
            reset();
        }
        if let Some(idle) = &mut idle {
            idle.wait(Some(clock.now() + Duration::from_millis(100)));
        }
    }
}

/// Called by the kernel after it has printed a panic on the serial port, and before it resets the machine.
#[unsafe(no_mangle)]
fn coterie_panicked(panic: &core::panic::PanicInfo<'_>) {
    failure::hand_over(panic);
    watchdog::stop();
    report_failure(panic);
    if boot::has_loader() {
        let _ = writeln!(Screen, "coterie: {panic}");
        // SAFETY: the write ends QEMU as the kernel would or, where the device is absent, does nothing.
        unsafe { Port::<u32>::new(DEBUG_EXIT).write(0) };
        linger(false);
        self::exit(Exit::PowerOff);
    }
}

/// Powers off by ACPI. Returns if the machine cannot do that.
fn enter_soft_off() {
    let named = &boot::tables().soft_off[..];
    let commands = if named.is_empty() { &USUAL_SOFT_OFF } else { named };
    commands.iter().copied().for_each(execute);
    // The machine may need a moment, during which the next request would take precedence.
    let clock = Clock::new();
    let give_up = clock.now() + Duration::from_secs(1);
    while clock.now() < give_up {
        core::hint::spin_loop();
    }
}

/// Restarts the machine from its image.
pub fn reset() -> ! {
    watchdog::stop();
    Serial::new().flush();
    // SAFETY: the writes reset the machine or do nothing.
    unsafe {
        Port::<u8>::new(RESET_CONTROL).write(6);
        Port::<u8>::new(KEYBOARD_CONTROLLER).write(0xfe);
    }
    boot::tables().reset.into_iter().for_each(execute);
    // A microvm without ACPI has none of these, but a triple fault resets every machine.
    // SAFETY: with an empty table, the next exception ends in a reset, and no code runs after it.
    unsafe { lidt(&DescriptorTablePointer { limit: 0, base: VirtAddr::zero() }) };
    x86_64::instructions::interrupts::int3();
    halt_for_ever()
}

/// Writes to a register that ends or resets the machine.
fn execute(command: Command) {
    let merge = |old: u16, bits| old & !Command::PM1_SLEEP_BITS | bits;
    // SAFETY: an address in memory is mapped, aligned and not in RAM. So whatever the tables have named, only
    // a device can be disturbed, and the node needs none any more.
    unsafe {
        match command {
            Command::Byte(Address::Port(port), value) => Port::new(port).write(value),
            Command::Pm1(Address::Port(port), bits) => {
                let mut port = Port::new(port);
                let old = port.read();
                port.write(merge(old, bits));
            }
            Command::Byte(Address::Memory(address), value) => {
                map_registers(address, 1).inspect(|it| it.write_volatile(value));
            }
            Command::Pm1(Address::Memory(address), bits) => {
                let register = map_registers(address, 2).map(|it| it.cast::<u16>());
                register.inspect(|it| it.write_volatile(merge(it.read_volatile(), bits)));
            }
        }
    }
}

pub(crate) fn halt_for_ever() -> ! {
    loop {
        x86_64::instructions::interrupts::disable();
        x86_64::instructions::hlt();
    }
}
