//! Resets the machine unless the trial of its image is called off in time, even if the node hangs.
//!
//! Few machines have a device for that. But all that boot from a disk have a real-time clock, whose alarm the
//! I/O APIC can deliver as a non-maskable interrupt.

use core::fmt::Write;
use core::sync::atomic::{AtomicU64, Ordering};

use base::Duration;

use crate::clock::Clock;
use crate::serial::Serial;
use crate::{apic, ioapic, power, rtc};

const NEVER_ARMED: u64 = 0;

/// When the machine is reset, in nanoseconds of its clock.
static DEADLINE: AtomicU64 = AtomicU64::new(NEVER_ARMED);

/// Starts it, for less than a day. Returns false if the machine cannot do that.
pub fn arm(seconds: u32) -> bool {
    let deadline = Clock::new().now() + Duration::from_secs(seconds.into());
    DEADLINE.store(deadline.as_nanos(), Ordering::SeqCst);
    // The alarm may be up to a second early.
    ioapic::route_as_nmi(rtc::LINE, apic::id()).and_then(|()| rtc::set_alarm(seconds + 2)).is_some()
}

/// Calls it off.
pub fn disarm() {
    DEADLINE.store(u64::MAX, Ordering::SeqCst);
    ioapic::mask(rtc::LINE);
}

/// Handles a non-maskable interrupt. Returns false if it is not the trial's.
pub(crate) fn handle_interrupt() -> bool {
    let deadline = DEADLINE.load(Ordering::SeqCst);
    // The ticks for leases use the same line.
    if deadline != NEVER_ARMED && Clock::new().now().as_nanos() >= deadline {
        // Errors are ignored: there is nobody to report them to.
        let _ =
            writeln!(Serial::new(), "\ncoterie: the image was not confirmed in time: going back");
        power::report_failure(&"the image on trial was not confirmed in time");
        power::reset();
    }
    deadline != NEVER_ARMED
}
