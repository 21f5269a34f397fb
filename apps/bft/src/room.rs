//! Backpressure from the disk: a replica puts off a vote until the signing record has room for its batch.

use alloc::vec::Vec;

use base::limits;

use crate::numbers::Sequence;
use crate::state::BftNode;

/// The space for batches in the signing record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    bytes: usize,
    /// Whether a vote waits for more.
    pub(crate) is_short: bool,
}

impl Room {
    pub(crate) const UNLIMITED: Room = Room { bytes: usize::MAX, is_short: false };

    /// Takes the space for a batch, if there is enough. Only execution frees space, so the last of it is kept
    /// for the batch that `is_next` to be executed.
    pub(crate) fn take(&mut self, bytes: usize, is_next: bool) -> bool {
        let fits = bytes + if is_next { 0 } else { limits::BFT_BATCH_MAX_BYTES } <= self.bytes;
        match fits {
            true => self.bytes -= bytes,
            false => self.is_short = true,
        }
        fits
    }
}

impl BftNode {
    /// Sets how many more bytes of batches may be recorded; initially there is no limit. Call it after
    /// [`BftNode::poll_output`] has returned `None`, and again after batches were executed.
    pub fn set_room(&mut self, bytes: usize) {
        if core::mem::replace(&mut self.room, Room { bytes, is_short: false }).is_short {
            let waiting = self.log.open().filter(|(_, entry)| !entry.has_voted_in(self.view));
            let waiting: Vec<Sequence> = waiting.map(|(sequence, _)| sequence).collect();
            waiting.into_iter().for_each(|sequence| self.vote_prepare(sequence));
        }
    }
}
