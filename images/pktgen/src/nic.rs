//! The status of a NIC, as known to a worker.

use netio::NetStatistics;

/// The counters, link state and ring format of a NIC.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Nic {
    /// The counters; for a NIC with several queue pairs, those of the worker's own pair.
    pub statistics: NetStatistics,
    /// Whether the link is up, if this worker manages the NIC.
    pub is_link_up: Option<bool>,
    /// Whether the rings are packed, if that is known.
    pub is_packed: Option<bool>,
}

impl Nic {
    /// Combines the status of all queue pairs of a NIC, the first of which manages it. Ring sizes are those
    /// of one pair.
    pub fn whole(pairs: impl Iterator<Item = Nic>) -> Nic {
        pairs.reduce(Nic::and).unwrap_or_default()
    }

    fn and(self, other: Nic) -> Nic {
        let NetStatistics { receive_ring, transmit_ring, .. } = self.statistics;
        let sum = self.statistics + other.statistics;
        Nic { statistics: NetStatistics { receive_ring, transmit_ring, ..sum }, ..self }
    }
}
