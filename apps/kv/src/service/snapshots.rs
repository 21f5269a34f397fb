//! Snapshots of the service: taken while it runs, and restored.

use base::{Instant, LogIndex};

use super::KvService;
use crate::machine::{RestoreError, Restored, SnapshotPart, States};

impl KvService {
    /// Starts a snapshot of the current state. Returns the index of the last entry that it includes. A
    /// snapshot that is already in progress is aborted. `configuration` contains the members, in a format of
    /// the caller. `states` are those of other state machines.
    ///
    /// # Panics
    /// If `states` is not empty, although the cluster has not agreed on a format for them.
    #[inline(never)]
    pub fn begin_snapshot(&mut self, configuration: &[u8], states: &States) -> LogIndex {
        self.machine.begin_snapshot(configuration, states)
    }

    /// The next bytes of the snapshot, at most `bytes_max`. The work is proportional to that.
    #[inline(never)]
    pub fn snapshot_part(&mut self, bytes_max: usize) -> SnapshotPart {
        self.machine.snapshot_part(bytes_max)
    }

    /// Aborts the snapshot in progress.
    pub fn abandon_snapshot(&mut self) {
        self.machine.abandon_snapshot();
    }

    /// Starts to replace all data by a snapshot: this node's own after a restart, or that of a leader whose
    /// log begins after the last entry of this node. Until [`finish_restore`](Self::finish_restore), no read
    /// is executed and no entry may be applied.
    pub fn begin_restore(&mut self) {
        self.machine.begin_restore();
    }

    /// Aborts the restore and resets the data. No entry may have been applied before.
    pub fn abandon_restore(&mut self) {
        self.machine.abandon_restore();
    }

    /// Restores the next bytes of the snapshot.
    ///
    /// # Errors
    /// If the snapshot is invalid, or if there is not enough memory. The service then has no usable data.
    ///
    /// # Panics
    /// If no restore is in progress.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), RestoreError> {
        self.machine.restore(bytes)
    }

    /// Completes the restore. This is transparent to clients: a pending write is answered if the snapshot
    /// includes it, and sent again otherwise.
    ///
    /// # Errors
    /// If the snapshot is incomplete. The service then has no usable data.
    ///
    /// # Panics
    /// If no restore is in progress, or if the snapshot is older than the data.
    pub fn finish_restore(&mut self, now: Instant) -> Result<Restored, RestoreError> {
        let from = self.machine.applied();
        let restored = self.machine.finish_restore()?;
        let to = restored.applied;
        assert!(to >= from, "a snapshot of {to} does not take the place of {from}");
        self.now = self.now.max(now);
        self.coordinator.observe_clock(self.machine.sessions(), now);
        self.coordinator.set_first_release(self.machine.settings().version == 0);
        self.coordinator.handle_snapshot(self.machine.sessions(), self.now);
        // Reads have waited for the data, and any key may have changed.
        for (id, client) in self.clients.iter_mut() {
            if !client.slots.is_empty() && !core::mem::replace(&mut client.is_listed, true) {
                self.listed.push_back(*id);
            }
        }
        self.settle_down(now);
        Ok(restored)
    }
}
