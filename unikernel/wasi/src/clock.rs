//! The clocks of a process, which do not depend on the clock of any one machine.

use base::{Duration, Instant};

/// Times are in nanoseconds.
pub(crate) struct Clock {
    /// For how long the process has existed, except while it was a snapshot.
    pub(crate) monotonic: u64,
    /// The calendar time at which `monotonic` was 0.
    pub(crate) origin: u64,
    /// The owner's time that corresponds to `monotonic`. It is not saved.
    pub(crate) anchor: Instant,
}

impl Clock {
    /// Returns the time that has passed. An earlier `now` counts as none.
    pub(crate) fn advance(&mut self, now: Instant) -> u64 {
        let elapsed = now.since(self.anchor).as_nanos();
        self.anchor = self.anchor.max(now);
        self.monotonic = self.monotonic.saturating_add(elapsed);
        elapsed
    }

    pub(crate) fn calendar(&self) -> u64 {
        self.origin.saturating_add(self.monotonic)
    }

    /// The owner's time after `nanos` more.
    pub(crate) fn after(&self, nanos: u64) -> Instant {
        self.anchor + Duration::from_nanos(nanos)
    }
}
