//! The most recent output of a process.

use alloc::collections::VecDeque;

use crate::heap::{self, OutOfMemory};
use crate::record::{Loader, Saver};

/// Standard output and standard error, in the order in which they were written. An offset counts all bytes
/// since the process started, so it stays valid when old output is dropped or the process moves.
#[derive(Clone, Default, Debug)]
pub struct Log {
    start: u64,
    ring: VecDeque<u8>,
}

impl Log {
    /// The offset after the last byte.
    pub fn end(&self) -> u64 {
        self.start + self.ring.len() as u64
    }

    /// The next piece of output from offset `from` on, and its offset. That is greater than `from` by the
    /// number of bytes that were dropped. The piece is empty only at the end.
    pub fn read(&self, from: u64) -> (u64, &[u8]) {
        let offset = from.clamp(self.start, self.end());
        let skipped = (offset - self.start) as usize;
        let (front, back) = self.ring.as_slices();
        match skipped.checked_sub(front.len()) {
            Some(skipped) => (offset, &back[skipped..]),
            None => (offset, &front[skipped..]),
        }
    }

    /// Never fails and never waits: without memory, everything so far is dropped.
    pub(crate) fn write(&mut self, bytes: &[u8], limit: usize) {
        let end = self.end() + bytes.len() as u64;
        let kept = &bytes[bytes.len().saturating_sub(limit)..];
        self.ring.drain(..(self.ring.len() + kept.len()).saturating_sub(limit));
        if let Err(OutOfMemory) = heap::append(&mut self.ring, kept, limit) {
            self.ring.clear();
        }
        self.start = end - self.ring.len() as u64;
    }

    /// Whether the last line has no end yet.
    pub(crate) fn is_within_line(&self) -> bool {
        self.ring.back().is_some_and(|byte| *byte != b'\n')
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.ring.capacity()
    }

    pub(crate) fn save(&self, s: &mut Saver) {
        s.number(self.start).ring(&self.ring);
    }

    pub(crate) fn load(l: &mut Loader<'_>, limit: usize) -> Log {
        Log { start: l.counter(), ring: l.bytes(limit, "the log").into() }
    }
}
