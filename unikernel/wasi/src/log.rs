//! The most recent output of a process.

use alloc::collections::VecDeque;

use crate::heap::{self, OutOfMemory};
use crate::record::{Loader, Saver};
use crate::streams::StreamId;

/// The log remembers so many changes of the client for which the program writes.
const CAUSES_MAX: usize = 16;

/// The output from this offset on was written for this client.
#[derive(Clone, Copy, Default, Debug)]
struct Cause {
    offset: u64,
    client: Option<StreamId>,
}

/// Standard output and standard error, in the order in which they were written. An offset counts all bytes
/// since the process started, so it stays valid when old output is dropped or the process moves.
#[derive(Clone, Default, Debug)]
pub struct Log {
    start: u64,
    ring: VecDeque<u8>,
    /// The latest first. This is only an observation for traces, so snapshots leave it out.
    causes: [Cause; CAUSES_MAX],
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

    /// The client that was [served](crate::Streams::served) when the byte at this offset was written, and the
    /// offset up to which that holds.
    pub fn cause(&self, offset: u64) -> (Option<StreamId>, u64) {
        let later = self.causes.iter().take_while(|it| it.offset > offset).count();
        let end = self.causes[..later].last().map_or(self.end(), |it| it.offset);
        (self.causes.get(later).and_then(|it| it.client), end)
    }

    /// Whether the causes of the output from this offset on will soon be forgotten.
    pub fn has_many_causes_since(&self, offset: u64) -> bool {
        self.causes[CAUSES_MAX / 2].offset > offset
    }

    /// The next output is written for this client.
    pub(crate) fn attribute(&mut self, client: Option<StreamId>) {
        if self.causes[0].client != client {
            self.causes.copy_within(..CAUSES_MAX - 1, 1);
            self.causes[0] = Cause { offset: self.end(), client };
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
        Log { start: l.counter(), ring: l.bytes(limit, "the log").into(), ..Log::default() }
    }
}
