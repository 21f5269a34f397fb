//! Detects that the machine may have stood still without its clock showing it.
//!
//! A hypervisor that restores or migrates a machine sets its time-stamp counter to the value that it had when
//! the machine was stopped. A lease would then outlast the promises that it rests on. So its holder needs a
//! witness that lives in the host's time.

use base::{Duration, Instant, limits};

use crate::{kvm, rtc};

// A machine that has not seen a tick has been away for less time than a lease lasts.
const _: () = assert!(rtc::TICK_MS < limits::ELECTION_TIMEOUT_MIN_MS - limits::LEASE_DRIFT_MAX_MS);
/// A real-time clock that has not ticked for this long is no witness.
const SILENCE_MAX: Duration = Duration::from_millis(2 * rtc::TICK_MS);
/// The frequency of the counter may change by one part in so many; leases allow for five times as much.
const RATE_PARTS: u32 = 100;

/// What has happened to the clock since the last look.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Continuity {
    /// It has missed less than a lease lasts, counted from the last doubt.
    Unbroken,
    /// It may have missed any amount of time.
    Doubtful,
    /// It runs at another speed than at boot, and is useless from now on.
    OtherRate,
}

/// The source that reveals a pause which the clock does not show.
#[derive(Debug)]
pub enum Witness {
    /// KVM rewrites its clock before a machine runs that was restored or migrated, or whose hypervisor has
    /// reported a pause. It does so at other times too, which costs one round of heartbeats.
    Kvm {
        /// The version of the clock at the last look.
        version: u32,
        /// The frequency of the counter at boot.
        khz: u32,
    },
    /// QEMU's real-time clock ticks in the host's time, also while the machine is stopped or saved. Ticks
    /// cannot be counted, so each of them is a doubt.
    RealTimeClock {
        /// When the last tick was seen.
        ticked: Option<Instant>,
    },
    /// There is none, and so there is always doubt.
    Nobody,
}

impl Witness {
    /// The best one that the machine has. Only for the first processor.
    pub fn find() -> Witness {
        if let Some((version, khz)) = kvm::version().zip(kvm::tsc_khz()) {
            return Witness::Kvm { version, khz };
        }
        if rtc::start_ticks() { Witness::RealTimeClock { ticked: None } } else { Witness::Nobody }
    }

    /// Asks the witness. Under KVM this only reads memory.
    pub fn look(&mut self, now: Instant) -> Continuity {
        match self {
            Witness::Kvm { version, khz } => {
                let current = kvm::version().unwrap_or(*version);
                if core::mem::replace(version, current) == current {
                    return Continuity::Unbroken;
                }
                match kvm::tsc_khz() {
                    Some(now) if now.abs_diff(*khz) > *khz / RATE_PARTS => Continuity::OtherRate,
                    _ => Continuity::Doubtful,
                }
            }
            Witness::RealTimeClock { ticked } if rtc::take_tick() => {
                *ticked = Some(now);
                Continuity::Doubtful
            }
            Witness::RealTimeClock { ticked: Some(at) } if now.since(*at) < SILENCE_MAX => {
                Continuity::Unbroken
            }
            Witness::RealTimeClock { .. } | Witness::Nobody => Continuity::Doubtful,
        }
    }
}
