//! A range in key order that is too long for one turn, or for one buffer.
//!
//! A message begins with its length, so the keys are measured first, and then sent as the client reads them.
//! Both passes read the same revision, whatever is written meanwhile.

use alloc::vec::Vec;

use etcdapi::range_response::{COUNT, KVS, MORE};
use keyspace::{CellId, Keys};
use kv::KvMachine;

use super::turn::{STEP_BYTES, STEP_WORK, Stop, Turn};
use crate::encode::numbers;
use crate::error::Error;
use crate::request::Range;

/// The progress of a long range.
pub(super) struct LongRange {
    request: Vec<u8>,
    /// The revision that both passes read.
    pub(super) revision: u64,
    /// The beginning of the response, until it is sent.
    head: Option<Vec<u8>>,
    /// The bound of the keys that this pass has yet to visit.
    cursor: Option<Vec<u8>>,
    /// The number of keys, if it is known without a pass.
    known_count: Option<usize>,
    /// The number of keys that the first pass has visited.
    count: usize,
    /// How many of the visited keys pass the filters, counted to at most one beyond the limit.
    matches: usize,
    /// The length of the measured keys and values that have not been sent yet.
    bytes: usize,
}

impl LongRange {
    pub(super) fn new(
        turn: &Turn<'_>,
        request: &[u8],
        range: &Range<'_>,
        revision: u64,
    ) -> LongRange {
        let known_count = (revision == turn.revision())
            .then(|| turn.machine().keyspace().count_present(range.keys));
        LongRange {
            request: request.into(),
            revision,
            head: Some(turn.header(turn.revision())),
            cursor: None,
            known_count,
            count: 0,
            matches: 0,
            bytes: 0,
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<LongRange>() + self.request.len() + self.cursor.as_ref().map_or(0, Vec::capacity)
    }

    /// Does one step of either pass.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        Error::TooSlow.unless(self.revision >= turn.machine().keyspace().oldest_in_memory())?;
        turn.await_room()?;
        turn.await_memory(self.bytes)?;
        turn.work += STEP_WORK;
        if self.head.is_some() {
            self.measure(turn)?;
        } else {
            self.send(turn)?;
        }
        if self.head.is_none() && self.bytes == 0 { Ok(()) } else { Err(Stop::Again) }
    }

    /// Measures some more keys. After the last one, sends the beginning of the response.
    fn measure(&mut self, turn: &mut Turn<'_>) -> Result<(), Error> {
        let machine = turn.kv.machine();
        let range = Range::decode(&self.request)?;
        let mut is_enough = false;
        let mut checked = Ok(());
        step(machine, &range, self.revision, &mut self.cursor, &mut |item| {
            self.count += 1;
            if self.matches <= range.limit && range.admits(machine, item) {
                if self.matches < range.limit {
                    checked = checked.and(range.check_value(machine, item));
                    self.bytes += range.pair(machine, item).bytes();
                }
                self.matches += 1;
            }
            is_enough =
                self.known_count.is_some() && (self.matches > range.limit || range.is_count_only);
            is_enough
        });
        checked?;
        Error::TooMuchWork.unless(self.bytes < i32::MAX as usize)?;
        if let Some(mut head) = self.head.take_if(|_| is_enough || self.cursor.is_none()) {
            let count = self.known_count.unwrap_or(self.count) as u64;
            numbers(&mut head, &[(MORE, (self.matches > range.limit).into()), (COUNT, count)]);
            turn.connection.send_long(turn.call.id, &head, self.bytes);
            self.cursor = None;
        }
        Ok(())
    }

    fn send(&mut self, turn: &mut Turn<'_>) -> Result<(), Error> {
        let machine = turn.kv.machine();
        let range = Range::decode(&self.request)?;
        let mut out = Vec::new();
        step(machine, &range, self.revision, &mut self.cursor, &mut |item| {
            if range.admits(machine, item) {
                range.pair(machine, item).write(machine, KVS, &mut out);
            }
            out.len() >= self.bytes.min(STEP_BYTES)
        });
        self.bytes -= out.len();
        if !out.is_empty() {
            turn.send_part(out);
        }
        Ok(())
    }
}

/// Visits some more keys, until `visit` returns true. After the last one, the cursor is `None` again.
pub(super) fn step(
    machine: &KvMachine,
    range: &Range<'_>,
    revision: u64,
    cursor: &mut Option<Vec<u8>>,
    visit: &mut dyn FnMut(CellId) -> bool,
) {
    let bound = cursor.take();
    let keys = match (range.keys, &bound) {
        (Keys::Range(start, _), Some(end)) if range.is_descending => Keys::Range(start, Some(end)),
        (Keys::Range(_, end), Some(start)) => Keys::Range(start, end),
        (keys, _) => keys,
    };
    let mut scan = machine.keyspace().scan(keys, revision, range.is_descending);
    while let Some(next) = scan.next() {
        if next.item.is_some_and(&mut *visit) || scan.work >= STEP_WORK {
            let cursor = cursor.insert(Vec::new());
            machine.keyspace().cells().copy_key(next.key, cursor);
            // An end is exclusive, but a start is not: the least key after this one has a zero appended.
            if !range.is_descending {
                cursor.push(0);
            }
            return;
        }
    }
}
