//! Guests: nodes that are not peers, but have a link for a limited time.

use alloc::collections::BTreeMap;

use base::{Duration, Instant, NodeId, limits};

/// A guest that is silent for this long is removed.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(limits::LINK_GUEST_SILENT_MS);

/// The guests.
#[derive(Clone, Debug, Default)]
pub(super) struct Guests {
    /// When each guest will have been silent for too long. Invariant: at most `LINK_GUESTS_MAX`.
    until: BTreeMap<NodeId, Instant>,
}

impl Guests {
    /// Adds a guest, if the limit allows it.
    pub(super) fn admit(&mut self, id: NodeId, now: Instant) -> bool {
        let has_room = self.until.len() < limits::LINK_GUESTS_MAX;
        if has_room {
            self.until.insert(id, now + SILENCE_TIMEOUT);
        }
        has_room
    }

    /// A guest was heard.
    pub(super) fn note_heard(&mut self, id: NodeId, now: Instant) {
        self.until.insert(id, now + SILENCE_TIMEOUT);
    }

    pub(super) fn contains(&self, id: NodeId) -> bool {
        self.until.contains_key(&id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.until.keys().copied()
    }

    /// The node is a peer now.
    pub(super) fn remove(&mut self, id: NodeId) {
        self.until.remove(&id);
    }

    /// Removes and returns a guest that was silent for too long.
    pub(super) fn take_silent(&mut self, now: Instant) -> Option<NodeId> {
        let (&id, _) = self.until.iter().find(|(_, until)| **until <= now)?;
        self.until.remove(&id);
        Some(id)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.until.values().min().copied()
    }

    pub(super) fn check_invariants(&self) {
        assert!(self.until.len() <= limits::LINK_GUESTS_MAX);
    }
}
