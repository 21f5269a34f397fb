//! TCP connections of services.

use net::host::{ConnectionId, HostStack};

use crate::output::Card;

/// Identifies a TCP connection of a service. IDs are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct StreamId(pub(crate) Card, pub(crate) ConnectionId);

/// A TCP connection, lent to its service.
#[derive(Debug)]
pub(crate) struct Stream<'a> {
    id: StreamId,
    stack: &'a mut HostStack,
}

#[cfg_attr(not(any(test, feature = "example")), allow(dead_code, reason = "for services to come"))]
impl<'a> Stream<'a> {
    pub(crate) fn new(id: StreamId, stack: &'a mut HostStack) -> Stream<'a> {
        Stream { id, stack }
    }

    /// Its ID.
    pub(crate) fn id(&self) -> StreamId {
        self.id
    }

    /// Passes received data to `take`, which returns how many bytes it has consumed. The buffer is a ring, so
    /// there may be more data after that.
    pub(crate) fn receive(&mut self, take: impl FnOnce(&[u8]) -> usize) {
        self.stack.receive(self.id.1, take);
    }

    /// The number of bytes that can be received.
    pub(crate) fn readable(&self) -> usize {
        self.stack.readable(self.id.1)
    }

    /// Queues as much of `bytes` as fits, and returns the number of bytes.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> usize {
        self.stack.send(self.id.1, bytes)
    }

    /// Whether the peer has closed its side, and all of its data was received.
    pub(crate) fn is_finished(&self) -> bool {
        self.stack.is_finished(self.id.1)
    }

    /// Closes the connection after all queued data was acknowledged.
    pub(crate) fn close(&mut self) {
        self.stack.close(self.id.1);
    }

    /// Resets the connection.
    pub(crate) fn abort(&mut self) {
        self.stack.abort(self.id.1);
    }
}
