//! Proposing entries, writing them to the disk, and the remaining space in the log.

use alloc::vec::Vec;

use base::{LogIndex, Term};
use bytes::Bytes;
use raft::{LogEntry, LogRoom, ProposeError};
use store::Record;

use super::ReplicatedLog;

/// The log counts as full when less space than this is left. The rest is for entries that are no commands.
const ROOM_MIN_BYTES: u64 = 4 * 1024 * 1024;
/// The log counts as full when fewer records than this fit.
const ROOM_MIN_RECORDS: u64 = 4096;
/// On a small disk, the reserve is at most one Nth of the log.
const ROOM_MIN_SHARE: u64 = 16;
/// With less than this multiple of the reserve left, a leader only accepts writes that free memory.
const ROOM_SPARED: u64 = 2;

/// Batches are padded to whole sectors, for which one Nth of the room is set aside.
const PADDING_SHARE: u64 = 64;
/// Approximate overhead of a record on the disk.
const RECORD_BYTES: usize = 64;

impl ReplicatedLog {
    /// Appends a command in the format of the first release.
    ///
    /// # Errors
    /// If this node does not lead, or has no room.
    pub fn propose(&mut self, command: Bytes) -> Result<(LogIndex, Term), ProposeError> {
        match &mut self.member {
            Some(member) => member.raft.propose(command),
            None => Err(ProposeError::NotLeader { leader: None }),
        }
    }

    /// Like [`ReplicatedLog::propose`], for a command that starts with the header of its state machine.
    pub fn propose_named(&mut self, command: Bytes) -> Result<(LogIndex, Term), ProposeError> {
        match &mut self.member {
            Some(member) => member.raft.propose_named(command),
            None => Err(ProposeError::NotLeader { leader: None }),
        }
    }

    /// Tells Raft how much room the log has.
    pub(super) fn note_room(&mut self) {
        let (records, bytes) = self.store.room();
        let status = self.store.status();
        let records_min = ROOM_MIN_RECORDS.min(status.slots / ROOM_MIN_SHARE);
        let bytes_min = ROOM_MIN_BYTES.min(status.body_bytes / ROOM_MIN_SHARE);
        self.is_log_spared = records < ROOM_SPARED * records_min || bytes < ROOM_SPARED * bytes_min;
        if let Some(member) = &mut self.member {
            let is_full = records < records_min || bytes < bytes_min;
            let room = LogRoom { entries: records, bytes: bytes - bytes / PADDING_SHARE };
            member.raft.set_log_room(if is_full { LogRoom::NONE } else { room });
        }
    }

    /// Whether the log on the disk has little room left until the next snapshot.
    pub fn is_log_nearly_full(&self) -> bool {
        self.is_log_spared
    }

    /// Whether this node leads and its log is almost full, so that only writes that free memory are accepted.
    pub fn spares_log(&self) -> bool {
        self.is_log_spared && self.member.as_ref().is_some_and(|member| member.raft.is_leader())
    }

    pub(super) fn persist(&mut self, persist: raft::Persist) {
        self.config.probe.get().appending(persist.ticket.0, &persist.entries);
        let hard_state =
            persist.hard_state.map(|state| store::HardState { term: state.term, vote: state.vote });
        let records: Vec<Record> = persist.entries.into_iter().map(record_of).collect();
        let bytes: usize = records.iter().map(|record| record.payload.len() + RECORD_BYTES).sum();
        self.snapshots.note_written(bytes as u64);
        self.snapshots.ticket_issued = persist.ticket.0;
        match self.store.persist(persist.ticket.0, hard_state, records) {
            Ok(()) => self.note_room(),
            Err(_) => self.fail("the log on disk is full, including its reserve".into()),
        }
    }
}

/// Converts an entry for the store.
pub(super) fn record_of(entry: LogEntry) -> Record {
    Record {
        index: entry.index,
        term: entry.term,
        kind: entry.payload.kind(),
        payload: entry.payload.bytes(),
    }
}
