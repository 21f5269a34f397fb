//! Idling: halts the processor until a device or the timer interrupts.

use base::Instant;
use x86_64::instructions;

use crate::apic::Timer;
use crate::clock::Clock;
use crate::{interrupts, watchdog};

/// Halts the processor when there is nothing to do.
#[derive(Debug)]
pub struct Idle {
    clock: Clock,
    timer: Timer,
}

impl Idle {
    /// Takes over the timer of the current processor, on which the value must stay.
    ///
    /// # Panics
    /// If interrupts are enabled.
    pub fn new(clock: Clock) -> Idle {
        // An interrupt that is handled between the last poll and the halt would not end that.
        assert!(!instructions::interrupts::are_enabled(), "a system call left interrupts enabled");
        Idle { clock, timer: Timer::new() }
    }

    /// Halts until a device interrupts, but at most until `deadline`. Returns immediately if that has passed.
    ///
    /// Devices cannot interrupt before and after: an interrupt that arrived since the caller last polled the
    /// devices is pending, and wakes the processor as soon as it has halted. So nothing is missed if the
    /// caller first enables the devices' interrupts, then polls once more, and then waits.
    ///
    /// The timer may fire early, because it is not changed when a deadline moves further away, as a
    /// follower's does with every heartbeat. In that case this function keeps waiting.
    pub fn wait(&mut self, deadline: Option<Instant>) {
        let is_watched = watchdog::uses_timer();
        if is_watched {
            interrupts::admit_all_when_halted();
        }
        let heard = interrupts::devices();
        while deadline.is_none_or(|deadline| self.clock.now() < deadline)
            && interrupts::devices() == heard
        {
            if let Some(deadline) = deadline {
                self.timer.fire_by(deadline, &self.clock);
            }
            instructions::interrupts::enable_and_hlt();
            instructions::interrupts::disable();
        }
        if is_watched {
            interrupts::admit_only_timer();
        }
    }
}
