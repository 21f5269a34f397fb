//! Versions of keys, and what `WATCH` needs to know about keys that no longer exist.
//!
//! Whether a conditional write is executed depends on both, so they are replicated state.

use alloc::vec::Vec;
use core::ops::Range;

use base::LogIndex;
use base::codec::{DecodeError, Reader, Writer};
use keyspace::{CellId, tag_in, tag_of};

use super::KvMachine;
use super::events::{Event, Events};
use crate::command::Notifications;
use crate::resp::Reply;

/// Removals are remembered for this many groups of keys, so that their memory is bounded.
const GROUPS: usize = 1024;
/// Distinguishes the mark of a missing key from all versions.
const MISSING: u64 = 1 << 63;

/// The part of the past that the items do not contain.
#[derive(Debug, Default)]
pub struct History {
    /// The entry that enabled versions; no key has a lower one. Snapshots of the first release contain no
    /// versions, so nodes disagree on earlier ones.
    pub(super) since: LogIndex,
    /// By how much versions are ahead of the indexes of their entries: see [`KvMachine::compact`]. The
    /// expiry of a large lease adds one.
    pub(super) lead: u64,
    /// The entry that last removed all keys.
    flushed: LogIndex,
    /// For each group, the entry that last removed one of its keys since `flushed`, or 0.
    /// Invariant: empty, or of length [`GROUPS`].
    removed: Vec<u64>,
    /// Which changes are published, as last set by a client.
    pub notifications: Notifications,
}

/// The lowest bits of a tag are equal in any database but the first.
fn group_of(database: u8, tag: u32) -> u32 {
    if database == 0 { tag } else { tag ^ tag >> 8 }
}

impl History {
    /// A history that begins with this entry.
    pub fn since(since: LogIndex) -> History {
        History { since, ..History::default() }
    }

    pub(super) fn has_removals(&self) -> bool {
        self.flushed.0 > 0 || !self.removed.is_empty()
    }

    pub(super) fn has_removals_since(&self, version: u64) -> bool {
        self.flushed.0 >= version || self.removed.iter().any(|removed| *removed >= version)
    }

    fn note_removal(&mut self, tag: u32, index: u64) {
        self.removed.resize(GROUPS, 0);
        self.removed[tag as usize % GROUPS] = index;
    }

    /// Encodes the history for a snapshot:
    /// `since:8 flushed:8 count:2 { group:2 removed:8 }… notifications:2`.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        let used = (0..).zip(&self.removed).filter(|(_, index)| **index > 0);
        writer.log_index(self.since).log_index(self.flushed).u16(used.clone().count() as u16);
        for (group, index) in used {
            writer.u16(group).u64(*index);
        }
        writer.u16(self.notifications.0);
    }

    /// Decodes what [`encode`](Self::encode) has written.
    pub fn decode(reader: &mut Reader<'_>) -> Result<History, DecodeError> {
        let mut history = History::since(reader.log_index()?);
        history.flushed = reader.log_index()?;
        for _ in 0..reader.u16()? {
            history.note_removal(reader.u16()?.into(), reader.u64()?);
        }
        history.notifications = Notifications(reader.u16()?);
        Ok(history)
    }
}

impl KvMachine {
    /// The version of a key: the log entry that last modified it, or 0 if there is no such key.
    pub fn version(&self, key: &[u8]) -> LogIndex {
        self.version_of(self.visible(key))
    }

    /// The [version](Self::version) of a key in any database.
    pub fn version_in(&self, database: u8, key: &[u8]) -> LogIndex {
        let is_visible = |item: &CellId| self.deadline_of(Some(*item)) > self.clock_ms();
        self.version_of(self.keyspace.item_in(database, key).filter(is_visible))
    }

    /// The version of the keys that the current entry writes.
    #[inline]
    pub fn entry_version(&self) -> LogIndex {
        LogIndex(self.applied.0 + self.history.lead)
    }

    pub(super) fn version_of(&self, item: Option<CellId>) -> LogIndex {
        item.map_or(LogIndex(0), |item| {
            self.keyspace.cells().modified(item).max(self.history.since)
        })
    }

    /// A number that changes whenever the key does, even if it is created and removed again. For a missing
    /// key, it also changes when another key of its group is removed.
    pub fn watch_mark(&self, database: u8, key: &[u8]) -> u64 {
        let item = self.keyspace.item_in(database, key);
        let version = self.version_of(item).0;
        if item.is_some() && self.deadline_of(item) > self.clock_ms() {
            return version;
        }
        let group = group_of(database, tag_in(database, tag_of(key))) as usize % GROUPS;
        let removed = self.history.removed.get(group).copied().unwrap_or(0);
        MISSING | removed.max(self.history.flushed.0).max(version)
    }

    /// Removes an item for this reason.
    pub(super) fn remove(&mut self, item: CellId, event: Event) {
        let cells = self.keyspace.cells();
        self.history
            .note_removal(group_of(cells.database(item), cells.tag(item)), self.entry_version().0);
        self.note_item(event, item);
        self.keyspace.remove(item);
    }

    /// Removes all keys of some databases.
    pub(super) fn flush(&mut self, databases: Range<u8>) -> Reply {
        self.history.flushed = self.entry_version();
        self.history.removed.clear();
        if let Some(events) = &mut self.events {
            let filled = databases.clone().filter(|database| self.keyspace.len_of(*database) > 0);
            events.flushed = filled.fold(events.flushed, |all, database| all | 1 << database);
        }
        self.keyspace.flush(databases);
        Reply::Ok
    }

    /// The setting `notify-keyspace-events`.
    pub fn notifications(&self) -> Notifications {
        self.history.notifications
    }

    /// Records events until they are [taken](Self::take_events).
    pub(crate) fn record_events(&mut self) {
        self.events = Some(Events::default());
    }

    /// The events, if they were recorded.
    pub(crate) fn take_events(&mut self) -> Option<Events> {
        self.events.take()
    }

    pub(super) fn note(&mut self, event: Event, key: &[u8]) {
        if let Some(events) = &mut self.events {
            events.push(event, self.keyspace.selected(), key);
        }
    }

    pub(super) fn note_item(&mut self, event: Event, item: CellId) {
        if let Some(events) = &mut self.events {
            let mut key = Vec::new();
            self.keyspace.cells().copy_key(item, &mut key);
            events.push(event, self.keyspace.cells().database(item), &key);
        }
    }

    /// Records the events of a key that is about to get a value.
    #[cold]
    pub(super) fn note_put(&mut self, event: Event, key: &[u8]) {
        if self.visible(key).is_none() {
            if self.keyspace.item_of(key).is_some() {
                self.note(Event::Expired, key);
            }
            self.note(Event::New, key);
        }
        if event != Event::New || self.visible(key).is_some() {
            self.note(event, key);
        }
    }
}
