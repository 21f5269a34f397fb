//! Resets the machine if the event loop hangs. It needs no device of its own, and does not wake an idle node.
//!
//! Time alone proves no hang, because the machine may have been paused or starved. So if the watchdog has not
//! been fed for a while, it begins to take samples: it interrupts the processor many times a second, and
//! counts the interrupts that are taken. However long a pause is, it yields one sample.
//!
//! On QEMU the interrupts come from the real-time clock, and are not maskable. Firecracker has no such clock,
//! and that of Cloud Hypervisor does not interrupt. There they come from the processor's own timer, which is
//! then admitted while the node works. That costs one more write to the timer whenever it fires.

use core::fmt::Write;
use core::sync::atomic::Ordering::SeqCst;
use core::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64};

use base::{Duration, Instant};

use crate::clock::Clock;
use crate::idle::Idle;
use crate::screen::Everywhere;
use crate::{apic, firmware, interrupts, ioapic, power, rtc};

/// Sampling begins at most so long after the last feeding.
const PATIENCE_SECONDS: u32 = 10;
/// The alarm is only moved this often, because that takes 30 exits to the hypervisor.
const MOVE_ALARM_EVERY: Duration = Duration::from_secs(PATIENCE_SECONDS as u64 / 2);
/// How far ahead the timer is set. It cannot count much further.
const TIMER_AHEAD: Duration = Duration::from_secs(2);
const SAMPLE_EVERY: Duration = Duration::from_nanos(1_000_000_000 / rtc::FAST_HZ as u64);
/// So many samples without a feeding are a hang. They take about 20 seconds.
const SAMPLES_MAX: u32 = 20 * rtc::FAST_HZ;

/// The values of `SOURCE`.
const NOT_STARTED: u8 = 0;
const ALARM: u8 = 1;
const TIMER: u8 = 2;
const STOPPED: u8 = 3;

static SOURCE: AtomicU8 = AtomicU8::new(NOT_STARTED);
/// The times of the last feeding and of the last sample, in nanoseconds.
static FED: AtomicU64 = AtomicU64::new(0);
static SAMPLED: AtomicU64 = AtomicU64::new(0);
/// The number of samples since the last feeding.
static SAMPLES: AtomicU32 = AtomicU32::new(0);
/// Whether the real-time clock has interrupted since the last feeding.
static HAS_RUNG: AtomicBool = AtomicBool::new(false);

/// The running watchdog. It stops when the machine is ended or reset.
#[derive(Debug)]
pub struct Watchdog {
    /// When to move the alarm; `None` if the timer is used.
    move_at: Option<Instant>,
}

impl Watchdog {
    /// Starts it on the first processor, whose timer `_idle` has prepared. No [trial](crate::trial) may be
    /// under way, because that needs the alarm.
    pub fn start(_idle: &Idle, now: Instant) -> Watchdog {
        FED.store(now.as_nanos(), SeqCst);
        // The witness for leases may have taken the clock.
        if firmware::is_present() && rtc::is_present() && !rtc::is_ticking() {
            SOURCE.store(ALARM, SeqCst);
            rtc::take_interrupt();
            let routed = ioapic::route_as_nmi(rtc::LINE, apic::id());
            if routed.and_then(|()| rtc::move_alarm(PATIENCE_SECONDS)).is_some() {
                return Watchdog { move_at: Some(now + MOVE_ALARM_EVERY) };
            }
            ioapic::mask(rtc::LINE);
        }
        SOURCE.store(TIMER, SeqCst);
        apic::divert_timer(interrupts::VECTOR_WATCHDOG);
        // From its first interrupt on, the timer is always set.
        apic::fire_in(Duration::from_nanos(0));
        interrupts::admit_only_timer();
        Watchdog { move_at: None }
    }

    /// Says that the event loop runs. Call it about once a second.
    pub fn feed(&mut self, now: Instant) {
        FED.store(now.as_nanos(), SeqCst);
        SAMPLES.store(0, SeqCst);
        let Some(move_at) = &mut self.move_at else { return };
        let has_rung = HAS_RUNG.swap(false, SeqCst);
        if (has_rung || now >= *move_at) && rtc::move_alarm(PATIENCE_SECONDS).is_some() {
            *move_at = now + MOVE_ALARM_EVERY;
        }
    }
}

/// Whether the timer is admitted while the node works.
#[inline]
pub(crate) fn uses_timer() -> bool {
    SOURCE.load(SeqCst) == TIMER
}

/// Stops it for good, and leaves interrupts as they were before its start.
pub(crate) fn stop() {
    match SOURCE.load(SeqCst) {
        ALARM => ioapic::mask(rtc::LINE),
        TIMER => interrupts::admit_all_when_halted(),
        _ => return,
    }
    SOURCE.store(STOPPED, SeqCst);
}

/// Handles a non-maskable interrupt of the instruction at `place`. Returns false if it is not the watchdog's.
pub(crate) fn handle_alarm(place: u64) -> bool {
    match SOURCE.load(SeqCst) {
        ALARM => {
            let has_rung = rtc::answer_with_fast_ticks();
            if has_rung {
                HAS_RUNG.store(true, SeqCst);
                sample(Clock::new().now(), place);
            }
            // Two ticks may cause two interrupts, of which the first takes the clock's flag for both.
            has_rung || SAMPLED.load(SeqCst) != 0
        }
        // It was on its way.
        STOPPED => true,
        _ => false,
    }
}

/// Handles an interrupt of the timer at `place`, and sets the timer again, so that it is always set.
pub(crate) fn handle_timer(place: u64) {
    if !uses_timer() {
        return;
    }
    let now = Clock::new().now();
    let unfed = now.since(Instant::from_nanos(FED.load(SeqCst)));
    let is_suspicious = unfed >= Duration::from_secs(PATIENCE_SECONDS.into());
    if is_suspicious {
        sample(now, place);
    }
    apic::fire_in(if is_suspicious { SAMPLE_EVERY } else { TIMER_AHEAD });
}

fn sample(now: Instant, place: u64) {
    // After a pause, a hypervisor may deliver the ticks that were missed in a burst.
    if now.since(Instant::from_nanos(SAMPLED.load(SeqCst))).times(2) < SAMPLE_EVERY {
        return;
    }
    SAMPLED.store(now.as_nanos(), SeqCst);
    if SAMPLES.fetch_add(1, SeqCst) >= SAMPLES_MAX {
        // Errors are ignored: there is nobody to report them to.
        let _ = writeln!(Everywhere, "\ncoterie: fatal: the node hangs at {place:#x}: restarting");
        power::report_failure(&format_args!(
            "the node hung at {place:#x}, and the watchdog restarted it"
        ));
        power::reset();
    }
}
