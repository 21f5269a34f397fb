//! The datagrams of one link.

use alloc::collections::VecDeque;

use wire::ServiceId;

use super::bundles;
use super::outbox::Outgoing;
use super::path::CONTENT_MIN;

/// Maximum number of queued datagrams; the oldest ones are dropped, because newer ones replace them.
const QUEUE_MAX: usize = 16;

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
        let may_bundle = self.may_bundle && self.queue.len() > 1;
        match may_bundle.then(|| bundles::pack(&mut self.queue, CONTENT_MIN)).flatten() {
            Some((bundle, _)) => Some(bundle),
            None => self.queue.pop_front(),
        }
    }
}
