//! Decides which program executes next: the one that has had the least time for its CPU request, as in
//! weighted fair queueing.
//!
//! Each program has a *virtual time*, which advances while it executes, and the more slowly the larger its
//! request is. One that has slept is moved up to shortly before the others, so it goes first, but cannot save
//! up more than that lead.

use alloc::collections::BTreeSet;

use base::{Duration, Instant, limits};

use super::ids::RunId;

/// The lead of a program that wakes for input, which is enough for most requests.
pub(super) const INPUT_LEAD: Duration = Duration::from_millis(40);
/// The lead of a program whose timer has fired. That includes all that compute as fast as their limits allow.
pub(super) const TIMER_LEAD: Duration = Duration::from_millis(10);
/// The most of a slice that counts. A longer slice means that the host has taken the processor away, which is
/// not the program's fault.
const CHARGE_MAX: Duration = Duration::from_micros(limits::SLICE_STRETCHED_MAX_US);
/// With this request, which is the default, virtual time passes as fast as real time.
const UNIT_CPU_MILLIS: u64 = 50;

/// What so many slices of this total length add to the virtual time of a program with this request, which is
/// at least 1.
pub(super) fn cost(time: Duration, slices: u32, cpu_millis: u64) -> Duration {
    let time = time.min(CHARGE_MAX.times(slices.into()));
    Duration::from_nanos((time.as_nanos() * UNIT_CPU_MILLIS).div_ceil(cpu_millis))
}

/// The programs that can execute.
pub(super) struct Turns {
    /// The programs by their virtual times.
    queue: BTreeSet<(Instant, RunId)>,
    /// The highest virtual time at which a turn has begun.
    front: Instant,
}

impl Default for Turns {
    fn default() -> Turns {
        Turns { queue: BTreeSet::new(), front: Instant::ORIGIN + INPUT_LEAD }
    }
}

impl Turns {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// The virtual time with this lead.
    pub(super) fn ahead_by(&self, lead: Duration) -> Instant {
        Instant::ORIGIN + self.front.since(Instant::ORIGIN + lead)
    }

    /// Queues a program, and moves its virtual time up so that it leads by at most `lead`.
    pub(super) fn push(&mut self, id: RunId, virtual_time: &mut Instant, lead: Duration) {
        *virtual_time = self.ahead_by(lead).max(*virtual_time);
        self.queue.insert((*virtual_time, id));
    }

    pub(super) fn pop(&mut self) -> Option<RunId> {
        let (virtual_time, id) = self.queue.pop_first()?;
        self.front = self.front.max(virtual_time);
        Some(id)
    }
}
