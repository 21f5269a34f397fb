//! The machine's real-time clock (MC146818), which shows the date in whole seconds, in UTC.
//!
//! The kernel only reads it at boot. It goes on while the machine is paused, and follows the host's clock.

use time::{Date, Month};
use x86_64::instructions::port::Port;

const INDEX: u16 = 0x70;
const DATA: u16 = 0x71;
/// The kernel sets this bit of the index, too.
const NMI_DISABLED: u8 = 0x80;

/// The registers of the second, minute, hour, day, month and year.
const DATE: [u8; 6] = [0x00, 0x02, 0x04, 0x07, 0x08, 0x09];
const STATUS_A: u8 = 0x0a;
const UPDATING: u8 = 0x80;
const STATUS_B: u8 = 0x0b;
const HOURS_24: u8 = 0x02;
const BINARY: u8 = 0x04;
/// A bit of the hour in the 12-hour format.
const PM: u8 = 0x80;

/// The seconds since 1970. `None` if there is no clock, or if its second is just changing.
pub fn unix_seconds() -> Option<u64> {
    // Without the device, all bits are set.
    if read(STATUS_A) & UPDATING != 0 {
        return None;
    }
    let (format, [second, minute, hour, day, month, year]) = (read(STATUS_B), DATE.map(read));
    // The host may have interrupted the machine between two registers.
    if read(DATE[0]) != second {
        return None;
    }
    let number = |byte: u8| if format & BINARY != 0 { byte } else { (byte >> 4) * 10 + (byte & 15) };
    let hour = match format & HOURS_24 {
        0 => number(hour & !PM) % 12 + if hour & PM != 0 { 12 } else { 0 },
        _ => number(hour),
    };
    let (year, month) = (2000 + i32::from(number(year)), Month::try_from(number(month)).ok()?);
    let date = Date::from_calendar_date(year, month, number(day)).ok()?;
    let time = date.with_hms(hour, number(minute), number(second)).ok()?;
    time.assume_utc().unix_timestamp().try_into().ok()
}

fn read(register: u8) -> u8 {
    // SAFETY: selecting and reading these registers has no other effect, and nothing else uses the device.
    unsafe {
        Port::new(INDEX).write(NMI_DISABLED | register);
        Port::new(DATA).read()
    }
}
