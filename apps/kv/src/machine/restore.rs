//! Reads a snapshot, which may arrive in chunks of any length.
//!
//! The bytes come from a disk or from another node, so everything is validated, and a snapshot with wrong
//! totals is rejected at its end. Items are stored in the keyspace directly. [`Restore::check`] only
//! validates a snapshot, without storing anything.

use alloc::vec::Vec;
use core::hash::Hasher;

use base::codec::{DecodeError, Reader};
use base::{LogIndex, limits};
use bytes::Bytes;
use keyspace::{
    CELL_BYTES, Keyspace, Kind, Lineage, NewItem, ROOTS_BYTES, TRANSIENT_CELLS, element_cells,
    position_of, tag_in,
};
use sessions::{Sessions, Stamp};
use siphasher::sip::SipHasher24;

use super::Settings;
use super::history::History;
use super::script_cache::ScriptCache;
use super::snapshot::{
    CLOCK, CONFIGURATION, ELEMENT, ELEMENT_HEAD_BYTES, END, FIRST_RELEASE, HEAD, HISTORY, ITEM,
    KIND_BITS, OLD_ITEM, ORDER, ORDERED_ITEM, ORDERED_TREE, SCRIPT, SECOND_RELEASE, SECTION,
    SECTION_CLOCK, SECTION_MACHINES, SECTION_MEMBERS, SECTION_SESSIONS, SECTION_STORE, SESSION,
    SETTINGS, STATE, States, THIRD_RELEASE, TREE, TYPED_ITEM, VERSION, head_bytes,
};

/// Maximum length of a record, which is that of an item. The value of an item is processed in parts. Its
/// header and key, and all other records, are buffered until they are complete.
const RECORD_MAX_BYTES: usize = limits::STORED_VALUE_MAX_BYTES + limits::STORED_KEY_MAX_BYTES + 64;
const WHOLE_RECORD_MAX_BYTES: usize =
    limits::KV_SESSION_REPLIES_MAX_BYTES + 16 * limits::KV_WRITES_IN_FLIGHT_MAX + 64;
const _: () = assert!(WHOLE_RECORD_MAX_BYTES >= limits::STORED_KEY_MAX_BYTES + 64);
const _: () = assert!(WHOLE_RECORD_MAX_BYTES >= limits::CONFIGURATION_MAX_BYTES + 64);
/// Maximum size of the states of all other state machines together.
const STATES_MAX_BYTES: usize = limits::SERVICES_MAX * limits::SERVICE_STATE_MAX_BYTES;

/// Why a snapshot cannot be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RestoreError {
    /// The bytes do not match the format.
    #[error("the snapshot is malformed")]
    Malformed,
    /// The format has another version.
    #[error("the snapshot has format {0}, this image reads up to {VERSION}")]
    Version(u8),
    /// The cluster uses a later version than this image supports.
    #[error(
        "the cluster uses features of version {version}, which this image does not have: start this \
                 node with an image that supports version {version}"
    )]
    Unsupported {
        /// The version of the cluster.
        version: u32,
    },
    /// The data does not fit in the memory of this node.
    #[error("the cluster has more data than the {value} MiB that this machine has memory for: give it more \
                 memory", value = bytes_max >> 20)]
    TooLarge {
        /// The memory of this node for data, in bytes.
        bytes_max: u64,
    },
    /// The snapshot ends too early, or its totals do not match its content.
    #[error("the snapshot is not whole")]
    Incomplete,
}

impl From<DecodeError> for RestoreError {
    fn from(_: DecodeError) -> RestoreError {
        RestoreError::Malformed
    }
}

/// Which records may follow.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Expected {
    #[default]
    Head,
    /// Records of the section with this ID; 0 before the first section.
    Contents(u16),
    Nothing,
}

/// The tag, the hash and the key of an item, whether it is a lease, and its database.
type Place = (u32, u64, Vec<u8>, bool, u8);

/// An item or an element whose bytes are incomplete.
#[derive(Debug)]
struct Partial {
    left: usize,
    is_item: bool,
    /// Only used for the format of the first release.
    hasher: SipHasher24,
}

/// A snapshot that is being read. Everything except the items is kept here until the end.
#[derive(Debug, Default)]
pub struct Restore {
    expected: Expected,
    version: u8,
    pub(super) applied: LogIndex,
    pub(super) settings: Settings,
    pub(super) sessions: Sessions,
    pub(super) history: History,
    /// See [`History::lead`].
    pub(super) lead: u64,
    pub(super) scripts: ScriptCache,
    configuration: Bytes,
    /// The states of other state machines with their IDs. Invariant: at most [`STATES_MAX_BYTES`] in total.
    states: Vec<(u16, Vec<u8>)>,
    items: u64,
    digest: u64,
    /// The place of the last item. Present items must ascend.
    last: Option<Place>,
    partial: Option<Partial>,
    /// The beginning of an incomplete record.
    pending: Vec<u8>,
}

impl Restore {
    /// Validates the next bytes of a snapshot without storing anything.
    ///
    /// # Errors
    /// If the snapshot is invalid. The remaining bytes need not be checked then.
    pub fn check(&mut self, bytes: &[u8]) -> Result<(), RestoreError> {
        self.take(bytes, &mut None)
    }

    /// The last log entry that the snapshot includes, and the members at that point.
    ///
    /// # Errors
    /// If the snapshot is incomplete.
    pub fn finish(&self) -> Result<(LogIndex, &Bytes), RestoreError> {
        let is_whole = self.expected == Expected::Nothing && self.pending.is_empty();
        if is_whole {
            Ok((self.applied, &self.configuration))
        } else {
            Err(RestoreError::Incomplete)
        }
    }

    /// Reads the next bytes. Items are stored in `keyspace`, if there is one.
    pub(super) fn take(
        &mut self,
        mut bytes: &[u8],
        keyspace: &mut Option<&mut Keyspace>,
    ) -> Result<(), RestoreError> {
        while !bytes.is_empty() {
            bytes = self.take_value(bytes, keyspace)?;
            if self.partial.is_some() || bytes.is_empty() {
                break;
            }
            // The beginning of a record is buffered until the rest arrives. Bytes of a value are never
            // buffered here.
            let room = (WHOLE_RECORD_MAX_BYTES + 4).saturating_sub(self.pending.len());
            let (front, rest) = bytes.split_at(bytes.len().min(room));
            self.pending.extend_from_slice(front);
            bytes = rest;
            let pending = core::mem::take(&mut self.pending);
            let left = self.take_records(&pending, keyspace)?;
            if left.len() > WHOLE_RECORD_MAX_BYTES {
                return Err(RestoreError::Malformed);
            }
            self.pending = left.to_vec();
        }
        Ok(())
    }

    /// Reads all complete records. Returns the rest, which begins with an incomplete record.
    fn take_records<'a>(
        &mut self,
        mut bytes: &'a [u8],
        keyspace: &mut Option<&mut Keyspace>,
    ) -> Result<&'a [u8], RestoreError> {
        loop {
            bytes = self.take_value(bytes, keyspace)?;
            let Some((length, behind)) = bytes.split_first_chunk::<4>() else { return Ok(bytes) };
            let length = u32::from_le_bytes(*length) as usize;
            if length == 0 || length > RECORD_MAX_BYTES {
                return Err(RestoreError::Malformed);
            }
            let Some(kind) = behind.first() else { return Ok(bytes) };
            let rest = match (*kind, behind.split_at_checked(length)) {
                (ITEM | OLD_ITEM | TYPED_ITEM | ORDERED_ITEM | TREE | ORDERED_TREE, _) => {
                    self.begin_item(length, behind, keyspace)?
                }
                (ELEMENT, _) => self.begin_element(length, behind, keyspace)?,
                (_, Some((record, rest))) => {
                    self.take_record(record, keyspace).map(|()| Some(rest))?
                }
                (_, None) => None,
            };
            let Some(rest) = rest else { return Ok(bytes) };
            bytes = rest;
        }
    }

    fn take_record(
        &mut self,
        record: &[u8],
        keyspace: &mut Option<&mut Keyspace>,
    ) -> Result<(), RestoreError> {
        let mut reader = Reader::new(record);
        let kind = reader.u8()?;
        match (self.expected, kind) {
            (Expected::Head, HEAD) => self.take_head(reader),
            (Expected::Contents(_), SECTION) if self.version > FIRST_RELEASE => {
                self.expected = Expected::Contents(reader.u16()?);
                Ok(reader.finish()?)
            }
            (Expected::Contents(section), STATE) if section > SECTION_STORE => {
                self.take_state(section - SECTION_MACHINES, reader.rest())
            }
            (Expected::Contents(SECTION_MEMBERS), SETTINGS) => {
                let settings = reader.rest();
                self.settings = Settings::decode(settings)?;
                Ok(())
            }
            (Expected::Contents(SECTION_MEMBERS), CONFIGURATION) => {
                self.configuration = Bytes::copy_from_slice(reader.rest());
                Ok(())
            }
            (Expected::Contents(SECTION_CLOCK), CLOCK) => {
                self.sessions.decode_clock(&mut reader)?;
                Ok(reader.finish()?)
            }
            (Expected::Contents(SECTION_STORE), HISTORY) => {
                self.history = History::decode(&mut reader)?;
                Ok(reader.finish()?)
            }
            (Expected::Contents(SECTION_SESSIONS), SESSION) => self.take_session(reader),
            (Expected::Contents(0), SESSION) if self.version == FIRST_RELEASE => {
                self.take_session(reader)
            }
            (Expected::Contents(SECTION_STORE), ORDER) if self.version >= THIRD_RELEASE => {
                self.lead = reader.u64()?;
                let Some(keyspace) = keyspace else { return Ok(()) };
                keyspace.restore_order(&mut reader, self.last_version())?;
                Ok(reader.finish()?)
            }
            (Expected::Contents(SECTION_STORE), SCRIPT) if self.version >= THIRD_RELEASE => {
                let is_loaded = reader.bool()?;
                let source = reader.rest();
                self.scripts.insert(lua::digest(source), source, is_loaded);
                Ok(())
            }
            (Expected::Contents(_), END) => {
                keyspace.as_mut().map_or(Ok(()), |it| it.complete_history())?;
                self.take_end(reader)
            }
            _ => Err(RestoreError::Malformed),
        }
    }

    /// Appends to the state of another state machine.
    fn take_state(&mut self, id: u16, piece: &[u8]) -> Result<(), RestoreError> {
        let bytes: usize = self.states.iter().map(|(_, state)| state.len()).sum();
        if bytes + piece.len() > STATES_MAX_BYTES {
            return Err(RestoreError::Malformed);
        }
        match self.states.last_mut().filter(|(last, _)| *last == id) {
            Some((_, state)) => state.extend_from_slice(piece),
            None => self.states.push((id, piece.to_vec())),
        }
        Ok(())
    }

    /// Moves the states of other state machines out.
    pub(super) fn take_states(&mut self) -> States {
        let states = core::mem::take(&mut self.states);
        states.into_iter().map(|(id, state)| (id, state.into())).collect()
    }

    fn last_version(&self) -> LogIndex {
        LogIndex(self.applied.0.saturating_add(self.lead))
    }

    fn take_head(&mut self, mut reader: Reader<'_>) -> Result<(), RestoreError> {
        self.version = reader.u8()?;
        match self.version {
            FIRST_RELEASE => {
                self.applied = reader.log_index()?;
                let stamp = Stamp { time_ms: reader.u64()?, offset_ms: None };
                self.sessions.advance_clock(stamp);
            }
            SECOND_RELEASE..=VERSION => self.applied = reader.log_index()?,
            version => return Err(RestoreError::Version(version)),
        }
        self.expected = Expected::Contents(0);
        Ok(reader.finish()?)
    }

    fn take_session(&mut self, mut reader: Reader<'_>) -> Result<(), RestoreError> {
        if self.items > 0 {
            return Err(RestoreError::Malformed);
        }
        self.sessions.decode_session(&mut reader)?;
        Ok(reader.finish()?)
    }

    /// Reads the header and the key of an item. Returns what follows them, or `None` if they are incomplete.
    fn begin_item<'a>(
        &mut self,
        length: usize,
        record: &'a [u8],
        keyspace: &mut Option<&mut Keyspace>,
    ) -> Result<Option<&'a [u8]>, RestoreError> {
        let is_old = match (self.expected, self.version, record[0]) {
            (Expected::Contents(0), FIRST_RELEASE, OLD_ITEM) => true,
            (Expected::Contents(SECTION_STORE), _, ITEM)
            | (Expected::Contents(SECTION_STORE), THIRD_RELEASE, TYPED_ITEM | ORDERED_ITEM)
            | (Expected::Contents(SECTION_STORE), VERSION, TYPED_ITEM..) => false,
            _ => return Err(RestoreError::Malformed),
        };
        let mut reader = Reader::new(&record[1..]);
        let Some(head) = record.get(..head_bytes(record[0])) else { return Ok(None) };
        let kind = if record[0] >= TYPED_ITEM { reader.u8()? } else { 0 };
        let database = kind >> KIND_BITS;
        let kind = Kind::of(kind % (1 << KIND_BITS)).ok_or(RestoreError::Malformed)?;
        let lineage = matches!(record[0], ORDERED_ITEM | ORDERED_TREE)
            .then(|| Lineage::decode(&mut reader))
            .transpose()?;
        let is_past = lineage.is_some_and(|it| it.is_past());
        let deadline_ms = reader.u64()?;
        let modified = if is_old { self.applied } else { reader.log_index()? };
        let key_bytes = reader.u32()? as usize;
        let value_bytes = length.checked_sub(head.len() + key_bytes);
        let value_bytes = value_bytes.filter(|bytes| *bytes <= limits::STORED_VALUE_MAX_BYTES);
        let value_bytes = value_bytes.ok_or(RestoreError::Malformed)?;
        if key_bytes > limits::STORED_KEY_MAX_BYTES || modified > self.last_version() {
            return Err(RestoreError::Malformed);
        }
        let Ok(key) = reader.bytes(key_bytes) else { return Ok(None) };
        let position = position_of(key);
        let tag = tag_in(database, (position >> 31) as u32);
        let index = (tag, position, key.to_vec(), kind == Kind::Lease, database);
        if self.last.as_ref().is_some_and(|last| is_past || *last >= index) {
            return Err(RestoreError::Malformed);
        }
        let hasher = SipHasher24::new_with_keys(position, deadline_ms);
        let is_tree = record[0] >= TREE;
        let new = NewItem { tag, database, is_tree, kind, key, value_bytes, deadline_ms, modified };
        if let Some(keyspace) = keyspace {
            require_cells(keyspace, keyspace.item_cells(key_bytes, value_bytes.max(ROOTS_BYTES)))?;
            keyspace.begin(new, lineage)?;
        }
        self.last = (!is_past).then_some(index);
        self.partial = Some(Partial { left: value_bytes, is_item: true, hasher });
        Ok(Some(reader.rest()))
    }

    /// Reads the header of an element. Returns what follows it, or `None` if it is incomplete.
    fn begin_element<'a>(
        &mut self,
        length: usize,
        record: &'a [u8],
        keyspace: &mut Option<&mut Keyspace>,
    ) -> Result<Option<&'a [u8]>, RestoreError> {
        let is_expected =
            (self.expected, self.version) == (Expected::Contents(SECTION_STORE), VERSION);
        let left = length.checked_sub(ELEMENT_HEAD_BYTES).filter(|_| is_expected);
        let left = left.ok_or(RestoreError::Malformed)?;
        let Some((head, rest)) = record.split_at_checked(ELEMENT_HEAD_BYTES) else {
            return Ok(None);
        };
        let mut reader = Reader::new(&head[1..]);
        let kind = Kind::of(reader.u8()?).ok_or(RestoreError::Malformed)?;
        if let Some(keyspace) = keyspace {
            require_cells(keyspace, element_cells(left) + TRANSIENT_CELLS)?;
            keyspace.begin_element(kind, reader.u64()?, left)?;
        }
        self.partial = Some(Partial { left, is_item: false, hasher: SipHasher24::new() });
        Ok(Some(rest))
    }

    /// Reads more of the value of the current item. Returns what follows the value.
    fn take_value<'a>(
        &mut self,
        bytes: &'a [u8],
        keyspace: &mut Option<&mut Keyspace>,
    ) -> Result<&'a [u8], RestoreError> {
        let Some(partial) = &mut self.partial else { return Ok(bytes) };
        let (value, rest) = bytes.split_at(bytes.len().min(partial.left));
        partial.left -= value.len();
        if self.version == FIRST_RELEASE {
            partial.hasher.write(value);
        }
        if let Some(keyspace) = keyspace {
            keyspace.append(value);
        }
        if partial.left == 0 {
            if let Some(keyspace) = keyspace {
                keyspace.complete()?;
            }
            self.items += u64::from(partial.is_item);
            if self.version == FIRST_RELEASE {
                self.digest = self.digest.wrapping_add(partial.hasher.finish());
            }
            self.partial = None;
        }
        Ok(rest)
    }

    fn take_end(&mut self, mut reader: Reader<'_>) -> Result<(), RestoreError> {
        let (sessions, items) = (reader.u64()?, reader.u64()?);
        let is_same = match self.version {
            FIRST_RELEASE => reader.u64()? == self.sessions.fingerprint().with_state(self.digest),
            _ => self.settings.version > 0,
        };
        reader.finish()?;
        self.expected = Expected::Nothing;
        let is_whole = is_same && sessions == self.sessions.len() as u64 && items == self.items;
        if is_whole { Ok(()) } else { Err(RestoreError::Incomplete) }
    }
}

fn require_cells(keyspace: &Keyspace, count: usize) -> Result<(), RestoreError> {
    let cells = keyspace.cells();
    let bytes_max = (cells.total() * CELL_BYTES) as u64;
    if cells.available() < count { Err(RestoreError::TooLarge { bytes_max }) } else { Ok(()) }
}
