//! The datagrams of one link. Short ones that are queued together share a frame, as a *bundle*.
//!
//! A bundle is a datagram of [`ServiceId::BUNDLE`]. Each message in it follows three bytes: its service, its
//! length, and 1 if the trace context of the frame is its own, or 0 if it has none. Only peers that have said
//! that they read bundles are sent any.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use wire::{FrameError, ServiceId, TraceContext};

use super::assembly::Incoming;
use super::lane::Outgoing;
use super::path::CONTENT_MIN;

/// Maximum number of queued datagrams; the oldest ones are dropped, because newer ones replace them.
const QUEUE_MAX: usize = 16;
/// Size of what precedes each message in a bundle.
const PREFIX_BYTES: usize = 3;

/// Queued messages that are not retransmitted.
#[derive(Debug, Default)]
pub(super) struct Datagrams {
    queue: VecDeque<Outgoing>,
    /// Whether the current start of the peer reads bundles.
    pub(super) may_bundle: bool,
}

impl Datagrams {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Queues a message. Returns whether an older one was dropped for it.
    pub(super) fn push(&mut self, message: Outgoing) -> bool {
        let is_full = self.queue.len() == QUEUE_MAX;
        if is_full {
            self.queue.pop_front();
        }
        self.queue.push_back(message);
        is_full
    }

    /// Drops the messages of all other services.
    pub(super) fn keep_only(&mut self, service: ServiceId) {
        self.queue.retain(|message| message.service == service);
    }

    /// The content of the next frame: one message, or a bundle that passes every path.
    pub(super) fn pop(&mut self) -> Option<Outgoing> {
        let none = TraceContext::default();
        let (mut count, mut length, mut trace) = (0, 0, none);
        for message in self.queue.iter().take_while(|it| self.may_bundle && fits_bundle(it)) {
            let longer = length + PREFIX_BYTES + message.content.len();
            if trace == none && longer <= CONTENT_MIN {
                trace = message.trace;
            }
            if longer > CONTENT_MIN || ![none, trace].contains(&message.trace) {
                break;
            }
            (count, length) = (count + 1, longer);
        }
        if count < 2 {
            return self.queue.pop_front();
        }
        let mut content = Vec::with_capacity(length);
        for message in self.queue.drain(..count) {
            let has_trace = message.trace != none;
            content.extend([message.service.code(), message.content.len() as u8, has_trace.into()]);
            content.extend_from_slice(&message.content);
        }
        Some(Outgoing {
            service: ServiceId::BUNDLE,
            trace,
            content: content.into(),
            reservation: None,
        })
    }
}

/// Messages of the admission service pass links that refuse all others, so they need their own header.
fn fits_bundle(message: &Outgoing) -> bool {
    message.content.len() <= usize::from(u8::MAX) && message.service != ServiceId::ADMISSION
}

/// Adds the messages in a received datagram to `incoming`, which must be empty.
///
/// # Errors
/// If it is a malformed bundle; then nothing is added.
pub(super) fn unpack(
    service: ServiceId,
    trace: TraceContext,
    content: &[u8],
    incoming: &mut VecDeque<Incoming>,
) -> Result<(), FrameError> {
    let mut rest = Bytes::copy_from_slice(content);
    if service != ServiceId::BUNDLE {
        incoming.push_back(Incoming { service, trace, content: rest, is_assembled: false });
        return Ok(());
    }
    while !rest.is_empty() {
        let Some(message) = take_message(&mut rest, trace) else {
            incoming.clear();
            return Err(FrameError::Malformed);
        };
        incoming.push_back(message);
    }
    Ok(())
}

fn take_message(bundle: &mut Bytes, trace: TraceContext) -> Option<Incoming> {
    let &[service, length @ 1..=u8::MAX, has_trace @ (0 | 1)] = bundle.first_chunk()? else {
        return None;
    };
    let service = ServiceId::from_code(service).filter(|it| *it != ServiceId::BUNDLE)?;
    let trace = if has_trace == 1 { trace } else { TraceContext::default() };
    let end = PREFIX_BYTES + usize::from(length);
    let content = (end <= bundle.len()).then(|| bundle.split_to(end).slice(PREFIX_BYTES..))?;
    Some(Incoming { service, trace, content, is_assembled: false })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(service: ServiceId, length: usize) -> Outgoing {
        let (trace, content) = (TraceContext::default(), vec![length as u8; length].into());
        Outgoing { service, trace, content, reservation: None }
    }

    /// The lengths of the messages that arrive, frame by frame. All must arrive as they were sent.
    fn frames(may_bundle: bool, messages: impl IntoIterator<Item = Outgoing>) -> Vec<Vec<usize>> {
        let mut datagrams = Datagrams { may_bundle, ..Datagrams::default() };
        let mut sent = VecDeque::new();
        for message in messages {
            sent.push_back((message.service, message.trace, message.content.clone()));
            assert!(!datagrams.push(message));
        }
        let receive = |frame: Outgoing| {
            assert!(frame.content.len() <= CONTENT_MIN);
            let mut incoming = VecDeque::new();
            unpack(frame.service, frame.trace, &frame.content, &mut incoming).unwrap();
            for it in &incoming {
                assert_eq!(sent.pop_front(), Some((it.service, it.trace, it.content.clone())));
            }
            incoming.iter().map(|it| it.content.len()).collect()
        };
        core::iter::from_fn(|| datagrams.pop()).map(receive).collect()
    }

    #[test]
    fn short_messages_share_a_frame_in_their_order() {
        let of = |lengths: &[usize]| {
            frames(true, lengths.iter().map(|length| message(ServiceId::RAFT, *length)))
        };
        assert_eq!(of(&[1, 2, 3]), [[1, 2, 3]]);
        let rest = CONTENT_MIN - 255 - 2 * PREFIX_BYTES;
        assert_eq!(of(&[255, rest, 1]), [vec![255, rest], vec![1]], "a full frame");
        assert_eq!(of(&[255, rest + 1, 1]), [vec![255], vec![rest + 1, 1]], "one byte more");
        assert_eq!(of(&[1, 256, 2, 3]), [vec![1], vec![256], vec![2, 3]]);
    }

    #[test]
    fn some_messages_travel_alone() {
        let raft = || message(ServiceId::RAFT, 1);
        assert_eq!(frames(false, [raft(), raft()]), [[1], [1]], "to an older version");
        assert_eq!(frames(true, [raft(), message(ServiceId::ADMISSION, 2)]), [[1], [2]]);
    }

    #[test]
    fn a_frame_has_one_trace_context() {
        let traced = |span_id| Outgoing {
            trace: TraceContext { span_id, ..TraceContext::default() },
            ..message(ServiceId::RAFT, 1)
        };
        assert_eq!(frames(true, [0, 7, 0, 7, 8, 0].map(traced)), [vec![1; 4], vec![1; 2]]);
    }

    #[test]
    fn nothing_of_a_malformed_bundle_is_delivered() {
        let nested = [ServiceId::BUNDLE.code(), 1, 0, 7];
        for tail in [&[1, 1][..], &[1, 0, 0], &[1, 2, 0, 7], &[0, 1, 0, 7], &[1, 1, 2, 7], &nested]
        {
            let (content, mut incoming) = ([&[1, 1, 0, 7], tail].concat(), VecDeque::new());
            let result =
                unpack(ServiceId::BUNDLE, TraceContext::default(), &content, &mut incoming);
            assert_eq!((result, incoming.len()), (Err(FrameError::Malformed), 0), "{tail:?}");
        }
    }
}
