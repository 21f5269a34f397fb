//! Batches: how pending writes are combined, and their format on the disk.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::checksum::crc32c;
use base::{LogIndex, Term, limits};
use block::SECTOR_BYTES;

use crate::hard_state::HardState;
use crate::header::{HEADER_BYTES, Header, body_bytes};
use crate::layout::{Layout, align_to_sector, header_offset};
use crate::output::Record;
use crate::transfer::Transfer;

/// Maximum number of records in a batch, which bounds what a crash can leave half-written.
pub(crate) const RECORDS_MAX: usize = 1024;

/// Maximum size of a batch, except for a single larger record: it is assembled in a buffer of that length.
const BATCH_MAX_BYTES: u64 = limits::ENTRY_PAYLOAD_MAX_BYTES as u64;

/// A pending write.
#[derive(Debug)]
pub(crate) enum Job {
    Write {
        ticket: u64,
        hard_state: Option<HardState>,
        records: Vec<Record>,
    },
    /// Empties the log, which then ends here.
    Reset {
        index: LogIndex,
        term: Term,
    },
}

impl Job {
    /// The records to write.
    pub(crate) fn records(&self) -> &[Record] {
        match self {
            Job::Write { records, .. } => records,
            Job::Reset { .. } => &[],
        }
    }
}

/// The content of a batch.
#[derive(Debug, Default)]
pub(crate) struct Gathered {
    pub(crate) hard_state: Option<HardState>,
    /// The last job that is completed by this batch.
    pub(crate) ticket: Option<u64>,
    pub(crate) records: Vec<Record>,
}

impl Gathered {
    /// Takes as many jobs as fit in a batch. A job is only split if it is too large for a batch of its own.
    pub(crate) fn take(jobs: &mut VecDeque<Job>) -> Gathered {
        let mut gathered = Gathered::default();
        let mut bytes = 0;
        while let Some(Job::Write { ticket, hard_state, records }) = jobs.front_mut() {
            // A job that truncates the log starts a new batch: a batch is a single run of indices.
            let continues = match (gathered.records.last(), records.first()) {
                (Some(last), Some(first)) => last.index.next() == first.index,
                (None, _) | (_, None) => true,
            };
            let more = bodies_bytes(records);
            let fits = gathered.records.len() + records.len() <= RECORDS_MAX
                && bytes + more <= BATCH_MAX_BYTES;
            if !(gathered.records.is_empty() || continues && fits) {
                break;
            }
            gathered.hard_state = hard_state.take().or(gathered.hard_state);
            let count = first_batch(records);
            if count < records.len() {
                gathered.records.extend(records.drain(..count));
                break;
            }
            bytes += more;
            gathered.ticket = Some(*ticket);
            gathered.records.append(records);
            jobs.pop_front();
        }
        gathered
    }
}

/// Number of these records that fit in a batch, at least one.
fn first_batch(records: &[Record]) -> usize {
    let mut bytes = 0;
    let fits = |record: &&Record| {
        bytes += body_bytes(record.payload.len());
        bytes <= BATCH_MAX_BYTES
    };
    records.iter().take(RECORDS_MAX).take_while(fits).count().max(records.len().min(1))
}

/// Total size of the bodies of these records, including the padding of the last one.
fn bodies_bytes(records: &[Record]) -> u64 {
    records.iter().map(|record| body_bytes(record.payload.len())).sum()
}

/// Maximum space that these records take in the ring: records written together are packed together.
pub(crate) fn ring_bytes(mut records: &[Record]) -> u64 {
    let mut bytes = 0;
    while !records.is_empty() {
        let (batch, rest) = records.split_at(first_batch(records));
        bytes += align_to_sector(bodies_bytes(batch));
        records = rest;
    }
    bytes
}

/// What the next header refers to: the previous one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Anchor {
    pub(crate) checksum: u32,
    /// Position of its copy.
    pub(crate) position: u64,
    pub(crate) term: Term,
}

/// The end of the log, as needed for the next batch.
#[derive(Clone, Debug)]
pub(crate) struct Tail {
    /// The sector that the next header is written to, with the headers before it.
    sector: [u8; SECTOR_BYTES],
    pub(crate) anchor: Anchor,
}

impl Tail {
    /// The end of an empty log.
    pub(crate) fn of_empty(anchor: Anchor) -> Tail {
        Tail { sector: [0; SECTOR_BYTES], anchor }
    }

    /// The first header that [`Tail::of_headers`] needs for a log that ends before `end`: the live ones in
    /// the same sector, but at least one.
    pub(crate) fn first_needed(first: LogIndex, end: LogIndex) -> LogIndex {
        let in_sector = (header_offset(end) / HEADER_BYTES) as u64;
        LogIndex(end.0 - in_sector.max(1)).max(first)
    }

    /// The log before `end`, after these headers. If the last is lost, it is the one that `durable` names.
    pub(crate) fn of_headers(headers: &[Header], end: LogIndex, durable: Anchor) -> Tail {
        let last = headers.last().filter(|header| header.index.next() == end);
        let anchor = |&Header { checksum, position, term, .. }| Anchor { checksum, position, term };
        let mut tail = Tail::of_empty(last.map_or(durable, anchor));
        let next = header_offset(end);
        for header in headers.iter().filter(|_| next > 0) {
            let offset = header_offset(header.index);
            tail.sector[offset..offset + HEADER_BYTES].copy_from_slice(&{ *header }.encode());
        }
        tail
    }

    /// The bodies and headers of a batch as two runs of sectors; the bodies start at `body_start`.
    pub(crate) fn write(
        &mut self,
        layout: Layout,
        batch: u64,
        body_start: u64,
        records: &[Record],
    ) -> [Transfer; 2] {
        let first = records[0].index;
        let mut bodies = Vec::with_capacity(align_to_sector(bodies_bytes(records)) as usize);
        let mut headers = self.sector[..header_offset(first)].to_vec();
        let batch_bytes = u32::try_from(bodies_bytes(records)).expect("batches are bounded");
        for (at, record) in records.iter().enumerate() {
            let mut header = Header {
                kind: record.kind,
                length: u32::try_from(record.payload.len()).expect("payloads are bounded"),
                index: record.index,
                term: record.term,
                batch,
                before: at as u16,
                behind: (records.len() - 1 - at) as u16,
                position: layout.bodies().advance(body_start, bodies.len() as u64),
                payload_checksum: crc32c(&record.payload),
                previous_checksum: self.anchor.checksum,
                previous_position: self.anchor.position,
                batch_bytes,
                checksum: 0,
            };
            let bytes = header.encode();
            let Header { checksum, position, term, .. } = header;
            self.anchor = Anchor { checksum, position, term };
            headers.extend_from_slice(&bytes);
            let end = bodies.len() + header.body_bytes() as usize;
            bodies.extend_from_slice(&bytes);
            bodies.extend_from_slice(&record.payload);
            bodies.resize(end, 0);
        }
        bodies.resize(bodies.len().next_multiple_of(SECTOR_BYTES), 0);
        self.keep_last_sector(&mut headers);
        let at = body_start / SECTOR_BYTES as u64;
        let bodies = Transfer::write(layout.bodies(), at, bodies);
        [bodies, Transfer::write(layout.headers(), layout.header_position(first), headers)]
    }

    /// Pads the last sector of headers; the next batch rewrites it if there is room in it.
    fn keep_last_sector(&mut self, headers: &mut Vec<u8>) {
        let used = headers.len() % SECTOR_BYTES;
        headers.resize(headers.len().next_multiple_of(SECTOR_BYTES), 0);
        self.sector.fill(0);
        if used > 0 {
            let last_sector = headers.len() - SECTOR_BYTES;
            self.sector[..used].copy_from_slice(&headers[last_sector..last_sector + used]);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use bytes::Bytes;

    use super::*;

    fn job(ticket: u64, first: u64, lengths: &[usize]) -> Job {
        let records = (first..).zip(lengths).map(|(index, length)| Record {
            kind: 1,
            index: LogIndex(index),
            term: Term(1),
            payload: Bytes::from(vec![7; *length]),
        });
        Job::Write { ticket, hard_state: None, records: records.collect() }
    }

    #[test]
    fn a_long_job_is_written_in_batches_that_are_bounded() {
        const LONG: usize = limits::ENTRY_PAYLOAD_MAX_BYTES;
        let lengths =
            [&[LONG, 1][..], &[LONG / 4; 9], &[LONG], &[10; 2 * RECORDS_MAX - 9]].concat();
        let Job::Write { records, .. } = job(1, 1, &lengths) else { unreachable!() };
        let room = ring_bytes(&records);
        let mut jobs =
            VecDeque::from([job(1, 1, &lengths), job(2, 1 + lengths.len() as u64, &[5])]);
        let mut next = LogIndex(1);
        let mut taken = 0;
        while !jobs.is_empty() {
            let batch = Gathered::take(&mut jobs);
            let bytes = bodies_bytes(&batch.records);
            assert!(batch.records.len() == 1 || bytes <= BATCH_MAX_BYTES, "{bytes} bytes");
            assert!((1..=RECORDS_MAX).contains(&batch.records.len()));
            for record in &batch.records {
                assert_eq!(record.index, next);
                next = next.next();
            }
            taken += align_to_sector(bytes);
            assert_eq!(batch.ticket, jobs.is_empty().then_some(2), "the last batch ends both jobs");
        }
        assert_eq!(next.0, lengths.len() as u64 + 2);
        assert!(taken <= room + SECTOR_BYTES as u64, "{taken} bytes were written, {room} reserved");
    }
}
