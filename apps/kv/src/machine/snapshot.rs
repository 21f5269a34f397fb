//! The snapshot format. A snapshot contains the whole state. It replaces the beginning of a node's log, and
//! is sent to nodes that lag too far behind the log.
//!
//! ```text
//! record    length:4  kind:1  content…             the length includes the kind and the content
//!
//! head      1  version:1  applied:8                once, first
//! section   5  id:2                                the following records belong to this section
//!   members (1)    settings 6  version:4  store_bytes:8
//!                  configuration 7  the members, as encoded by consensus
//!   clock (2)      clock 8  time_ms:8  offset_ms:8
//!   sessions (3)   session 2  origin:2  epoch:8  low_water:8  count:4  { sequence:8  reply }…
//!   others (257…)  state 10  bytes                  any number of pieces
//!   store (256)    history 11  since:8  flushed:8  count:2  { group:2  removed:8 }…  notifications:2
//!                  item 9  deadline_ms:8  modified:8  key length:4  key  value
//!                  order 12  lead:8  see `Keyspace::encode_order`  before the items
//!                  typed item 13  kind:1, then as an item
//!                  ordered item 14  kind:1  `Lineage`:40, then as an item
//!                  element 16  kind:1  number:8  encoding          before the item of its tree
//!                  script 15  is_loaded:1  source                  before the items, oldest first
//! end       4  sessions:8  items:8                 once, last
//! reply     0 (not kept)   1 OK   2 nil   3 integer:8   4 length:4 data   5 length:4 error   6 nil array
//! ```
//!
//! Sections 256 and above belong to state machines: 255 plus the ID. `time_ms` is the time of the cluster's
//! clock, and `time_ms + offset_ms` is the time since 1970.
//!
//! The first release has version 1: no sections, `clock_ms:8` in the head, items (3) without `modified`, and
//! a fingerprint at the end. This version is written until the cluster has agreed on a later one
//! ([`super::Settings`]), and every later release can read it. Items are sorted by the hashes of their keys,
//! sessions by their origins.
//!
//! Records from 12 on need version 3, which is only written once the store needs one of them. Version 4 adds
//! record 16, and the kind 5. Its byte for the kind has the database in the upper five bits, and an item with
//! a tree has no value and the record 17 in place of 13, or 18 in place of 14.
//!
//! A snapshot is written in parts while entries are applied. The sessions are small and written at the start.
//! The items are read by a [walk](keyspace::Keyspace::begin_walk).

use alloc::vec::Vec;
use core::hash::Hasher;

use base::LogIndex;
use base::codec::Writer;
use bytes::Bytes;
use keyspace::{CellId, Cells, Finger, Keyspace, Kind, Lineage, position_of};
use siphasher::sip::SipHasher24;

use super::KvMachine;

pub(super) const FIRST_RELEASE: u8 = 1;
pub(super) const SECOND_RELEASE: u8 = 2;
pub(super) const THIRD_RELEASE: u8 = 3;
pub(super) const VERSION: u8 = 4;

pub(super) const HEAD: u8 = 1;
pub(super) const SESSION: u8 = 2;
pub(super) const OLD_ITEM: u8 = 3;
pub(super) const END: u8 = 4;
pub(super) const SECTION: u8 = 5;
pub(super) const SETTINGS: u8 = 6;
pub(super) const CONFIGURATION: u8 = 7;
pub(super) const CLOCK: u8 = 8;
pub(super) const ITEM: u8 = 9;
pub(super) const STATE: u8 = 10;
pub(super) const HISTORY: u8 = 11;
pub(super) const ORDER: u8 = 12;
pub(super) const TYPED_ITEM: u8 = 13;
pub(super) const ORDERED_ITEM: u8 = 14;
pub(super) const SCRIPT: u8 = 15;
pub(super) const ELEMENT: u8 = 16;
pub(super) const TREE: u8 = 17;
pub(super) const ORDERED_TREE: u8 = 18;
/// The length of the record of an element up to its encoding.
pub(super) const ELEMENT_HEAD_BYTES: usize = 10;
/// The byte for the kind of an item has its database above so many bits.
pub(super) const KIND_BITS: u32 = 3;

pub(super) const SECTION_MEMBERS: u16 = 1;
pub(super) const SECTION_CLOCK: u16 = 2;
pub(super) const SECTION_SESSIONS: u16 = 3;
pub(super) const SECTION_STORE: u16 = 256;
/// The section of a state machine is this plus its ID.
pub(super) const SECTION_MACHINES: u16 = 255;

/// Maximum length of a piece of the state of another state machine.
const STATE_PIECE_BYTES: usize = 16 * 1024;

/// The states of other state machines with their IDs, which are greater than that of the store.
pub type States = Vec<(u16, Bytes)>;

/// The result of reading the next part of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotPart {
    /// The next bytes.
    Bytes(Bytes),
    /// The snapshot is complete.
    End,
    /// No snapshot is in progress.
    Lost,
}

/// A snapshot in progress.
#[derive(Debug)]
pub(super) struct Snapshot {
    version: u8,
    /// Bytes that were written but not returned yet.
    bytes: Vec<u8>,
    /// The current item, and what is being written of it.
    item: Option<(CellId, Progress)>,
    items: u64,
    sessions: u64,
    /// Only used for the format of the first release.
    fingerprint: Fingerprint,
    is_complete: bool,
}

/// How much of an item is written.
#[derive(Clone, Copy, Debug)]
enum Progress {
    /// The elements before this place, and so many bytes of the encoding of the one there.
    Elements(usize, usize),
    /// So many bytes of its value.
    Value(usize),
}

/// The fingerprint of the state, computed item by item.
#[derive(Debug)]
struct Fingerprint {
    sessions: sessions::Fingerprint,
    items: u64,
    item: SipHasher24,
}

impl Fingerprint {
    fn finish(&self) -> u64 {
        self.sessions.with_state(self.items)
    }
}

impl KvMachine {
    /// Starts a snapshot of the current state. Returns the index of the last entry that it includes. A
    /// snapshot that is already in progress is aborted. `configuration` contains the members, in a format of
    /// the caller. `states` are those of other state machines, which must have applied the same entries.
    ///
    /// # Panics
    /// If `states` is not empty, although the cluster has not agreed on a format for them. If the last entry
    /// is still [deleting](Self::is_deleting).
    #[inline(never)]
    pub fn begin_snapshot(&mut self, configuration: &[u8], states: &States) -> LogIndex {
        assert!(!self.is_deleting(), "a snapshot has whole entries");
        let is_first_release = self.settings.version == 0;
        assert!(
            !is_first_release || states.is_empty(),
            "the first release knows one state machine"
        );
        let mut bytes = Vec::new();
        match is_first_release {
            true => record(&mut bytes, HEAD, |writer| {
                writer.u8(FIRST_RELEASE).log_index(self.applied).u64(self.clock_ms());
            }),
            false => self.write_heads(configuration, &mut bytes),
        }
        for (origin, session) in self.sessions.iter() {
            record(&mut bytes, SESSION, |writer| {
                writer.node_id(origin);
                session.encode(writer);
            });
        }
        if !is_first_release {
            states.iter().for_each(|(id, state)| write_state(*id, state, &mut bytes));
            section(&mut bytes, SECTION_STORE);
            record(&mut bytes, HISTORY, |writer| self.history.encode(writer));
        }
        for script in self.scripts.all() {
            record(&mut bytes, SCRIPT, |writer| {
                _ = writer.bool(script.is_loaded).bytes(&script.source)
            });
        }
        if self.keyspace.has_order() {
            record(&mut bytes, ORDER, |writer| {
                self.keyspace.encode_order(writer.u64(self.history.lead))
            });
        }
        self.snapshot = Some(Snapshot {
            version: if is_first_release { FIRST_RELEASE } else { VERSION },
            bytes,
            item: None,
            items: 0,
            sessions: self.sessions.len() as u64,
            fingerprint: Fingerprint {
                sessions: self.sessions.fingerprint(),
                items: 0,
                item: SipHasher24::new(),
            },
            is_complete: false,
        });
        self.keyspace.begin_walk(self.entry_version());
        self.applied
    }

    fn write_heads(&self, configuration: &[u8], bytes: &mut Vec<u8>) {
        record(bytes, HEAD, |writer| {
            let is_plain = self.keyspace.is_plain() && self.scripts.all().is_empty();
            let version = match (is_plain, self.has_trees()) {
                (true, _) => SECOND_RELEASE,
                (false, false) => THIRD_RELEASE,
                (false, true) => VERSION,
            };
            writer.u8(version).log_index(self.applied);
        });
        section(bytes, SECTION_MEMBERS);
        record(bytes, SETTINGS, |writer| {
            writer.bytes(&self.settings.encode());
        });
        record(bytes, CONFIGURATION, |writer| {
            writer.bytes(configuration);
        });
        section(bytes, SECTION_CLOCK);
        record(bytes, CLOCK, |writer| {
            self.sessions.encode_clock(writer);
        });
        section(bytes, SECTION_SESSIONS);
    }

    /// The next bytes of the snapshot, at most `bytes_max`.
    #[inline(never)]
    pub fn snapshot_part(&mut self, bytes_max: usize) -> SnapshotPart {
        let Some(mut snapshot) = self.snapshot.take() else { return SnapshotPart::Lost };
        while snapshot.bytes.len() < bytes_max && !snapshot.is_complete {
            match snapshot.item.take() {
                Some((item, Progress::Elements(place, done))) => {
                    snapshot.write_elements(&self.keyspace, item, (place, done), bytes_max);
                }
                Some((item, Progress::Value(done))) => {
                    snapshot.write_value(self.keyspace.cells(), item, done, bytes_max);
                }
                None => match self.keyspace.next_walked() {
                    Some(item) => snapshot.write_elements(&self.keyspace, item, (0, 0), bytes_max),
                    None => snapshot.end(),
                },
            }
        }
        if snapshot.bytes.is_empty() {
            return SnapshotPart::End;
        }
        let rest = snapshot.bytes.split_off(bytes_max.min(snapshot.bytes.len()));
        let part = core::mem::replace(&mut snapshot.bytes, rest);
        self.snapshot = Some(snapshot);
        SnapshotPart::Bytes(part.into())
    }

    /// Aborts the snapshot in progress.
    pub fn abandon_snapshot(&mut self) {
        self.snapshot = None;
        self.keyspace.abandon_walk();
    }
}

impl Snapshot {
    /// Writes more of the elements of an item, if it has any, and after the last one begins the item.
    fn write_elements(
        &mut self,
        keyspace: &Keyspace,
        item: CellId,
        (start, mut done): (usize, usize),
        bytes_max: usize,
    ) {
        let cells = keyspace.cells();
        let is_forgotten =
            || cells.is_oversized(item) && keyspace.lineage(item).is_some_and(|it| it.is_past());
        let Some(tree) = cells.collection(item).filter(|_| !is_forgotten()) else {
            return self.begin_item(keyspace, item);
        };
        let mut finger = Finger::default();
        for place in start..tree.len(cells) {
            let element = tree.at(cells, place, &mut finger);
            let length = element.encoded_bytes(cells);
            if done == 0 && self.bytes.len() < bytes_max {
                let mut writer = Writer::new(&mut self.bytes);
                writer.u32((ELEMENT_HEAD_BYTES + length) as u32).u8(ELEMENT);
                writer.u8(tree.kind() as u8).u64(element.number(cells));
            } else if self.bytes.len() >= bytes_max {
                self.item = Some((item, Progress::Elements(place, done)));
                return;
            }
            // At least one byte follows the head, so that `done` shows that the head is written.
            let end = length.min(done + bytes_max.saturating_sub(self.bytes.len()).max(1));
            element.part(cells, done..end).append_to(&mut self.bytes);
            if end < length {
                self.item = Some((item, Progress::Elements(place, end)));
                return;
            }
            done = 0;
        }
        self.begin_item(keyspace, item);
    }

    /// Writes the header and the key of an item.
    fn begin_item(&mut self, keyspace: &Keyspace, item: CellId) {
        let cells = keyspace.cells();
        let kind = cells.kind(item);
        let lineage = keyspace.lineage(item);
        let is_first_release = self.version == FIRST_RELEASE;
        let key_bytes = cells.key_bytes(item);
        let is_tree = cells.is_tree(item);
        let database = cells.database(item);
        let value_bytes = if is_tree { 0 } else { cells.stored_bytes(item) };
        let record = match (kind, lineage) {
            _ if is_first_release => OLD_ITEM,
            (Kind::String, None) if database == 0 => ITEM,
            (_, None) if is_tree => TREE,
            (_, Some(_)) if is_tree => ORDERED_TREE,
            (_, None) => TYPED_ITEM,
            (_, Some(_)) => ORDERED_ITEM,
        };
        let deadline_ms = cells.deadline_ms(item);
        let mut writer = Writer::new(&mut self.bytes);
        writer.u32((head_bytes(record) + key_bytes + value_bytes) as u32).u8(record);
        if record >= TYPED_ITEM {
            writer.u8(database << KIND_BITS | kind as u8);
        }
        if let Some(lineage) = lineage {
            lineage.encode(&mut writer);
        }
        writer.u64(deadline_ms);
        if !is_first_release {
            writer.log_index(cells.modified(item));
        }
        writer.u32(key_bytes as u32);
        let key_start = self.bytes.len();
        cells.key(item).append_to(&mut self.bytes);
        if is_first_release {
            let index = position_of(&self.bytes[key_start..]);
            self.fingerprint.item = SipHasher24::new_with_keys(index, deadline_ms);
        }
        self.items += 1;
        self.item = (!is_tree).then_some((item, Progress::Value(0)));
    }

    /// Writes more of the value of an item.
    fn write_value(&mut self, cells: &Cells, item: CellId, mut done: usize, bytes_max: usize) {
        let is_first_release = self.version == FIRST_RELEASE;
        for piece in cells.value_from(item, done) {
            if is_first_release {
                self.fingerprint.item.write(piece);
            }
            self.bytes.extend_from_slice(piece);
            done += piece.len();
            if self.bytes.len() >= bytes_max {
                break;
            }
        }
        if done < cells.value_bytes(item) {
            self.item = Some((item, Progress::Value(done)));
        } else if is_first_release {
            let digest = self.fingerprint.item.finish();
            self.fingerprint.items = self.fingerprint.items.wrapping_add(digest);
        }
    }

    fn end(&mut self) {
        let sessions = self.sessions;
        let items = self.items;
        let digest = (self.version == FIRST_RELEASE).then(|| self.fingerprint.finish());
        record(&mut self.bytes, END, |writer| {
            writer.u64(sessions).u64(items);
            if let Some(digest) = digest {
                writer.u64(digest);
            }
        });
        self.is_complete = true;
    }
}

/// The length of this kind of record up to the key of its item.
pub(super) fn head_bytes(record: u8) -> usize {
    match record {
        OLD_ITEM => 13,
        ITEM => 21,
        TYPED_ITEM | TREE => 22,
        _ => 22 + Lineage::BYTES,
    }
}

/// Appends a record with this kind and the content that `content` writes.
fn record(bytes: &mut Vec<u8>, kind: u8, content: impl FnOnce(&mut Writer<'_>)) {
    let start = bytes.len();
    let mut writer = Writer::new(bytes);
    writer.u32(0).u8(kind);
    content(&mut writer);
    let length = (bytes.len() - start - 4) as u32;
    bytes[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// Writes the state of another state machine.
fn write_state(id: u16, state: &[u8], bytes: &mut Vec<u8>) {
    section(bytes, SECTION_MACHINES + id);
    for piece in state.chunks(STATE_PIECE_BYTES) {
        record(bytes, STATE, |writer| {
            writer.bytes(piece);
        });
    }
}

fn section(bytes: &mut Vec<u8>, id: u16) {
    record(bytes, SECTION, |writer| {
        writer.u16(id);
    });
}
