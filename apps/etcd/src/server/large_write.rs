//! A write that needs version 12, because of a long key or value, or because it takes
//! [two entries](crate::store::parcel).

use alloc::vec::Vec;

use kv::machine::APPLICATIONS_VERSION;

use super::turn::{Stop, Turn};
use crate::error::Error;
use crate::store::WriteReply;
use crate::store::parcel::{self, HEAD_BYTES, TRAILER_BYTES, WHOLE_MAX_BYTES};

/// A write on its way to the log.
pub(super) struct LargeWrite {
    /// The request, or only its head.
    pub(super) request: Vec<u8>,
    /// The rest of the request, if it takes two entries. It is empty once the log has taken it.
    tail: Option<Vec<u8>>,
    /// The expected length of the reply.
    pub(super) reply_bytes: usize,
    /// The error of earlier versions. `None` once the cluster is known to have version 12.
    refusal: Option<Error>,
}

fn is_enabled(turn: &Turn<'_>) -> bool {
    turn.machine().settings().version >= APPLICATIONS_VERSION
}

impl LargeWrite {
    pub(super) fn new(
        turn: &Turn<'_>,
        mut request: Vec<u8>,
        reply_bytes: usize,
        refusal: Error,
    ) -> LargeWrite {
        let tail = (request.len() > WHOLE_MAX_BYTES).then(|| request.split_off(HEAD_BYTES));
        request.shrink_to(HEAD_BYTES + TRAILER_BYTES);
        LargeWrite { request, tail, reply_bytes, refusal: (!is_enabled(turn)).then_some(refusal) }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.request.capacity() + self.tail.as_ref().map_or(0, Vec::capacity)
    }

    /// Waits until `request` may be written. Returns the method of its entry.
    pub(super) fn prepare(&mut self, turn: &mut Turn<'_>) -> Result<etcdapi::Method, Stop> {
        let result = self.advance(turn);
        if result.is_err() {
            // No further long request may be received while this one takes its memory.
            turn.call.queued_bytes = self.memory_bytes();
        }
        result
    }

    fn advance(&mut self, turn: &mut Turn<'_>) -> Result<etcdapi::Method, Stop> {
        if let Some(refusal) = self.refusal {
            // A node that has just started may not know the version yet.
            turn.await_data(false)?;
            turn.take_wait();
            refusal.unless(is_enabled(turn))?;
            self.refusal = None;
        }
        let Some(tail) = &mut self.tail else { return Ok(turn.call.method) };
        let reply = turn.await_write(parcel::LEAVE, tail, 0)?;
        parcel::address(&mut self.request, WriteReply::decode(&reply).response, turn.call.method);
        Ok(parcel::JOIN)
    }
}
