//! The room in the log on the disk. A write that does not fit stops the node, so commands are counted before
//! they are accepted: one entry can be larger than any reserve, and one write can have many entries.

use crate::node::RaftNode;

/// An amount of space in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogRoom {
    /// The number of entries.
    pub entries: u64,
    /// The sum of their [weights](crate::LogEntry::weight), in bytes.
    pub bytes: u64,
}

impl LogRoom {
    /// The room of a log that is full.
    pub const NONE: LogRoom = LogRoom { entries: 0, bytes: 0 };
    /// The room of a log whose caller sets no limit.
    pub const UNLIMITED: LogRoom = LogRoom { entries: u64::MAX, bytes: u64::MAX };
}

/// The room that the caller has reported, and how much of it is taken.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    /// What the disk has beyond the writes that were issued.
    reported: LogRoom,
    /// What was appended since the last write, including entries that were truncated again.
    unwritten: LogRoom,
}

impl Room {
    pub(crate) const UNLIMITED: Room =
        Room { reported: LogRoom::UNLIMITED, unwritten: LogRoom::NONE };

    pub(crate) fn is_full(&self) -> bool {
        self.reported == LogRoom::NONE
    }

    /// Whether so many further entries of this total weight fit.
    #[inline]
    pub(crate) fn fits(&self, entries: usize, weight: usize) -> bool {
        self.unwritten.entries + entries as u64 <= self.reported.entries
            && self.unwritten.bytes + weight as u64 <= self.reported.bytes
    }

    #[inline]
    pub(crate) fn note_appended(&mut self, weight: usize) {
        self.unwritten.entries += 1;
        self.unwritten.bytes += weight as u64;
    }

    /// All entries are part of a write now. The caller reports what that leaves.
    #[inline]
    pub(crate) fn note_written(&mut self) {
        self.unwritten = LogRoom::NONE;
    }
}

impl RaftNode {
    /// Tells the member how much room for commands the log on disk has. The caller must repeat this after
    /// each write. A leader rejects proposals that do not fit, and a follower does not acknowledge such
    /// entries.
    #[inline]
    pub fn set_log_room(&mut self, room: LogRoom) {
        self.room.reported = room;
    }
}
