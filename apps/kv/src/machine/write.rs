//! Execution of writes.

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use acl::{Grant, Policy};
use base::limits;
use bytes::Bytes;
use keyspace::{CellId, ENTRY_CELLS_MAX, Kind, NEVER, Part, Properties, first_release_cost};

use super::answer::Answer;
use super::events::Event;
use super::transaction::{Growth, Growths, NOT_ALLOWED, TOO_LARGE};
use super::{KvMachine, RequestId, Settings};
use crate::command::{
    Context, Expiry, NOT_INTEGER, STRING_TOO_LONG, Set, SetAnswer, SetCondition, WRONG_TYPE, Write,
};
use crate::resp::{Reply, parse_i64};

/// The reply to a write for which there is not enough memory. The data is unchanged.
pub const OUT_OF_MEMORY: Reply = Reply::error(OUT_OF_MEMORY_TEXT);
/// The text of [`OUT_OF_MEMORY`].
pub const OUT_OF_MEMORY_TEXT: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// The reply to a command whose user has lost a right since it was allowed.
pub const REVOKED: Reply = Reply::error(
    "TRYAGAIN the permissions of this user have just changed: the command was not executed",
);

const OVERFLOW: Reply = Reply::error("ERR increment or decrement would overflow");
pub const NEEDS_UPGRADE: Reply = Reply::error(
    "ERR some members of the cluster do not support this command: upgrade all of them first",
);
/// Maximum length of an integer in decimal.
const NUMBER_MAX_BYTES: usize = 20;

impl KvMachine {
    /// The users.
    #[inline]
    pub fn policy(&self) -> &Arc<Policy> {
        &self.policy
    }

    /// Sets the users after a restore. They decide which writes are executed.
    pub fn set_policy(&mut self, policy: Arc<Policy>) {
        self.policy = policy;
    }

    /// Executes the write of an entry, unless the policy no longer allows it.
    #[inline]
    pub(super) fn execute_request(
        &mut self,
        id: RequestId,
        context: Context,
        write: &Write,
    ) -> Answer {
        if !self.policy.honours(context.grant) {
            return REVOKED.into();
        }
        self.keyspace.select(context.database);
        let answer = match write {
            Write::Collection(_) | Write::Waiters { .. } => self.execute_alone(id, context, write),
            _ => self.execute(context.grant, write),
        };
        self.keyspace.select(0);
        if self.keyspace.has_waiters() {
            self.attend_waiters();
        }
        answer
    }

    /// Executes a write that can do more if it has an entry to itself.
    #[inline(never)]
    fn execute_alone(&mut self, id: RequestId, context: Context, write: &Write) -> Answer {
        match (self.refusal_of(write), write) {
            (None, Write::Collection(call)) => match self.execute_call(call, true) {
                Answer::Reply(Reply::Nil | Reply::NilArray) if call.timeout().is_some() => {
                    self.block(id, context, call).into()
                }
                answer => answer,
            },
            (None, Write::Waiters { are_waiting, sequences }) => {
                self.update_waiters(id, *are_waiting, sequences);
                Reply::Ok.into()
            }
            (refusal, _) => refusal.unwrap_or(NOT_ALLOWED).into(),
        }
    }

    /// Executes a write at the current time of the cluster's clock.
    pub(super) fn execute(&mut self, grant: Grant, write: &Write) -> Answer {
        if let Some(reply) = self.refusal_of(write) {
            return reply.into();
        }
        match write {
            Write::Set(set) => self.set(set),
            Write::Collection(call) => self.execute_call(call, false),
            Write::Waiters { .. } => NOT_ALLOWED.into(),
            Write::GetDel(key)
            | Write::Append { key, .. }
            | Write::GetEx { key, .. }
            | Write::SetRange { key, .. }
            | Write::SetBit { key, .. }
            | Write::AddDecimal { key, .. }
                if self.has_collection(key) =>
            {
                WRONG_TYPE.into()
            }
            Write::DelIf { key, condition }
                if condition.compares_value() && self.has_collection(key) =>
            {
                WRONG_TYPE.into()
            }
            Write::GetDel(key) => match self.visible(key) {
                Some(item) => {
                    let value = self.pin(item);
                    self.remove(item, Event::Del);
                    Answer::Value(value)
                }
                None => Reply::Nil.into(),
            },
            Write::Del(keys) => {
                Reply::count(keys.iter().filter(|key| self.delete(key)).count()).into()
            }
            Write::Add { key, delta } => self.add(key, *delta).into(),
            Write::Append { key, tail } => self.append(key, tail).into(),
            Write::MSet(pairs) => self.set_several(pairs).into(),
            Write::Expire { key, ttl_ms, condition } => {
                let deadline_ms = self.clock_ms().saturating_add_signed(*ttl_ms);
                self.expire(key, deadline_ms, *condition).into()
            }
            Write::Persist(key) => self.persist(key).into(),
            Write::Flush => {
                self.flush(self.keyspace.selected()..self.keyspace.selected() + 1).into()
            }
            Write::FlushAll => self.flush(0..acl::DATABASES).into(),
            Write::Notify(classes) => {
                self.history.notifications = *classes;
                Reply::Ok.into()
            }
            Write::Transaction(transaction) => self.execute_all(grant, transaction).into(),
            Write::Eval(call) => self.within_limits(grant, &mut |run| run.eval(call)).into(),
            Write::LoadScript(source) => self.load_script(source).into(),
            Write::FlushScripts => {
                self.scripts = Default::default();
                Reply::Ok.into()
            }
            Write::MSetNx(pairs) => self.set_several_if_absent(pairs).into(),
            Write::DelIf { key, condition } => self.delete_if(key, condition).into(),
            Write::GetEx { key, expiry } => self.get_and_expire(key, *expiry),
            Write::ExpireAt { key, unix_ms, condition } => {
                self.expire(key, self.time_of_unix(*unix_ms), *condition).into()
            }
            Write::Transfer { from, to, mode } => self.transfer(from, to, *mode, None).into(),
            Write::TransferTo { from, to, mode, database } => {
                self.transfer(from, to, *mode, Some(*database)).into()
            }
            Write::SetRange { key, offset, bytes } => {
                self.overwrite(key, *offset as usize, bytes, Event::SetRange).into()
            }
            Write::SetBit { key, offset, bit } => self.set_bit(key, *offset, *bit).into(),
            Write::AddDecimal { key, delta } => self.add_decimal(key, *delta).into(),
        }
    }

    /// The error for a write that some members may not support yet. `None` if it may be proposed.
    pub fn refusal_of(&self, write: &Write) -> Option<Reply> {
        (write.needs_version() > self.settings.version).then_some(NEEDS_UPGRADE)
    }

    /// Whether a write would be rejected for lack of memory. This is checked before the write is proposed, on
    /// a node whose state may be behind.
    pub fn lacks_room_for(&self, write: &Write) -> bool {
        // Looking the keys up is only worth it if the largest entry would not fit.
        if self.keyspace.data_cells() + ENTRY_CELLS_MAX <= self.data_cells_max() {
            return false;
        }
        match write {
            Write::Set(set) => !self.has_room(&[(&set.key, set.value.len())]),
            Write::Append { key, tail } => {
                let length = self.visible(key).map_or(0, |item| self.length(item));
                !self.has_room(&[(key, length + tail.len())])
            }
            Write::MSet(pairs) | Write::MSetNx(pairs) => !self.has_room(&lengths(pairs)),
            Write::Add { key, .. } | Write::AddDecimal { key, .. } => !self.has_room(&[(key, 1)]),
            Write::SetRange { key, offset, bytes } => {
                !self.has_room(&[(key, self.length_with(key, *offset as usize + bytes.len()))])
            }
            Write::SetBit { key, offset, .. } => {
                !self.has_room(&[(key, self.length_with(key, *offset as usize / 8 + 1))])
            }
            Write::GetDel(_)
            | Write::Del(_)
            | Write::Expire { .. }
            | Write::Persist(_)
            | Write::Flush
            | Write::FlushAll
            | Write::Waiters { .. }
            | Write::TransferTo { .. }
            | Write::Notify(_)
            | Write::Eval(_)
            | Write::LoadScript(_)
            | Write::FlushScripts
            | Write::Transaction(_)
            | Write::Collection(_)
            | Write::DelIf { .. }
            | Write::GetEx { .. }
            | Write::ExpireAt { .. }
            | Write::Transfer { .. } => false,
        }
    }

    /// Whether these keys may get values of these lengths. The keys must be different. Data that does not
    /// grow is always accepted.
    pub(super) fn has_room(&self, items: &[(&Bytes, usize)]) -> bool {
        self.has_room_without(None, 0, items)
    }

    /// Like [`has_room`](Self::has_room), if another item is removed, and trees of so many cells are added.
    pub(super) fn has_room_without(
        &self,
        removed: Option<CellId>,
        tree_cells: usize,
        items: &[(&Bytes, usize)],
    ) -> bool {
        let is_first_release = self.settings.version == 0;
        let cost = |key_bytes, value_bytes| match is_first_release {
            true => first_release_cost(key_bytes, value_bytes),
            false => self.keyspace.item_cells(key_bytes, value_bytes),
        };
        let cells = self.keyspace.cells();
        let cost_of = |item| match is_first_release {
            true => first_release_cost(cells.key_bytes(item), cells.stored_bytes(item)),
            false => self.counted_cells(item),
        };
        let grown =
            tree_cells + items.iter().map(|(key, bytes)| cost(key.len(), *bytes)).sum::<usize>();
        let (used, limit) = match is_first_release {
            true => (self.first_release_bytes(), limits::KV_FIRST_RELEASE_MAX_BYTES),
            false => (self.keyspace.data_cells(), self.data_cells_max()),
        };
        // Only a nearly full store needs to look the keys up.
        if used + grown <= limit {
            return true;
        }
        let replaced = items.iter().filter_map(|(key, _)| self.visible(key));
        let freed: usize = replaced.chain(removed).map(cost_of).sum();
        grown <= freed || used + (grown - freed) <= limit
    }

    /// The cells that are freed with an item. While keys are being ordered, all of them count as ordered.
    pub(super) fn counted_cells(&self, item: CellId) -> usize {
        let cells = self.keyspace.cells();
        let is_unordered = cells.database(item) == 0 && cells.metadata(item).is_none();
        cells.cells_of(item) + usize::from(is_unordered && self.keyspace.has_order())
    }

    pub(super) fn visible(&self, key: &[u8]) -> Option<CellId> {
        self.keyspace.get(key, self.clock_ms())
    }

    /// The length of a string or a packed collection. That of a tree counts as a few bytes.
    pub(super) fn length(&self, item: CellId) -> usize {
        self.keyspace.cells().stored_bytes(item)
    }

    pub(super) fn deadline_of(&self, item: Option<CellId>) -> u64 {
        item.map_or(NEVER, |item| self.keyspace.cells().deadline_ms(item))
    }

    /// Deletes a key. Returns whether the key was visible.
    pub(super) fn delete(&mut self, key: &[u8]) -> bool {
        let Some(item) = self.keyspace.item_of(key) else { return false };
        let is_visible = self.deadline_of(Some(item)) > self.clock_ms();
        self.remove(item, if is_visible { Event::Del } else { Event::Expired });
        is_visible
    }

    pub(super) fn put(&mut self, key: &[u8], value: &[Part<'_>], deadline_ms: u64, event: Event) {
        self.put_kind(Kind::String, key, value, deadline_ms, event);
    }

    pub(super) fn put_kind(
        &mut self,
        kind: Kind,
        key: &[u8],
        value: &[Part<'_>],
        deadline_ms: u64,
        event: Event,
    ) {
        if self.events.is_some() {
            self.note_put(event, key);
        }
        if kind != Kind::String && self.keyspace.has_waiters() {
            self.note_ready(kind, key);
        }
        let lease = if self.keyspace.has_order() { self.lease_after(key, event) } else { 0 };
        self.keyspace.put(key, value, Properties { kind, deadline_ms, lease });
    }

    fn set(&mut self, set: &Set) -> Answer {
        // Most writes do not depend on what the key has had, and save a search.
        let is_blind = set.condition == SetCondition::Always
            && set.answer != SetAnswer::Previous
            && set.expiry != Expiry::Keep;
        let item = if is_blind { None } else { self.visible(&set.key) };
        if set.needs_string() && self.is_collection(item) {
            return WRONG_TYPE.into();
        }
        let holds = self.holds(&set.condition, item);
        if holds && !self.has_room(&[(&set.key, set.value.len())]) {
            return OUT_OF_MEMORY.into();
        }
        let answer = match (set.answer, item) {
            (SetAnswer::Previous, Some(item)) => Answer::Value(self.pin(item)),
            (SetAnswer::Previous, None) => Reply::Nil.into(),
            (SetAnswer::Done, _) if holds => Reply::Ok.into(),
            (SetAnswer::Version, _) if holds => {
                Reply::Integer(self.entry_version().0.cast_signed()).into()
            }
            (SetAnswer::Done | SetAnswer::Version, _) => Reply::Nil.into(),
            (SetAnswer::Count, _) => Reply::count(usize::from(holds)).into(),
        };
        if holds {
            let deadline_ms = self.deadline_after(set.expiry, item);
            if deadline_ms > self.clock_ms() {
                self.put(&set.key, &[Part::Bytes(&set.value)], deadline_ms, Event::Set);
                if matches!(set.expiry, Expiry::After(_) | Expiry::At(_)) {
                    self.note(Event::Expire, &set.key);
                }
            } else {
                self.delete(&set.key);
            }
        }
        answer
    }

    pub(super) fn holds(&self, condition: &SetCondition, item: Option<CellId>) -> bool {
        let has = |value| item.is_some_and(|item| self.keyspace.cells().has_value(item, value));
        match condition {
            SetCondition::Always => true,
            SetCondition::Absent => item.is_none(),
            SetCondition::Present => item.is_some(),
            SetCondition::Equal(value) => has(value),
            SetCondition::Different(value) => !has(value),
            SetCondition::Version(version) => self.version_of(item) == *version,
        }
    }

    /// The new deadline of an item.
    pub(super) fn deadline_after(&self, expiry: Expiry, item: Option<CellId>) -> u64 {
        match expiry {
            Expiry::Never => NEVER,
            Expiry::Keep => self.deadline_of(item),
            Expiry::After(ttl_ms) => self.clock_ms().saturating_add(ttl_ms),
            Expiry::At(unix_ms) => self.time_of_unix(unix_ms.try_into().unwrap_or(i64::MAX)),
        }
    }

    pub(super) fn set_several(&mut self, pairs: &[(Bytes, Bytes)]) -> Reply {
        let cells =
            pairs.iter().map(|(key, value)| self.keyspace.item_cells(key.len(), value.len()));
        if cells.sum::<usize>() > ENTRY_CELLS_MAX {
            return TOO_LARGE;
        }
        if !self.has_room(&lengths(pairs)) {
            return OUT_OF_MEMORY;
        }
        for (key, value) in pairs {
            self.put(key, &[Part::Bytes(value)], NEVER, Event::Set);
        }
        Reply::Ok
    }

    fn add(&mut self, key: &Bytes, delta: i64) -> Reply {
        let item = self.visible(key);
        let deadline_ms = self.deadline_of(item);
        let Some(number) = item.map_or(Some(0), |item| self.number(item)) else {
            // The encoding of a collection is never a number.
            return if self.is_collection(item) { WRONG_TYPE } else { NOT_INTEGER };
        };
        let Some(sum) = number.checked_add(delta) else {
            return OVERFLOW;
        };
        let text = sum.to_string();
        if !self.has_room(&[(key, text.len())]) {
            return OUT_OF_MEMORY;
        }
        self.put(key, &[Part::Bytes(text.as_bytes())], deadline_ms, Event::IncrBy);
        Reply::Integer(sum)
    }

    /// The value as an integer, if it is one.
    pub(super) fn number(&self, item: CellId) -> Option<i64> {
        self.text_of(item, NUMBER_MAX_BYTES).and_then(|text| parse_i64(&text))
    }

    /// A copy of the value, unless it is longer than `length_max`.
    pub(super) fn text_of(&self, item: CellId, length_max: usize) -> Option<Vec<u8>> {
        let is_short = self.length(item) <= length_max && !self.keyspace.cells().is_tree(item);
        is_short.then(|| self.keyspace.cells().value(item).flatten().copied().collect())
    }

    fn append(&mut self, key: &Bytes, tail: &Bytes) -> Reply {
        let item = self.visible(key);
        let length = item.map_or(0, |item| self.length(item)) + tail.len();
        if length > limits::VALUE_MAX_BYTES {
            return STRING_TOO_LONG;
        }
        if !self.has_room(&[(key, length)]) {
            return OUT_OF_MEMORY;
        }
        let deadline_ms = self.deadline_of(item);
        let head = item.map_or(Part::Zeros(0), Part::ValueOf);
        self.spend_on_bytes(length);
        self.put(key, &[head, Part::Bytes(tail)], deadline_ms, Event::Append);
        Reply::count(length)
    }

    /// Memory in use, as counted by the first release, in bytes.
    fn first_release_bytes(&self) -> usize {
        self.keyspace.first_release_bytes() + self.sessions.memory_bytes()
    }

    /// The settings that the cluster has agreed on.
    pub fn settings(&self) -> Settings {
        self.settings
    }
}

/// The length of the last value for each key, because `MSET` may contain a key several times.
fn lengths(pairs: &[(Bytes, Bytes)]) -> Vec<(&Bytes, usize)> {
    let mut seen = Growths::new();
    let mut last = Vec::with_capacity(pairs.len());
    for (key, value) in pairs.iter().rev() {
        if seen.insert(key.clone(), Growth::default()).is_none() {
            last.push((key, value.len()));
        }
    }
    last
}
