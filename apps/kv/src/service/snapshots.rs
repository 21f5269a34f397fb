//! Snapshots of the service: taken while it runs, and restored.

use base::Instant;
use sessions::Coordinator;

use super::KvService;
use super::gaps::SKIPPED;
use super::index::Cursor;
use crate::Mutant;
use crate::machine::{KvMachine, RestoreError, Restored};

impl KvService {
    /// The state machine, to take or restore a snapshot, or to set its ceiling. Entries must be applied
    /// through the service. A restore ends with [`finish_restore`](Self::finish_restore); until then, no read
    /// is executed and no entry may be applied.
    pub fn machine_mut(&mut self) -> &mut KvMachine {
        &mut self.machine
    }

    /// Completes the restore. Subscribers are disconnected. A pending write is answered if the snapshot
    /// includes it, and sent again otherwise. Clients are served again by [`set_policy`](Self::set_policy),
    /// which must follow.
    ///
    /// # Errors
    /// If the snapshot is incomplete. The service then has no usable data.
    ///
    /// # Panics
    /// If no restore is in progress, or if the snapshot is older than the data.
    pub fn finish_restore(
        &mut self,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> Result<Restored, RestoreError> {
        let from = self.machine.applied();
        let restored = self.machine.finish_restore()?;
        let to = restored.applied;
        assert!(to >= from, "a snapshot of {to} does not take the place of {from}");
        self.now = self.now.max(now);
        self.abandon_search(None);
        coordinator.observe_clock(self.machine.sessions(), now);
        coordinator.set_first_release(self.machine.settings().version == 0);
        coordinator.handle_snapshot(self.machine.sessions(), self.now);
        if to > from && !self.machine.has_bug(Mutant::SubscribersMissSnapshots) {
            self.end_subscribers(Cursor::all(), &SKIPPED);
        }
        // Reads have waited for the data, and any key may have changed.
        for (id, client) in self.clients.iter_mut() {
            if !client.slots.is_empty() && !core::mem::replace(&mut client.is_listed, true) {
                self.listed.push_back(*id);
            }
        }
        Ok(restored)
    }
}
