//! The machine's real-time clock (MC146818), which shows the date in whole seconds, in UTC.
//!
//! It goes on while the machine is paused, and follows the host's clock. Firecracker has none, and neither
//! has QEMU's microvm with KVM.

use core::sync::atomic::{AtomicU8, Ordering};

use spin::Once;
use time::{Date, Month};
use x86_64::instructions::port::Port;

/// Its interrupt line.
pub(crate) const LINE: u32 = 8;

const INDEX: u16 = 0x70;
const DATA: u16 = 0x71;
/// The kernel sets this bit of the index, too.
const NMI_DISABLED: u8 = 0x80;

/// The registers of the second, minute, hour, day, month and year.
const DATE: [u8; 6] = [0x00, 0x02, 0x04, 0x07, 0x08, 0x09];
const STATUS_A: u8 = 0x0a;
const UPDATING: u8 = 0x80;
/// The bits that select the time base, and their value for the only one in use.
const DIVIDER: u8 = 0x70;
const DIVIDER_32_KHZ: u8 = 0x20;
const RATE_8_HZ: u8 = 13;
const RATE_64_HZ: u8 = 10;
const STATUS_B: u8 = 0x0b;
const BINARY: u8 = 0x04;
const PERIODIC: u8 = 0x40;
const ALARM: u8 = 0x20;
/// The registers of the alarm's second, minute and hour.
const ALARM_TIME: [u8; 3] = [0x01, 0x03, 0x05];
/// Reading it clears its flags.
const STATUS_C: u8 = 0x0c;
const UPDATED: u8 = 0x10;

/// Time between two ticks.
pub(crate) const TICK_MS: u64 = 125;
/// The rate of [`answer_with_fast_ticks`].
pub(crate) const FAST_HZ: u32 = 64;

/// The register that was selected last.
static SELECTED: AtomicU8 = AtomicU8::new(STATUS_A);

/// Whether there is such a clock. It is asked only once: Firecracker logs each access to a missing device.
pub(crate) fn is_present() -> bool {
    static IS_PRESENT: Once<bool> = Once::new();
    *IS_PRESENT.call_once(|| read(STATUS_A) & DIVIDER == DIVIDER_32_KHZ)
}

/// Lets the clock tick; its interrupt line stays masked. Returns false if there is no clock.
pub(crate) fn start_ticks() -> bool {
    if is_present() {
        write(STATUS_A, DIVIDER_32_KHZ | RATE_8_HZ);
        write(STATUS_B, read(STATUS_B) | PERIODIC);
    }
    is_present()
}

/// Whether the clock has ticked since the last call. A new second counts as well: QEMU drops the tick of a
/// machine that was saved more than a minute ago.
pub(crate) fn take_tick() -> bool {
    read(STATUS_C) & (PERIODIC | UPDATED) != 0
}

/// Whether the clock ticks.
pub(crate) fn is_ticking() -> bool {
    read(STATUS_B) & PERIODIC != 0
}

/// Lowers the interrupt line. Returns whether the alarm or a tick had raised it.
pub(crate) fn take_interrupt() -> bool {
    read(STATUS_C) & (PERIODIC | ALARM) != 0
}

/// If the alarm or a tick has raised the interrupt line, lowers it, lets the clock tick at [`FAST_HZ`], and
/// returns true. It may interrupt the other functions of this module.
pub(crate) fn answer_with_fast_ticks() -> bool {
    let interrupted = SELECTED.load(Ordering::SeqCst);
    let has_rung = take_interrupt();
    if has_rung && !is_ticking() {
        write(STATUS_A, DIVIDER_32_KHZ | RATE_64_HZ);
        write(STATUS_B, read(STATUS_B) | PERIODIC);
    }
    select(interrupted);
    has_rung
}

/// Raises the clock's interrupt line in so many seconds, which are less than a day. `None` if there is no
/// clock.
pub(crate) fn set_alarm(seconds: u32) -> Option<()> {
    let format = write_alarm(seconds)?;
    take_interrupt();
    write(STATUS_B, format | ALARM);
    Some(())
}

/// Like [`set_alarm`], but ends the ticks, and leaves an interrupt that is on its way to its handler.
pub(crate) fn move_alarm(seconds: u32) -> Option<()> {
    write_alarm(seconds).map(|format| write(STATUS_B, format & !PERIODIC | ALARM))
}

/// Writes the time of the alarm, and returns the status register B.
fn write_alarm(seconds: u32) -> Option<u8> {
    // An update takes less than a millisecond.
    let now = (0..100_000).take_while(|_| is_present()).find_map(|_| unix_seconds())?;
    let at = now + u64::from(seconds);
    let format = read(STATUS_B);
    for (register, number) in ALARM_TIME.into_iter().zip([at % 60, at / 60 % 60, at / 3_600 % 24]) {
        write(
            register,
            if format & BINARY != 0 { number } else { number / 10 * 16 + number % 10 } as u8,
        );
    }
    Some(format)
}

/// The seconds since 1970. `None` if the second is just changing.
pub(crate) fn unix_seconds() -> Option<u64> {
    if read(STATUS_A) & UPDATING != 0 {
        return None;
    }
    let format = read(STATUS_B);
    let [second, minute, hour, day, month, year] = DATE.map(read);
    // The host may have interrupted the machine between two registers.
    if read(DATE[0]) != second {
        return None;
    }
    let number =
        |byte: u8| if format & BINARY != 0 { byte } else { (byte >> 4) * 10 + (byte & 15) };
    // The year has two digits. A clock that has lost its date shows 1970.
    let century = if number(year) >= 70 { 1900 } else { 2000 };
    let year = century + i32::from(number(year));
    let month = Month::try_from(number(month)).ok()?;
    let date = Date::from_calendar_date(year, month, number(day)).ok()?;
    // Every hypervisor counts 24 hours, but Cloud Hypervisor does not set the bit that says so.
    let time = date.with_hms(number(hour), number(minute), number(second)).ok()?;
    time.assume_utc().unix_timestamp().try_into().ok()
}

fn select(register: u8) {
    SELECTED.store(register, Ordering::SeqCst);
    // Unlike `Port`, this is known to the compiler as an access to memory, so it stays behind the store.
    // SAFETY: selecting a register has no other effect.
    unsafe {
        core::arch::asm!("out dx, al", in("dx") INDEX, in("al") NMI_DISABLED | register, options(nostack));
    }
}

fn read(register: u8) -> u8 {
    select(register);
    // SAFETY: reading only clears the flags of status C, and nothing else uses the device.
    unsafe { Port::new(DATA).read() }
}

fn write(register: u8, value: u8) {
    select(register);
    // SAFETY: the callers change only the ticks and the alarm, and nothing else uses the device.
    unsafe { Port::new(DATA).write(value) };
}
