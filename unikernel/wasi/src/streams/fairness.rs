//! Sends an event loop back to its poll, so that busy clients cannot starve the others.
//!
//! Go polls only when no goroutine can run. If the next request of a few clients always arrives before their
//! goroutine reads again, it never looks at other connections, or at its listener.

use super::{StreamId, Streams};

/// Non-blocking reads of a stream between two polls of it.
const READS_MAX: u8 = 8;
/// Reads that fail after those. One is too few, because `net/http` also reads in the background, and cancels
/// that without a poll. They end, so that a program that only retries gets its bytes too.
const REFUSALS: u8 = 4;

impl Streams {
    /// The program polls for input, of this stream or else of a listener.
    pub(crate) fn note_poll(&mut self, id: Option<StreamId>) {
        self.has_polled = true;
        if let Some(stream) = id.and_then(|id| self.get_mut(id)) {
            stream.reads = 0;
        }
    }

    /// Counts a non-blocking read, and returns whether it may take place.
    pub(crate) fn admit_read(&mut self, id: StreamId) -> bool {
        let has_polled = self.has_polled;
        self.get_mut(id).filter(|_| has_polled).is_none_or(|stream| {
            let reads = stream.reads;
            stream.reads = reads.wrapping_add(1) % (READS_MAX + REFUSALS);
            reads < READS_MAX
        })
    }
}
