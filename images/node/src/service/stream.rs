//! TCP connections of services.

use core::net::SocketAddr;

use net::host::{ConnectionId, HostStack};

use crate::output::Card;

/// Identifies a TCP connection of a service. IDs are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct StreamId(pub(crate) Card, pub(crate) ConnectionId);

impl StreamId {
    /// The ID as a number.
    pub(crate) fn to_number(self) -> u64 {
        self.1.0 << 1 | u64::from(self.0 == Card::Outside)
    }

    /// The reverse.
    pub(crate) fn from_number(number: u64) -> StreamId {
        let card = if number & 1 == 0 { Card::Cluster } else { Card::Outside };
        StreamId(card, ConnectionId(number >> 1))
    }
}

/// All TCP connections of a service, lent to it.
pub(crate) trait Streams {
    /// One of them. If it is closed, its methods do nothing.
    fn get(&mut self, id: StreamId) -> Stream<'_>;

    /// Whether the peer has closed its side, and all of its data was received. A connection that was reset
    /// has not finished.
    fn is_finished(&self, id: StreamId) -> bool;

    /// How many bytes to offer to [`Stream::send`].
    fn portion(&self, id: StreamId) -> usize;

    /// Opens a connection, unless there is no room or no route. The ticket of its outcome is the number of
    /// its ID.
    fn connect(&mut self, to: SocketAddr) -> Option<StreamId>;
}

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

    /// The local port, and the address of the peer.
    pub(crate) fn addresses(&self) -> Option<(u16, SocketAddr)> {
        self.stack.local_port(self.id.1).zip(self.stack.remote(self.id.1))
    }

    /// Stops offering the data that has been received so far again.
    pub(crate) fn dismiss_news(&mut self) {
        self.stack.dismiss_news(self.id.1);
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

    /// The same, but the connection stays until all of the peer's data was received.
    pub(crate) fn half_close(&mut self) {
        self.stack.half_close(self.id.1);
    }

    /// Resets the connection.
    pub(crate) fn abort(&mut self) {
        self.stack.abort(self.id.1);
    }
}
