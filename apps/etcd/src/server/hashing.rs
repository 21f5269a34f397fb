//! `HashKV`: a checksum of all keys at one revision, by which operators compare nodes.

use alloc::vec::Vec;

use base::checksum::Crc32c;
use etcdapi::{hash_kv_request, hash_kv_response, range_request};
use keyspace::CellId;
use kv::KvMachine;
use protobuf::Encoder;

use super::long_range::step;
use super::turn::{BYTES_PER_WORK, STEP_WORK, Stop, Turn};
use crate::encode::{Pair, numbers};
use crate::error::Error;
use crate::request::{Fields, Range};

/// The progress of a checksum.
pub(super) struct Hashing {
    /// A `RangeRequest` for all keys.
    range: Vec<u8>,
    pub(super) revision: u64,
    /// The start of the keys that are not hashed yet.
    cursor: Option<Vec<u8>>,
    checksum: Crc32c,
}

impl Hashing {
    pub(super) fn new(machine: &KvMachine, request: &[u8]) -> Result<Hashing, Error> {
        let mut range = Vec::new();
        Encoder(&mut range).text(range_request::KEY, "\0");
        Encoder(&mut range).text(range_request::RANGE_END, "\0");
        let wanted = Fields::of(request).bits(hash_kv_request::REVISION);
        numbers(&mut range, &[(range_request::REVISION, wanted)]);
        let revision = Range::decode(&range)?.check_revision(machine)?;
        Ok(Hashing { range, revision, cursor: None, checksum: Crc32c::new() })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Hashing>() + self.cursor.as_ref().map_or(0, Vec::capacity)
    }

    /// Hashes some more keys. After the last one, sends the response.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Result<(), Stop> {
        let machine = turn.kv.machine();
        Error::Compacted.unless(self.revision >= machine.keyspace().oldest_in_memory())?;
        let mut bytes = 0;
        step(machine, &Range::decode(&self.range)?, self.revision, &mut self.cursor, &mut |item| {
            bytes += add(&mut self.checksum, machine, item);
            bytes >= STEP_WORK * BYTES_PER_WORK
        });
        turn.work += STEP_WORK + bytes / BYTES_PER_WORK;
        if self.cursor.is_some() {
            return Err(Stop::Again);
        }
        let fields = [
            (hash_kv_response::HASH, core::mem::take(&mut self.checksum).finish().into()),
            (hash_kv_response::COMPACT_REVISION, machine.keyspace().revisions().compacted),
            (hash_kv_response::HASH_REVISION, self.revision),
        ];
        let mut out = turn.header(turn.revision());
        numbers(&mut out, &fields);
        turn.send(out);
        Ok(())
    }
}

/// Adds all that a `Range` shows of a key. Returns the number of bytes.
fn add(checksum: &mut Crc32c, machine: &KvMachine, item: CellId) -> usize {
    let cells = machine.keyspace().cells();
    let Pair { metadata, modified, .. } = Pair::of(machine, item);
    let lengths = [cells.key_bytes(item), cells.value_bytes(item)];
    let numbers = [metadata.created, modified, metadata.version, metadata.lease];
    for number in lengths.map(|it| it as u64).into_iter().chain(numbers) {
        checksum.update(&number.to_le_bytes());
    }
    cells.key(item).chain(cells.value(item)).for_each(|piece| checksum.update(piece));
    size_of_val(&lengths) + size_of_val(&numbers) + lengths.iter().sum::<usize>()
}
