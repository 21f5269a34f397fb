//! Replaces the state of the machine by that of a [snapshot](super::restore).

use base::LogIndex;

use super::{KvMachine, Restore, RestoreError, Restored};

impl KvMachine {
    /// Starts to replace all data by a snapshot. The old data is removed immediately. Until
    /// [`finish_restore`](Self::finish_restore), no entry may be applied and nothing may be read.
    pub fn begin_restore(&mut self) {
        self.abandon_snapshot();
        self.keyspace.reset();
        self.deletions.clear();
        self.sessions.clear();
        self.restore = Some(Restore::default());
    }

    /// Whether a restore is in progress.
    pub fn is_restoring(&self) -> bool {
        self.restore.is_some()
    }

    /// Aborts the restore and resets the state machine. No entry may have been applied before.
    pub fn abandon_restore(&mut self) {
        self.keyspace.reset();
        self.restore = None;
    }

    /// Checks whether the snapshot is complete, without using it yet. Returns its last log entry.
    ///
    /// # Errors
    /// If something is missing.
    ///
    /// # Panics
    /// If no restore is in progress.
    pub fn check_restore(&self) -> Result<LogIndex, RestoreError> {
        let restore = self.restore.as_ref().expect("a restore is in progress");
        restore.finish().map(|(applied, _)| applied)
    }

    /// Restores the next bytes of the snapshot.
    ///
    /// # Errors
    /// If the snapshot is invalid, or if there is not enough memory. The state machine then has no usable
    /// data.
    ///
    /// # Panics
    /// If no restore is in progress.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), RestoreError> {
        // The memory of the old data is needed.
        while self.keyspace.can_reclaim() {
            self.reclaim();
        }
        let restore = self.restore.as_mut().expect("a snapshot was begun");
        restore.take(bytes, &mut Some(&mut self.keyspace))
    }

    /// Completes the restore. The next entry to apply is the one after the snapshot.
    ///
    /// # Errors
    /// If the snapshot is incomplete. The state machine then has no usable data.
    ///
    /// # Panics
    /// If no restore is in progress.
    pub fn finish_restore(&mut self) -> Result<Restored, RestoreError> {
        let restore = self.restore.as_mut().expect("a snapshot was begun");
        let (applied, _) = restore.finish()?;
        self.applied = applied;
        self.completed = applied;
        self.settings = restore.settings;
        self.history = core::mem::take(&mut restore.history);
        self.history.lead = restore.lead;
        self.scripts = core::mem::take(&mut restore.scripts);
        self.sessions = core::mem::take(&mut restore.sessions);
        let states = restore.take_states();
        self.restore = None;
        self.keyspace.set_room(self.room());
        Ok(Restored { applied, states })
    }
}
