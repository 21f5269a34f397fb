//! Restores the services from a snapshot, a part at a time: at startup, and after the snapshot of a leader
//! has replaced the log. It is read back from the disk, so a later restart finds the same data.
//!
//! A new member has no state that a snapshot could destroy. So its services are restored while the parts
//! arrive, and only have to finish when the snapshot is installed.

use alloc::format;
use alloc::string::String;

use base::{Instant, LogIndex};
use bytes::Bytes;
use log::Level;
use store::SNAPSHOT_BLOCK_BYTES;

use super::{LogOutput, ReplicatedLog};

/// ID of these reads from the snapshot. Raft's IDs count up from 1.
pub(super) const QUESTION: u64 = u64::MAX;
/// Progress is logged after so much of a snapshot.
const LOGGED_EVERY_BYTES: u64 = 16 << 20;

/// A step in restoring the services. After each part, [`ReplicatedLog::handle_restored`] must be called with
/// the result.
#[derive(Debug)]
pub enum Restoring {
    /// Replace the whole state with a snapshot. Restarts a restore that is already in progress.
    Begin,
    /// The next part, and what to do after it.
    Part(Bytes, Then),
    /// There is no snapshot after all: reset to the initial state.
    Nothing,
}

/// What follows after a part of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Then {
    /// The next part.
    Continue,
    /// This was the last part: check whether the snapshot is complete, but do not use it yet.
    Check,
    /// Use the snapshot.
    Finish,
}

/// The result of a part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// The part was restored.
    Part,
    /// The snapshot is complete, and ends at this entry.
    Complete(LogIndex),
    /// The services have the state after this entry.
    Restored(LogIndex),
}

/// Why the state machines have not taken a snapshot.
#[derive(Debug)]
pub enum RestoreError {
    /// It needs more memory or a newer image, as the text tells the operator.
    Unsupported(String),
    /// It is damaged in this way.
    Invalid(String),
}

impl ReplicatedLog {
    /// Starts to restore the services from the newest snapshot.
    pub(super) fn begin_restoring(&mut self) {
        self.outputs.push_back(LogOutput::Restore(Restoring::Begin));
        self.read_state_from(0);
    }

    fn read_state_from(&mut self, offset: u64) {
        if let Err(error) = self.store.read_snapshot(QUESTION, offset, SNAPSHOT_BLOCK_BYTES) {
            self.fail(format!("the snapshot cannot be read: {error}"));
        }
    }

    /// Passes on a part of the snapshot; returns false if it was read for another purpose.
    pub(super) fn take_state(&mut self, id: u64, end: u64, total: u64, bytes: &Bytes) -> bool {
        if id != QUESTION {
            return false;
        }
        if end / LOGGED_EVERY_BYTES > self.state_read / LOGGED_EVERY_BYTES {
            // The node does not answer while it starts, so commands that wait for it read this line.
            let text = format!("loaded {} of {} MiB of the snapshot", end >> 20, total >> 20);
            self.outputs.push_back(LogOutput::Log(Level::Info, "disk", text));
        }
        self.state_read = end;
        let then = if end == total { Then::Finish } else { Then::Continue };
        self.outputs.push_back(LogOutput::Restore(Restoring::Part(bytes.clone(), then)));
        true
    }

    /// The services have processed a part.
    #[inline(never)]
    pub fn handle_restored(&mut self, result: Result<Progress, RestoreError>, now: Instant) {
        match result {
            Ok(Progress::Restored(index)) if self.loading.is_some() => {
                self.state_loaded(index, now);
            }
            Ok(Progress::Restored(index)) => self.state_installed(index, now),
            Ok(progress) if self.loading.is_some() || self.snapshots.is_restoring() => {
                debug_assert_eq!(progress, Progress::Part, "the last part finishes the state");
                self.read_state_from(self.state_read);
            }
            Ok(progress) => self.note_restored_live(progress),
            Err(RestoreError::Unsupported(reason)) => {
                self.member = None;
                self.outputs.push_back(LogOutput::Refused(reason));
            }
            Err(_) if self.snapshots.is_receiving_live() => self.refuse_live(),
            Err(RestoreError::Invalid(reason)) => self.fail(reason),
        }
    }
}
