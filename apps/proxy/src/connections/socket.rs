//! One stream of the network, and the bytes that it has not taken yet.

use alloc::vec::Vec;

use base::limits::PROXY_PORTION_MAX_BYTES;

use crate::{Network, StreamId};

/// How far our side of a stream is closed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sending {
    Open,
    /// It is closed as soon as the backlog is sent.
    Finishing,
    Finished,
    Aborted,
}

pub(super) struct Socket {
    pub id: StreamId,
    pub is_connected: bool,
    /// Whether the network has forgotten the stream.
    pub is_closed: bool,
    sending: Sending,
    backlog: Vec<u8>,
}

impl Socket {
    pub(super) fn connecting(id: StreamId) -> Socket {
        Socket {
            id,
            is_connected: false,
            is_closed: false,
            sending: Sending::Open,
            backlog: Vec::new(),
        }
    }

    pub(super) fn accepted(id: StreamId) -> Socket {
        Socket { is_connected: true, ..Socket::connecting(id) }
    }

    /// Passes received bytes to `take` until it leaves some, or there are no more.
    pub(super) fn receive(&self, network: &mut dyn Network, take: &mut dyn FnMut(&[u8]) -> usize) {
        let mut has_taken_all = true;
        while core::mem::take(&mut has_taken_all) {
            network.receive(self.id, &mut |bytes| {
                let taken = if bytes.is_empty() { 0 } else { take(bytes) };
                has_taken_all = taken > 0 && taken == bytes.len();
                taken
            });
        }
    }

    /// The next byte, without consuming it.
    pub(super) fn peek(&self, network: &mut dyn Network) -> Option<u8> {
        let mut first = None;
        self.receive(network, &mut |bytes| {
            first = Some(bytes[0]);
            0
        });
        first
    }

    /// Whether no more bytes will arrive.
    pub(super) fn is_at_end(&self, network: &dyn Network) -> bool {
        self.is_closed || network.is_finished(self.id)
    }

    /// Whether the stream is gone although we have not closed our side.
    pub(super) fn is_reset(&self) -> bool {
        self.is_closed && self.sending != Sending::Finished
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// How many bytes of a body to send now. If it is 0, the stream will be reported as ready or closed.
    pub(super) fn room(&mut self, network: &mut dyn Network) -> usize {
        self.flush(network);
        if self.has_backlog() || self.is_closed {
            return 0;
        }
        network.portion(self.id).min(PROXY_PORTION_MAX_BYTES)
    }

    pub(super) fn send(&mut self, network: &mut dyn Network, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let sent = if self.has_backlog() { 0 } else { network.send(self.id, bytes) };
        self.backlog.reserve_exact(bytes.len() - sent);
        self.backlog.extend_from_slice(&bytes[sent..]);
    }

    pub(super) fn flush(&mut self, network: &mut dyn Network) {
        if self.has_backlog() {
            let sent = network.send(self.id, &self.backlog);
            self.backlog.drain(..sent);
            if self.has_backlog() {
                return;
            }
            self.backlog = Vec::new();
        }
        if self.sending == Sending::Finishing && !self.is_closed {
            self.sending = Sending::Finished;
            network.close(self.id);
        }
    }

    /// Closes our side after the backlog.
    pub(super) fn finish(&mut self, network: &mut dyn Network) {
        if self.sending == Sending::Open {
            self.sending = Sending::Finishing;
        }
        self.flush(network);
    }

    pub(super) fn abort(&mut self, network: &mut dyn Network) {
        if !core::mem::replace(&mut self.is_closed, true) {
            network.abort(self.id);
        }
        self.sending = Sending::Aborted;
        self.backlog = Vec::new();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.backlog.capacity()
    }
}
