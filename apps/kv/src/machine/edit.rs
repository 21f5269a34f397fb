//! Execution of writes that version 1 of the cluster has introduced.

use alloc::string::ToString;

use bytes::Bytes;
use keyspace::{CellId, NEVER, Part};

use super::answer::Answer;
use super::events::Event;
use super::{KvMachine, OUT_OF_MEMORY};
use crate::command::{CommandError, Decimal, DecimalError, Expiry, SetCondition, Transfer};
use crate::resp::Reply;

const NO_SUCH_KEY: Reply = Reply::error("ERR no such key");
/// Longer values are not decimal numbers.
const DECIMAL_MAX_BYTES: usize = 255;

impl KvMachine {
    /// The time of the cluster's clock at this many milliseconds since 1970.
    pub(super) fn time_of_unix(&self, unix_ms: i64) -> u64 {
        let unix_ms = unix_ms.max(0).unsigned_abs();
        unix_ms.saturating_sub_signed(self.sessions.clock_offset_ms())
    }

    /// The milliseconds since 1970 at this time of the cluster's clock.
    pub(super) fn unix_ms_of(&self, time_ms: u64) -> i64 {
        let unix_ms = time_ms.saturating_add_signed(self.sessions.clock_offset_ms());
        i64::try_from(unix_ms).unwrap_or(i64::MAX)
    }

    pub(super) fn set_several_if_absent(&mut self, pairs: &[(Bytes, Bytes)]) -> Reply {
        if pairs.iter().any(|(key, _)| self.visible(key).is_some()) {
            return Reply::Integer(0);
        }
        match self.set_several(pairs) {
            Reply::Ok => Reply::Integer(1),
            error => error,
        }
    }

    pub(super) fn delete_if(&mut self, key: &Bytes, condition: &SetCondition) -> Reply {
        match self.visible(key) {
            Some(item) if self.holds(condition, Some(item)) => {
                self.remove(item, Event::Del);
                Reply::Integer(1)
            }
            Some(_) | None => Reply::Integer(0),
        }
    }

    pub(super) fn get_and_expire(&mut self, key: &Bytes, expiry: Expiry) -> Answer {
        let Some(item) = self.visible(key) else {
            return Reply::Nil.into();
        };
        if !self.can_copy(item) {
            return OUT_OF_MEMORY.into();
        }
        let value = self.pin(item);
        if expiry != Expiry::Never || self.deadline_of(Some(item)) != NEVER {
            self.set_deadline(item, self.deadline_after(expiry, Some(item)));
        }
        Answer::Value(value)
    }

    /// `RENAME`, `COPY` and `MOVE`. `to` is in the selected database unless `database` names another one.
    pub(super) fn transfer(
        &mut self,
        from: &Bytes,
        to: &Bytes,
        mode: Transfer,
        database: Option<u8>,
    ) -> Reply {
        let source = self.keyspace.selected();
        let removes = matches!(mode, Transfer::Rename | Transfer::RenameNx);
        let is_same = from == to && database.is_none_or(|it| it == source);
        let item = match (self.visible(from), database) {
            (_, Some(_)) if is_same => return CommandError::SameObject.reply(),
            (Some(item), _) => item,
            (None, None) if removes => return NO_SUCH_KEY,
            (None, _) => return Reply::Integer(0),
        };
        let events = match database {
            _ if !removes => (None, Event::CopyTo),
            None => (Some(Event::RenameFrom), Event::RenameTo),
            Some(_) => (Some(Event::MoveFrom), Event::MoveTo),
        };
        self.keyspace.select(database.unwrap_or(source));
        let done = if mode == Transfer::Rename { Reply::Ok } else { Reply::Integer(1) };
        let reply = match mode {
            Transfer::RenameNx | Transfer::Copy if self.visible(to).is_some() => Reply::Integer(0),
            _ if is_same || self.copy_to(item, to, events) => done,
            _ => OUT_OF_MEMORY,
        };
        self.keyspace.select(source);
        reply
    }

    /// Gives a key the value and the deadline of an item, unless there is no room. The item is removed if
    /// there is an event for that.
    fn copy_to(
        &mut self,
        item: CellId,
        to: &Bytes,
        (removal, event): (Option<Event>, Event),
    ) -> bool {
        let cells = self.keyspace.cells();
        let tree = cells.collection(item);
        let tree_cells = tree.map_or(0, |it| it.cells(cells));
        let new = [(to, self.length(item))];
        if !self.has_room_without(removal.and(Some(item)), tree_cells, &new) || !self.can_copy(item)
        {
            return false;
        }
        if let (None, Some(tree)) = (removal, tree) {
            // The trees are shared, and this entry has no reserve for changing both.
            self.usage.cells += tree.reserve_cells(cells);
        }
        self.spend_on_bytes(self.length(item));
        // For Redis, the key is new even if it replaces another one.
        let deadline_ms = self.deadline_of(Some(item));
        self.put_kind(self.kind(item), to, &[Part::ValueOf(item)], deadline_ms, Event::New);
        if let Some(removal) = removal {
            self.remove(item, removal);
        }
        self.note(event, to);
        true
    }

    /// The length of a value after bytes up to `end` were written.
    pub(super) fn length_with(&self, key: &Bytes, end: usize) -> usize {
        self.visible(key).map_or(0, |item| self.length(item)).max(end)
    }

    /// Replaces a part of a value and returns the new length. The value grows if necessary.
    pub(super) fn overwrite(
        &mut self,
        key: &Bytes,
        offset: usize,
        bytes: &[u8],
        event: Event,
    ) -> Reply {
        let item = self.visible(key);
        let before = item.map_or(0, |item| self.length(item));
        let end = offset + bytes.len();
        let length = before.max(end);
        if !self.has_room(&[(key, length)]) || item.is_some_and(|it| !self.can_copy(it)) {
            return OUT_OF_MEMORY;
        }
        let part = |start: usize, end: usize| match item {
            Some(item) if start < end => Part::Slice { item, start, length: end - start },
            Some(_) | None => Part::Zeros(0),
        };
        let value = [
            part(0, offset.min(before)),
            Part::Zeros(offset.saturating_sub(before)),
            Part::Bytes(bytes),
            part(end, before),
        ];
        self.spend_on_bytes(length);
        self.put(key, &value, self.deadline_of(item), event);
        Reply::count(length)
    }

    /// Sets a bit and returns the previous one.
    pub(super) fn set_bit(&mut self, key: &Bytes, offset: u32, bit: bool) -> Reply {
        let at = offset as usize / 8;
        let mask = 0x80 >> (offset % 8);
        let before = self.visible(key).map_or(0, |item| self.byte_at(item, at));
        let after = if bit { before | mask } else { before & !mask };
        if after == before && at < self.length_with(key, 0) {
            return Reply::count(usize::from(bit));
        }
        match self.overwrite(key, at, &[after], Event::SetBit) {
            Reply::Integer(_) => Reply::count(usize::from(before & mask != 0)),
            error => error,
        }
    }

    /// A byte of a value, or 0 behind its end.
    pub(super) fn byte_at(&self, item: CellId, at: usize) -> u8 {
        let length = usize::from(at < self.length(item));
        self.keyspace.cells().value_part(item, at, length).flatten().copied().next().unwrap_or(0)
    }

    pub(super) fn add_decimal(&mut self, key: &Bytes, delta: Decimal) -> Reply {
        let item = self.visible(key);
        let number = item.map_or(Ok(Decimal::default()), |item| {
            let text = self.text_of(item, DECIMAL_MAX_BYTES).ok_or(DecimalError::Malformed)?;
            Decimal::parse(&text)
        });
        let sum = number.and_then(|number| number.checked_add(delta).ok_or(DecimalError::TooLarge));
        let text = match sum {
            Ok(sum) => sum.to_string(),
            Err(error) => return CommandError::from(error).reply(),
        };
        if !self.has_room(&[(key, text.len())]) {
            return OUT_OF_MEMORY;
        }
        self.put(key, &[Part::Bytes(text.as_bytes())], self.deadline_of(item), Event::IncrByFloat);
        Reply::from(text)
    }
}
