//! Reads and writes of any size, split into requests of one buffer each.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use block::{BlockCompletion, BlockRequest, Operation, SECTOR_BYTES};
use pool::Pool;

use crate::extensions::Extensions;
use crate::layout::Area;

/// The queue of requests, and the buffers for them.
#[derive(Debug)]
pub(crate) struct Io {
    pub(crate) pool: Pool,
    pub(crate) extensions: Option<Extensions>,
    next_tag: u64,
    pub(crate) requests: VecDeque<BlockRequest>,
}

impl Io {
    pub(crate) fn new(pool: Pool) -> Io {
        Io { pool, extensions: None, next_tag: 0, requests: VecDeque::new() }
    }

    fn take_tag(&mut self) -> u64 {
        self.next_tag += 1;
        self.next_tag
    }

    /// Issues a flush, and returns its tag.
    pub(crate) fn flush(&mut self) -> u64 {
        let tag = self.take_tag();
        self.requests.push_back(BlockRequest { tag, operation: Operation::Flush, buffer: None });
        tag
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Direction {
    Read,
    Write,
}

/// A read or write of consecutive sectors in an area. It is contiguous in memory even if it wraps around the
/// end of the area.
#[derive(Debug)]
pub(crate) struct Transfer {
    direction: Direction,
    area: Area,
    /// Start of the transfer, in sectors from the start of the area; may be beyond its end, one lap later.
    offset: u64,
    bytes: Vec<u8>,
    /// Number of bytes for which requests were issued.
    issued: usize,
    /// Pending requests by tag, and their ranges.
    under_way: BTreeMap<u64, Range<usize>>,
}

impl Transfer {
    /// Reads `sectors` sectors of `area`, starting at `offset`.
    pub(crate) fn read(area: Area, offset: u64, sectors: u64) -> Transfer {
        let bytes = vec![0; sectors as usize * SECTOR_BYTES];
        Transfer::new(Direction::Read, area, offset, bytes)
    }

    /// Writes `bytes`, which must be whole sectors, to `area`, starting at `offset`.
    pub(crate) fn write(area: Area, offset: u64, bytes: Vec<u8>) -> Transfer {
        Transfer::new(Direction::Write, area, offset, bytes)
    }

    fn new(direction: Direction, area: Area, offset: u64, bytes: Vec<u8>) -> Transfer {
        debug_assert!(bytes.len().is_multiple_of(SECTOR_BYTES));
        debug_assert!(bytes.len() as u64 <= area.bytes(), "the transfer fits in the area");
        Transfer { direction, area, offset, bytes, issued: 0, under_way: BTreeMap::new() }
    }

    /// Issues as many requests as there are buffers.
    #[inline]
    pub(crate) fn pump(&mut self, io: &mut Io) {
        if self.issued < self.bytes.len() {
            self.issue(io);
        }
    }

    fn issue(&mut self, io: &mut Io) {
        while self.issued < self.bytes.len() {
            let Some(mut buffer) = io.pool.allocate() else { return };
            let start = self.issued;
            let offset = (self.offset + (start / SECTOR_BYTES) as u64) % self.area.sectors;
            let extended = io.extensions.as_ref().and_then(|it| it.locate(self.area, offset));
            let (sector, consecutive) = extended.unwrap_or((self.area.start + offset, u64::MAX));
            let room = consecutive.min(self.area.sectors - offset) as usize * SECTOR_BYTES;
            let end = self.bytes.len().min(start + buffer.len().min(room));
            let sectors = ((end - start) / SECTOR_BYTES) as u32;
            let operation = match self.direction {
                Direction::Read => Operation::Read { sector, sectors },
                Direction::Write => {
                    buffer[..end - start].copy_from_slice(&self.bytes[start..end]);
                    Operation::Write { sector, sectors }
                }
            };
            let tag = io.take_tag();
            io.requests.push_back(BlockRequest { tag, operation, buffer: Some(buffer) });
            self.under_way.insert(tag, start..end);
            self.issued = end;
        }
    }

    /// Handles the completion of a successful request, if it belongs here.
    pub(crate) fn take(&mut self, completion: &BlockCompletion) -> Option<()> {
        let offset = self.under_way.remove(&completion.tag)?;
        if self.direction == Direction::Read
            && let Some(buffer) = &completion.buffer
        {
            let length = offset.len();
            self.bytes[offset].copy_from_slice(&buffer[..length]);
        }
        Some(())
    }

    /// Whether the transfer is complete.
    pub(crate) fn is_done(&self) -> bool {
        self.issued == self.bytes.len() && self.under_way.is_empty()
    }

    /// Whether no request is pending, even if the transfer is not complete.
    pub(crate) fn is_quiet(&self) -> bool {
        self.under_way.is_empty()
    }

    /// Start of the transfer, as passed to the constructor.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// The data that was read.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The data that was read.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}
