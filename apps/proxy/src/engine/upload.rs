//! The body of a request on its way to the instances.

use alloc::vec::Vec;

use base::limits::PROXY_REPLAY_MAX_BYTES;

use crate::Fields;
use crate::memory::Memory;

/// What has been read of a body, and a copy of it for as long as that can be kept.
#[derive(Clone, Default)]
pub(super) struct Upload {
    /// All bytes so far, or none.
    kept: Vec<u8>,
    read_bytes: u64,
    /// The trailers, once the body has ended.
    pub end: Option<Fields>,
}

impl Upload {
    /// A body that is complete from the start.
    pub(super) fn whole(kept: Vec<u8>) -> Upload {
        Upload { read_bytes: kept.len() as u64, kept, end: Some(Fields::default()) }
    }

    /// Whether another attempt can get the body from its start.
    pub(super) fn is_replayable(&self) -> bool {
        self.kept.len() as u64 == self.read_bytes
    }

    /// What an attempt that has sent this much gets before anything more is read from the client.
    pub(super) fn after(&self, sent_bytes: u64) -> &[u8] {
        usize::try_from(sent_bytes).ok().and_then(|sent| self.kept.get(sent..)).unwrap_or_default()
    }

    /// Records bytes that were read, and keeps them if the limit and the budget allow it.
    pub(super) fn keep(&mut self, bytes: &[u8], memory: &Memory) {
        let size = self.kept.len() + bytes.len();
        let capacity = if self.kept.is_empty() { size } else { size.next_power_of_two() };
        let growth = if size > self.kept.capacity() { capacity - self.kept.capacity() } else { 0 };
        if !self.is_replayable()
            || size > PROXY_REPLAY_MAX_BYTES
            || (growth > 0 && !memory.can_spare(growth))
        {
            return self.skip(bytes);
        }
        if growth > 0 {
            self.kept.reserve_exact(capacity - self.kept.len());
        }
        self.kept.extend_from_slice(bytes);
        self.read_bytes = size as u64;
    }

    /// Records bytes that were read, and gives up the copy.
    pub(super) fn skip(&mut self, bytes: &[u8]) {
        self.kept = Vec::new();
        self.read_bytes += bytes.len() as u64;
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.kept.capacity() + self.end.as_ref().map_or(0, Fields::memory_bytes)
    }
}
