//! Reassembles messages from fragments, which arrive in order.

use alloc::vec::Vec;

use base::{Budget, Reservation, limits};
use bytes::Bytes;
use wire::{FrameError, ServiceId, TraceContext};

/// A received fragment.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) service: ServiceId,
    pub(super) trace: TraceContext,
    pub(super) is_first: bool,
    pub(super) is_last: bool,
    pub(super) message_length: u32,
    pub(super) offset: u32,
    pub(super) content: Bytes,
}

/// A complete message.
#[derive(Clone, Debug)]
pub(super) struct Incoming {
    pub(super) service: ServiceId,
    pub(super) trace: TraceContext,
    pub(super) content: Bytes,
    /// Whether it was assembled from several fragments, which copies its content.
    pub(super) is_assembled: bool,
}

/// An incomplete message.
#[derive(Debug, Default)]
pub(super) struct Assembly {
    begun: Option<(ServiceId, TraceContext, u32)>,
    content: Vec<u8>,
    /// Memory reservation for the whole message.
    reservation: Option<Reservation>,
}

impl Assembly {
    /// Validates a fragment by itself.
    pub(super) fn check(part: &Part) -> Result<(), FrameError> {
        let length = part.message_length as usize;
        let end = part.offset as usize + part.content.len();
        let is_whole = length > 0
            && length <= limits::MESSAGE_MAX_BYTES
            && !part.content.is_empty()
            && end <= length
            && part.is_first == (part.offset == 0)
            && part.is_last == (end == length);
        if is_whole { Ok(()) } else { Err(FrameError::Malformed) }
    }

    /// Adds the next fragment, and returns the message if it is complete. If `memory` is exhausted the
    /// message is lost. A fragment that does not continue the incomplete message discards it: the sender is
    /// faulty.
    pub(super) fn take(&mut self, part: Part, memory: &Budget) -> Option<Incoming> {
        let (service, trace) = (part.service, part.trace);
        if part.is_first {
            self.clear();
            if part.is_last {
                let content = part.content;
                return Some(Incoming { service, trace, content, is_assembled: false });
            }
            let length = part.message_length as usize;
            self.reservation = Some(memory.take(length).ok()?);
            self.content.reserve_exact(length);
            self.begun = Some((service, trace, part.message_length));
        }
        let continues = self.begun == Some((service, trace, part.message_length))
            && self.content.len() == part.offset as usize;
        if !continues {
            self.clear();
            return None;
        }
        self.content.extend_from_slice(&part.content);
        part.is_last.then(|| {
            let content = core::mem::take(&mut self.content).into();
            self.clear();
            Incoming { service, trace, content, is_assembled: true }
        })
    }

    /// Discards the incomplete message.
    pub(super) fn clear(&mut self) {
        *self = Assembly::default();
    }
}
