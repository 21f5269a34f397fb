//! Whether the proxy may trust the registry.
//!
//! After a start, the registry is as old as the last snapshot. It may lack services, and have instances that
//! were told that they can stop. So the first request waits for a linearizable read. If no majority answers,
//! the proxy works with what it has, and the read is repeated in the background.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Freshness {
    /// There has been no request yet.
    Unknown,
    Reading,
    /// The registry is current, and the data plane is about to be.
    Synchronizing,
    Fresh,
    Stale,
    /// Stale, with another read in progress.
    Rereading,
}

impl Freshness {
    pub(super) fn may_relay(self) -> bool {
        self == Freshness::Fresh || self.is_stale()
    }

    pub(super) fn is_stale(self) -> bool {
        matches!(self, Freshness::Stale | Freshness::Rereading)
    }

    /// Returns whether the caller has to start a read.
    pub(super) fn begin_read(&mut self) -> bool {
        *self = match *self {
            Freshness::Unknown => Freshness::Reading,
            Freshness::Stale => Freshness::Rereading,
            _ => return false,
        };
        true
    }
}
