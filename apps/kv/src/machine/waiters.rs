//! Blocking commands that wait for an element.
//!
//! Waiters are replicated state, so the entry that brings an element also decides who gets it: the one that
//! has waited longest, on whichever node. They are items of a hidden database, and are therefore saved,
//! counted and timed like keys:
//!
//! ```text
//! waiter  key: origin:2 epoch:8 sequence:8         value: grant:8 until_ms:8 database:1 write
//! queue   key: database:1 kind:1 hash of a key:8   a hash whose fields are its waiters, oldest first
//! ```
//!
//! The node of a waiter's client has to renew it, so that a dead node does not take elements for long. A
//! queue only has a deadline if an entry had no time or memory left to serve it.

use alloc::vec;
use alloc::vec::Vec;

use acl::Grant;
use base::codec::{Codec, Reader, Writer};
use bytes::Bytes;
use keyspace::{
    CellId, Collection, ENTRY_CELLS_MAX, Finger, Kind, NEVER, Part, Properties, WAITERS,
    position_of,
};

use super::answer::Answer;
use super::{KvMachine, OUT_OF_MEMORY, REVOKED, RequestId};
use crate::collections::{STEPS_MAX, timeout_ms};
use crate::command::{Call, Context, Keys, Write};
use crate::resp::Reply;

/// The reply to a blocking command that has begun to wait. No such command has this reply otherwise.
pub const BLOCKED: Reply = Reply::Ok;
/// A waiter ends unless it is renewed within so many milliseconds of the cluster's clock.
pub const WAITER_LEASE_MS: u64 = 10_000;
/// One write renews or ends at most so many waiters.
pub const WAITERS_PER_WRITE_MAX: usize = 64;

const KEYS_MAX: usize = 256;
const COMMAND_MAX_BYTES: usize = 16 * 1024;
const _: () =
    assert!(WAITERS_PER_WRITE_MAX * keyspace::item_cells(64, COMMAND_MAX_BYTES) <= ENTRY_CELLS_MAX);
/// The cells for a place in a queue, even a new one.
const PLACE_CELLS: usize = 8;
/// An entry ends waiters until they have left so many queues.
const PLACES_PER_ENTRY_MAX: usize = 256;

const TOO_LONG: Reply = Reply::error("ERR a blocking command has at most 256 keys and 16 KiB");
const LAPSED: Reply = Reply::error(
    "CLUSTERDOWN this node has lost touch while the command waited: nothing was taken",
);
const LOST: Reply = Reply::error(
    "TIMEOUT this node has missed the end of the wait: the command may or may not have taken an element",
);

/// The key of a queue.
pub(super) type QueueKey = [u8; 10];

/// A blocking command that waits.
struct Waiter {
    id: RequestId,
    context: Context,
    /// When the command gives up, by the cluster's clock.
    until_ms: u64,
    call: Call,
}

fn queue_key(database: u8, kind: Kind, key: &[u8]) -> QueueKey {
    let mut queue = [database, kind as u8, 0, 0, 0, 0, 0, 0, 0, 0];
    queue[2..].copy_from_slice(&position_of(key).to_le_bytes());
    queue
}

fn waiter_key(id: RequestId) -> Vec<u8> {
    let mut key = Vec::new();
    Writer::new(&mut key).node_id(id.origin).u64(id.epoch).u64(id.sequence);
    key
}

impl Waiter {
    fn kind(&self) -> Kind {
        if self.call.spec.group == "list" { Kind::List } else { Kind::SortedSet }
    }

    /// The keys for which it waits, with their queues.
    fn queues(&self) -> impl Iterator<Item = (&Bytes, QueueKey)> {
        self.call
            .awaited()
            .iter()
            .map(|key| (key, queue_key(self.context.database, self.kind(), key)))
    }

    /// The command as if it had only named this key.
    fn call_for(&self, key: &Bytes) -> Call {
        let words = &self.call.words;
        let (before, keys) = match self.call.spec.keys {
            Keys::AllButLast => (vec![words[0].clone()], 1),
            Keys::CountedSecond => (vec![words[0].clone(), words[1].clone(), "1".into()], 3),
            _ => return self.call.clone(),
        };
        let after = &words[keys + self.call.awaited().len()..];
        Call {
            spec: self.call.spec,
            words: [&before[..], core::slice::from_ref(key), after].concat(),
        }
    }
}

impl KvMachine {
    /// Lets a blocking command wait that has found no element.
    #[inline(never)]
    pub(super) fn block(&mut self, id: RequestId, context: Context, call: &Call) -> Reply {
        let timeout_ms = timeout_ms(call).unwrap_or_default();
        let until_ms = timeout_ms.map_or(NEVER, |it| self.clock_ms().saturating_add(it));
        let mut value = context.grant.to_bytes();
        Writer::new(&mut value).u64(until_ms).u8(context.database);
        Write::Collection(call.clone()).encode(&mut value);
        let key = waiter_key(id);
        let cells =
            keyspace::item_cells(key.len(), value.len()) + PLACE_CELLS * call.awaited().len();
        if call.awaited().len() > KEYS_MAX || value.len() > COMMAND_MAX_BYTES {
            return TOO_LONG;
        }
        if cells > self.spare_cells() {
            return OUT_OF_MEMORY;
        }
        let deadline_ms = until_ms.min(self.clock_ms() + WAITER_LEASE_MS);
        let properties = Properties { deadline_ms, ..Properties::PLAIN };
        self.keyspace.put_in(WAITERS, &key, &[Part::Bytes(&value)], properties);
        let waiter = Waiter { id, context, until_ms, call: call.clone() };
        for (_, queue) in waiter.queues() {
            self.change_queue(&queue, &key, true);
        }
        BLOCKED
    }

    fn waiter(&self, key: &[u8]) -> Option<Waiter> {
        let mut value = Vec::new();
        self.keyspace.cells().value(self.keyspace.item_in(WAITERS, key)?).append_to(&mut value);
        let value = Bytes::from(value);
        let mut reader = Reader::new(key);
        let id = RequestId {
            origin: reader.node_id().ok()?,
            epoch: reader.u64().ok()?,
            sequence: reader.u64().ok()?,
        };
        let mut reader = Reader::new(&value);
        let grant = Grant::read(&mut reader).ok()?;
        let until_ms = reader.u64().ok()?;
        let database = reader.u8().ok().filter(|database| *database < WAITERS)?;
        match Write::decode(&value.slice_ref(reader.rest())) {
            Ok(Write::Collection(call)) if call.timeout().is_some() => {
                Some(Waiter { id, context: Context { grant, database }, until_ms, call })
            }
            _ => None,
        }
    }

    /// Adds a waiter to the end of a queue, or takes it out.
    fn change_queue(&mut self, queue: &[u8], waiter: &[u8], joins: bool) {
        let item = self.keyspace.item_in(WAITERS, queue);
        let old = item.and_then(|item| self.keyspace.cells().collection(item));
        let old = old.filter(|it| it.kind() == Kind::Hash);
        let mut waiters = self.keyspace.share(old.unwrap_or(Collection::new(Kind::Hash)));
        match joins {
            true => waiters.put(&mut self.keyspace, &[waiter, &[]], None),
            false => waiters.remove(&mut self.keyspace, waiter),
        };
        if waiters.len(self.keyspace.cells()) > 0 {
            let properties =
                Properties { kind: Kind::Hash, deadline_ms: self.deadline_of(item), lease: 0 };
            self.keyspace.put_in(WAITERS, queue, &[Part::Tree(waiters)], properties);
        } else if let Some(item) = item {
            self.keyspace.remove(item);
        }
        self.keyspace.give_back(waiters);
    }

    /// Removes a waiter, and has its client answered. Returns the number of its queues.
    fn end_waiter(&mut self, waiter: &Waiter, answer: Answer) -> usize {
        let key = waiter_key(waiter.id);
        for (_, queue) in waiter.queues() {
            self.change_queue(&queue, &key, false);
        }
        if let Some(item) = self.keyspace.item_in(WAITERS, &key) {
            self.keyspace.remove(item);
        }
        self.spend_on_keys(16 * waiter.call.awaited().len());
        self.hand_over(waiter.id, answer);
        waiter.call.awaited().len()
    }

    fn hand_over(&mut self, id: RequestId, answer: Answer) {
        match self.origin == Some((id.origin, id.epoch)) {
            true => self.unblocked.push((id.sequence, answer)),
            false => self.release(answer),
        }
    }

    /// Renews or ends waiters of the node that has written the request `by`.
    pub(super) fn update_waiters(&mut self, by: RequestId, are_waiting: bool, sequences: &[u64]) {
        for &sequence in sequences.iter().take(WAITERS_PER_WRITE_MAX) {
            let id = RequestId { sequence, ..by };
            let key = waiter_key(id);
            match self.waiter(&key).zip(self.keyspace.item_in(WAITERS, &key)) {
                // The node knows the answer already, unless it has loaded a snapshot in its place.
                None => self.hand_over(id, LOST.into()),
                Some((waiter, item)) if are_waiting => {
                    let deadline_ms = waiter.until_ms.min(self.clock_ms() + WAITER_LEASE_MS);
                    self.keyspace.set_deadline(item, deadline_ms);
                }
                Some((waiter, _)) => _ = self.end_waiter(&waiter, Reply::NilArray.into()),
            }
        }
    }

    /// A key of the selected database is about to get a value of this kind.
    #[inline(never)]
    pub(super) fn note_ready(&mut self, kind: Kind, key: &[u8]) {
        let queue = queue_key(self.keyspace.selected(), kind, key);
        if self.ready.back() != Some(&queue) && self.keyspace.item_in(WAITERS, &queue).is_some() {
            self.ready.push_back(queue);
        }
    }

    /// At the end of an entry: hands out the elements that it has brought, and ends the waiters that are due.
    #[inline(never)]
    pub(super) fn attend_waiters(&mut self) {
        if self.keyspace.is_reindexing() {
            return self.ready.clear();
        }
        let mut places = 0;
        loop {
            // Serving a waiter can bring an element to another queue.
            if let Some(queue) = self.ready.pop_front() {
                self.serve(&queue, &mut places);
            } else if places < PLACES_PER_ENTRY_MAX
                && let Some(item) = self.keyspace.first_due_waiter(self.clock_ms())
            {
                self.attend_due(item, &mut places);
            } else {
                return;
            }
        }
    }

    /// Serves a queue that an earlier entry has left, or ends a waiter whose time is up.
    fn attend_due(&mut self, item: CellId, places: &mut usize) {
        let mut key = Vec::new();
        self.keyspace.cells().copy_key(item, &mut key);
        *places += 1;
        if self.keyspace.cells().is_tree(item) {
            self.keyspace.set_deadline(item, NEVER);
            self.serve(&key, places);
        } else if let Some(waiter) = self.waiter(&key) {
            let reply = if waiter.until_ms <= self.clock_ms() { Reply::NilArray } else { LAPSED };
            *places += self.end_waiter(&waiter, reply.into());
        } else {
            self.keyspace.remove(item);
        }
    }

    /// The key of the first waiter in a queue, and the queue's item.
    fn first_in(&self, queue: &[u8]) -> Option<(Vec<u8>, CellId)> {
        let cells = self.keyspace.cells();
        let item = self.keyspace.item_in(WAITERS, queue)?;
        let mut key = Vec::new();
        cells
            .collection(item)?
            .at(cells, 0, &mut Finger::default())
            .name(cells)
            .append_to(&mut key);
        Some((key, item))
    }

    /// Serves the waiters of a queue while there are elements. What this entry cannot do is left to the next.
    fn serve(&mut self, queue: &[u8], places: &mut usize) {
        while let Some((key, item)) = self.first_in(queue) {
            let Some(waiter) = self.waiter(&key) else {
                self.change_queue(queue, &key, false);
                continue;
            };
            self.keyspace.select(waiter.context.database);
            let has_elements =
                |key: &Bytes| self.visible(key).is_some_and(|it| self.kind(it) == waiter.kind());
            let found = waiter.queues().find(|(key, own)| own == queue && has_elements(key));
            let call = found.map(|(key, _)| waiter.call_for(key));
            let can_serve = |call: &Call| *places < PLACES_PER_ENTRY_MAX && self.can_serve(call);
            let answer =
                call.as_ref().filter(|it| can_serve(it)).map(|it| self.answer_of(&waiter, it));
            self.keyspace.select(0);
            match answer {
                Some(answer) => *places += self.end_waiter(&waiter, answer),
                None if call.is_none() => return,
                None => {
                    *places = PLACES_PER_ENTRY_MAX;
                    return self.keyspace.set_deadline(item, self.clock_ms());
                }
            }
        }
    }

    /// Whether the entry has enough left to give a command the same chances as an entry of its own.
    fn can_serve(&self, call: &Call) -> bool {
        let written = self.keyspace.written_cells();
        let is_fresh = self.usage.steps == 0 && written <= PLACES_PER_ENTRY_MAX;
        is_fresh
            || written + self.item_cells_of(call) <= ENTRY_CELLS_MAX
                && self.usage.steps <= STEPS_MAX / 4
                && self.usage.cells <= self.tree_cells_max(0) / 8
    }

    fn answer_of(&mut self, waiter: &Waiter, call: &Call) -> Answer {
        // All writes of an epoch are settled once its node has started again.
        if self.sessions.is_settled(RequestId { sequence: u64::MAX, ..waiter.id }) {
            LAPSED.into()
        } else if self.policy.honours(waiter.context.grant) {
            self.execute_call(call, false)
        } else {
            REVOKED.into()
        }
    }

    /// Has the answers to the waiters of this node kept for [`take_unblocked`](Self::take_unblocked).
    pub(crate) fn set_origin(&mut self, node: base::NodeId, epoch: u64) {
        self.origin = Some((node, epoch));
    }

    /// Whether there is something to [take](Self::take_unblocked).
    #[inline]
    pub(crate) fn has_unblocked(&self) -> bool {
        !self.unblocked.is_empty()
    }

    /// The answers to waiters of this node, by the sequence numbers of their writes.
    pub(crate) fn take_unblocked(&mut self) -> Vec<(u64, Answer)> {
        core::mem::take(&mut self.unblocked)
    }
}
