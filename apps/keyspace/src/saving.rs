//! What a snapshot says about order and history, and how a keyspace is rebuilt from its items.
//!
//! The old items come first, in the order of the changes that have ended them. Each item names its changes.

use base::codec::{DecodeError, Reader, Writer};
use base::{LogIndex, limits};

use super::cells::{CellId, ChainEnd};
use super::collection::{Arriving, Collection};
use super::databases::WAITERS;
use super::extension::{Link, Metadata, Number};
use super::history::{CHANGES_MAX, Change, Revisions};
use super::item::{EXTENDED, Kind, NEVER, NewItem};
use super::keyspace::Keyspace;
use super::ordering::ALL_TAGS;
use super::tree;

/// What a snapshot has of an ordered item in addition. Changes count from 1, and 0 is none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lineage {
    metadata: Metadata,
    written_by: u32,
    ended_by: u32,
    /// The revision of that change.
    ended: u64,
}

impl Lineage {
    /// The length of the encoding.
    pub const BYTES: usize = 40;

    /// `created:8 version:8 lease:8 written_by:4 ended_by:4 ended:8`
    pub fn encode(&self, writer: &mut Writer<'_>) {
        let Metadata { created, version, lease } = self.metadata;
        writer.u64(created).u64(version).u64(lease);
        writer.u32(self.written_by).u32(self.ended_by).u64(self.ended);
    }

    /// # Errors
    /// If bytes are missing.
    pub fn decode(from: &mut Reader<'_>) -> Result<Lineage, DecodeError> {
        let metadata = Metadata { created: from.u64()?, version: from.u64()?, lease: from.u64()? };
        Ok(Lineage { metadata, written_by: from.u32()?, ended_by: from.u32()?, ended: from.u64()? })
    }

    /// Whether only the history has the item.
    pub fn is_past(&self) -> bool {
        self.ended_by > 0
    }
}

/// An item whose value is not complete. It is not in the table yet.
#[derive(Debug)]
pub(crate) struct Incomplete {
    pub(crate) item: CellId,
    end: Option<ChainEnd>,
    pub(crate) missing_bytes: usize,
    lineage: Option<Lineage>,
}

fn require(condition: bool) -> Result<(), DecodeError> {
    if condition { Ok(()) } else { Err(DecodeError) }
}

impl Keyspace {
    /// `ordered_below:8 current:8 dropped:8 compacted:8 changes:4`
    pub fn encode_order(&self, writer: &mut Writer<'_>) {
        let Revisions { current, dropped, compacted } = self.history.revisions;
        writer.u64(self.ordered_below).u64(current).u64(dropped).u64(compacted);
        writer.u32(self.history_len() as u32);
    }

    /// The lineage of the item that [`Keyspace::next_walked`] has just returned, if the item was ordered when
    /// the walk began.
    pub fn lineage(&self, item: CellId) -> Option<Lineage> {
        let cells = &self.cells;
        let past = &self.walk.as_ref()?.past;
        let metadata =
            cells.metadata(item).filter(|_| u64::from(cells.tag(item)) < past.ordered_below)?;
        let mut lineage = Lineage { metadata, ..Lineage::default() };
        if cells.kind(item) != Kind::Lease && cells.modified(item).0 > past.dropped {
            lineage.written_by =
                cells.number(item, Number::Change).wrapping_sub(past.first as u32) + 1;
        }
        if !past.left.is_empty() {
            lineage.ended_by = (past.left.start - past.first) as u32 + 1;
            lineage.ended = cells.ended(item);
        }
        Some(lineage)
    }

    /// Removes everything, including the order, to make room for a snapshot.
    pub fn reset(&mut self) {
        self.clear();
        self.ordered_below = 0;
        self.room = 0;
        self.history.freed = 0;
        self.has_kinds = false;
        self.history.revisions = Revisions::default();
    }

    /// Reads what [`Keyspace::encode_order`] has written after the entry at `last`, before any item.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn restore_order(
        &mut self,
        from: &mut Reader<'_>,
        last: LogIndex,
    ) -> Result<(), DecodeError> {
        let (ordered_below, current) = (from.u64()?, from.u64()?);
        let dropped = from.u64()?;
        let compacted = from.u64()?;
        let changes = from.u32()? as usize;
        require(
            !self.has_order() && self.live.len() == 0 && (1..=ALL_TAGS).contains(&ordered_below),
        )?;
        require(last.0 < EXTENDED / 2)?;
        require(dropped.max(compacted) <= current && current <= last.0 && changes <= CHANGES_MAX)?;
        self.ordered_below = ordered_below;
        self.history.freed = dropped;
        self.history.revisions = Revisions { current, dropped, compacted };
        self.history.changes.extend((0..changes).map(|_| Change::default()));
        Ok(())
    }

    /// Stores the header and the key of an item whose value arrives in parts. [`Keyspace::append`] adds them,
    /// and [`Keyspace::complete`] follows the last one.
    ///
    /// # Errors
    /// If the item contradicts what has been restored.
    pub fn begin(&mut self, new: NewItem<'_>, lineage: Option<Lineage>) -> Result<(), DecodeError> {
        let Lineage { metadata, written_by, ended_by, ended } = lineage.unwrap_or_default();
        let is_lease = new.kind == Kind::Lease;
        let modified = new.modified.0;
        require(
            lineage.is_some() == (u64::from(new.tag) < self.ordered_below && new.database == 0)
                && modified < EXTENDED,
        )?;
        require(lineage.is_some() || new.key.len() <= limits::KEY_MAX_BYTES)?;
        require(metadata.lease == 0 || new.deadline_ms == NEVER && !is_lease)?;
        let is_valid_lease = super::leases::is_valid_key(new.key) && new.deadline_ms != NEVER;
        require(!is_lease || is_valid_lease && self.is_ordered() && ended_by == 0)?;
        let is_recent = lineage.is_some() && !is_lease && modified > self.history.revisions.dropped;
        require(is_recent == (written_by > 0))?;
        require(written_by == 0 || self.numbered(written_by).is_some_and(|it| it.1.new.is_none()))?;
        let is_free = self.numbered(ended_by).is_some_and(|it| it.1.old.is_none());
        require(ended_by == 0 || is_free && written_by < ended_by && modified < ended)?;
        if !is_lease {
            self.history.last_written = self.history.last_written.max(modified);
        }
        let (item, end) = self.begin_value(new, ended_by > 0)?;
        if lineage.is_some() {
            self.cells.extend(item, metadata);
        }
        self.has_kinds |= new.kind != Kind::String || new.database > 0;
        self.incomplete = Some(Incomplete { item, end, missing_bytes: new.value_bytes, lineage });
        Ok(())
    }

    /// Stores an item with the elements that have arrived, or one whose value is to be appended.
    fn begin_value(
        &mut self,
        new: NewItem<'_>,
        is_past: bool,
    ) -> Result<(CellId, Option<ChainEnd>), DecodeError> {
        require(new.database <= WAITERS && (new.database == 0 || new.kind != Kind::Lease))?;
        if !new.is_tree {
            require(self.arriving.is_none())?;
            let (item, end) = self.cells.begin_item(new);
            return Ok((item, Some(end)));
        }
        // The history has no elements of an oversized collection.
        let forgotten = is_past.then(|| Collection::new(new.kind));
        let collection = self.arriving.as_ref().map_or(forgotten, Arriving::whole);
        let collection = collection.filter(|it| it.kind() == new.kind).ok_or(DecodeError)?;
        let is_oversized = self.arriving.is_some() && collection.is_oversized(&self.cells);
        require(new.kind.is_collection() && new.value_bytes == 0 && !(is_past && is_oversized))?;
        let item = self.write_tree(new, collection);
        self.abandon_collections();
        Ok((item, None))
    }

    /// The position of a change of the snapshot, and what is known of it.
    fn numbered(&self, number: u32) -> Option<(u64, Change)> {
        let position = self.history.kept + u64::from(number.checked_sub(1)?);
        (position < self.history.end()).then(|| (position, self.history.at(position)))
    }

    /// Appends bytes to the incomplete item or element.
    pub fn append(&mut self, bytes: &[u8]) {
        if let Some(Incomplete { end: Some(end), missing_bytes, .. }) = &mut self.incomplete {
            self.cells.append(end, bytes);
            *missing_bytes -= bytes.len();
        } else if let Some(arriving) = &mut self.arriving {
            arriving.append(&mut self.cells, bytes);
        }
    }

    /// Adds the incomplete item or element, because all of its bytes have arrived.
    ///
    /// # Errors
    /// If its key had another item at the same time, or if the element is malformed. The keyspace must be
    /// [reset](Self::reset) then.
    pub fn complete(&mut self) -> Result<(), DecodeError> {
        if let Some(arriving) = &mut self.arriving {
            return arriving.complete(&mut self.cells).ok_or(DecodeError);
        }
        let Some(Incomplete { item, lineage, .. }) = self.incomplete.take() else { return Ok(()) };
        match lineage {
            None => {}
            Some(_) if self.cells.kind(item) == Kind::Lease => self.enter_lease(item),
            Some(lineage) => return self.complete_ordered(item, lineage),
        }
        self.take_in(item);
        Ok(())
    }

    fn complete_ordered(&mut self, item: CellId, lineage: Lineage) -> Result<(), DecodeError> {
        let older = self.order.insert(&mut self.cells, item);
        if let Some((position, change)) = self.numbered(lineage.written_by) {
            self.history.set(&mut self.cells, position, Change { new: Some(item), ..change });
        }
        if let Some((position, change)) = self.numbered(lineage.ended_by) {
            self.cells.set_past(item, LogIndex(lineage.ended));
            self.history.set(&mut self.cells, position, Change { old: Some(item), ..change });
        } else {
            tree::count(&mut self.cells, item, 1);
            self.take_in(item);
        }
        let cells = &self.cells;
        require(
            older.is_none_or(|it| cells.is_past(it) && cells.ended(it) <= cells.modified(item).0),
        )
    }

    /// All items have arrived.
    ///
    /// # Errors
    /// If they do not form a history.
    pub fn complete_history(&mut self) -> Result<(), DecodeError> {
        require(self.arriving.is_none())?;
        let cells = &self.cells;
        let Revisions { current, dropped, .. } = self.history.revisions;
        let mut last = dropped.saturating_add(1);
        for change in (self.history.kept..self.history.end()).map(|at| self.history.at(at)) {
            require(
                change != Change::default() && (last..=current).contains(&change.revision(cells)),
            )?;
            last = change.revision(cells);
            if let Change { new: Some(new), old: Some(old) } = change {
                require(cells.link(new, Link::Older) == Some(old) && cells.ended(old) == last)?;
            }
        }
        self.history.seal(&mut self.cells);
        Ok(())
    }
}
