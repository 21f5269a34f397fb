//! One watch: a position in the history, from which it reads on as fast as its client takes the events.

use alloc::vec::Vec;
use core::ops::Range;

use etcdapi::watch_create_request as request;
use etcdapi::watch_response::{FRAGMENT, WATCH_ID};
use keyspace::{Change, Keys};
use kv::{KvMachine, Mutant};
use protobuf::Message;

use super::turn::{STEP_BYTES, STEP_WORK, Turn, WHOLE_MAX_BYTES};
use crate::encode::{Event, numbers};
use crate::request::{Fields, keys_of};

/// The filters of a `WatchCreateRequest`.
const NO_PUT: u64 = 0;
const NO_DELETE: u64 = 1;

/// What a watch is for, and how far it has come.
pub(super) struct Watch {
    key: Vec<u8>,
    end: Vec<u8>,
    skips_puts: bool,
    skips_deletions: bool,
    wants_previous: bool,
    wants_fragments: bool,
    pub(super) wants_progress: bool,
    /// Whether the watch has had no event since progress was last due.
    pub(super) is_quiet: bool,
    /// The client has all events up to this revision.
    pub(super) seen: u64,
}

/// The events of one response. A batch consists of whole revisions, so it can take many turns to measure.
#[derive(Default)]
pub(super) struct Batch {
    /// The last revision of the batch.
    through: u64,
    /// Whether the batch has all of its changes.
    is_measured: bool,
    /// Whether the client has got a part of the batch.
    pub(super) is_begun: bool,
    /// The length as JSON of the events after the first [`STEP_WORK`] changes of a long revision.
    late_json_bytes: usize,
    /// The number of changes in the batch, including those that are not for this watch.
    changes: usize,
    /// How many of `changes` have been looked at for sending.
    done: usize,
    /// The length of the events that are not sent yet.
    bytes: usize,
    /// The part of `bytes` that belongs to a long event that is partly sent. The values of such an event stay
    /// in the store, so all watchers share them.
    owed: usize,
}

impl Batch {
    /// The most that [`Watch::send`] sends next.
    pub(super) fn step_bytes(&self) -> usize {
        self.bytes.min(WHOLE_MAX_BYTES)
    }
}

impl Watch {
    /// Decodes a `WatchCreateRequest` that is answered at this revision.
    pub(super) fn new(message: &[u8], revision: u64) -> Watch {
        let fields = Fields::of(message);
        let mut skips_puts = false;
        let mut skips_deletions = false;
        if let Some(list) = request::SCHEMA.field(request::FILTERS.into()) {
            for filter in
                Message(message).all(request::FILTERS).flat_map(|it| list.values(it)).flatten()
            {
                skips_puts |= filter.bits == NO_PUT;
                skips_deletions |= filter.bits == NO_DELETE;
            }
        }
        let key = Some(fields.bytes(request::KEY)).filter(|it| !it.is_empty());
        Watch {
            key: key.unwrap_or(&[0]).into(),
            end: fields.bytes(request::RANGE_END).into(),
            skips_puts,
            skips_deletions,
            wants_previous: fields.flag(request::PREV_KV),
            wants_fragments: fields.flag(request::FRAGMENT),
            wants_progress: fields.flag(request::PROGRESS_NOTIFY),
            is_quiet: true,
            seen: match fields.bits(request::START_REVISION).cast_signed() {
                0 => revision,
                start => start.max(1).cast_unsigned() - 1,
            },
        }
    }

    pub(super) fn keys(&self) -> Keys<'_> {
        keys_of(&self.key, &self.end)
    }

    /// The memory of the watch, including its entries in trees, whose nodes may be half empty.
    pub(super) fn memory_bytes(&self) -> usize {
        3 * size_of::<Watch>() + self.key.len() + self.end.len()
    }

    /// The event for a change, if the watch wants it.
    fn event(&self, machine: &KvMachine, change: Change) -> Option<Event> {
        let cells = machine.keyspace().cells();
        let is_skipped = if change.new.is_some() { self.skips_puts } else { self.skips_deletions };
        let is_wanted =
            !is_skipped && self.keys().include(&|bound| cells.key(change.item()).compare(bound));
        let is_lost = machine.has_bug(Mutant::CompactionLosesDeletions)
            && change.new.is_none()
            && change.revision(cells) == machine.keyspace().revisions().compacted;
        (is_wanted && !is_lost).then(|| Event::of(machine, change, self.wants_previous))
    }

    /// Adds more changes to a batch. Returns whether it has all.
    pub(super) fn measure(&self, batch: &mut Batch, turn: &mut Turn<'_>) -> bool {
        if batch.is_measured {
            return true;
        }
        let machine = turn.kv.machine();
        let start = batch.changes;
        batch.through = batch.through.max(self.seen);
        for change in machine.keyspace().changes_after(self.seen).skip(start) {
            let revision = change.revision(machine.keyspace().cells());
            let is_late = batch.changes >= STEP_WORK;
            batch.is_measured =
                revision > batch.through && (batch.bytes >= STEP_BYTES / 2 || is_late);
            if batch.is_measured || batch.changes >= start + STEP_WORK {
                return batch.is_measured;
            }
            batch.through = revision;
            batch.changes += 1;
            if let Some(event) = self.event(machine, change) {
                batch.bytes += event.bytes();
                batch.late_json_bytes += if is_late { event.json_bytes() } else { 0 };
            }
            turn.work += 1;
        }
        batch.through = turn.revision().max(self.seen);
        batch.is_measured = true;
        true
    }

    /// Makes the gateway send the message that has just been started as one chunk. The message has the events
    /// of the changes at `places`, and `more_bytes` of JSON.
    fn keep_together(&self, places: Range<usize>, more_bytes: usize, turn: &mut Turn<'_>) {
        let machine = turn.kv.machine();
        turn.connection.keep_together(turn.call.id, &|| {
            let changes =
                machine.keyspace().changes_after(self.seen).skip(places.start).take(places.len());
            let events = changes.filter_map(|it| self.event(machine, it));
            events.map(|it| it.json_bytes()).sum::<usize>() + more_bytes
        });
    }

    /// Sends more events of a batch. Returns whether the batch is complete.
    pub(super) fn send(&mut self, id: u64, batch: &mut Batch, turn: &mut Turn<'_>) -> bool {
        if batch.owed > 0 {
            turn.send_part(self.continue_event(batch, turn.kv.machine()));
        } else {
            self.send_events(id, batch, turn);
        }
        if batch.bytes == 0 {
            self.seen = batch.through;
        }
        batch.bytes == 0
    }

    fn send_events(&mut self, id: u64, batch: &mut Batch, turn: &mut Turn<'_>) {
        let start = batch.done;
        let events = self.encode_events(batch, turn.kv.machine());
        turn.work += batch.done - start;
        if events.is_empty() {
            return;
        }
        self.is_quiet = false;
        let is_begun = core::mem::replace(&mut batch.is_begun, true);
        // The changes that the new message covers, and how many of its bytes follow `events`.
        let (places, more_bytes, rest) = match self.wants_fragments {
            true => (start..batch.done, 0, batch.owed),
            false if is_begun => return turn.send_part(events),
            false => (0..batch.changes.min(STEP_WORK), batch.late_json_bytes, batch.bytes),
        };
        // Some clients resume after the header, so it must not promise more than the batch has.
        let mut out = turn.header(batch.through);
        numbers(&mut out, &[(WATCH_ID, id), (FRAGMENT, (rest < batch.bytes).into())]);
        if rest == 0 {
            turn.send_after(&out, events);
            self.keep_together(places, more_bytes, turn);
        } else {
            turn.connection.send_long(turn.call.id, &out, events.len() + rest);
            self.keep_together(places, more_bytes, turn);
            turn.send_part(events);
        }
    }

    /// The next events of a batch. A long event ends the result, which has only its beginning.
    fn encode_events(&self, batch: &mut Batch, machine: &KvMachine) -> Vec<u8> {
        let mut events = Vec::new();
        let mut changes =
            machine.keyspace().changes_after(self.seen).skip(batch.done).take(STEP_WORK);
        while events.len() < batch.bytes.min(STEP_BYTES)
            && let Some(change) = changes.next()
        {
            batch.done += 1;
            let Some(event) = self.event(machine, change) else { continue };
            batch.owed = event.bytes().saturating_sub(STEP_BYTES);
            match batch.owed {
                0 => event.write(machine, &mut events),
                _ => event.write_part(machine, 0..STEP_BYTES, &mut events),
            }
        }
        batch.bytes -= events.len();
        events
    }

    /// The next part of the long event that is begun.
    fn continue_event(&self, batch: &mut Batch, machine: &KvMachine) -> Vec<u8> {
        let change = machine.keyspace().changes_after(self.seen).nth(batch.done - 1);
        let event = change.and_then(|it| self.event(machine, it)).expect("the history has it");
        let start = event.bytes() - batch.owed;
        let length = batch.owed.min(STEP_BYTES);
        let mut part = Vec::new();
        event.write_part(machine, start..start + length, &mut part);
        batch.owed -= length;
        batch.bytes -= length;
        part
    }
}
