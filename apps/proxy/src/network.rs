//! The byte streams that the proxy uses.

use core::net::SocketAddr;

/// Identifies a byte stream. IDs are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StreamId(pub u64);

/// Stands for a server whose identity TLS must prove. The director and the network agree on the numbers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Callee(pub core::num::NonZeroU32);

/// What the network knows about a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Nothing: it does not use TLS.
    Clear,
    /// Its handshake is not over.
    Handshaking,
    /// It uses TLS, perhaps with the identity of this service.
    Encrypted(Option<base::Name>),
    /// It is the proxy of a trusted region, with TLS, and says who its own client is.
    Region,
    /// It is a part of this node, and does the same.
    Local,
}

/// How to end the TLS of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Termination {
    /// The name for the certificate, which also routes the connection unless it has HTTP.
    pub host: alloc::string::String,
    /// Whether it has HTTP.
    pub is_http: bool,
    /// Whether the client is a visitor, who has no identity.
    pub is_public: bool,
}

/// How many more streams there can be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Room {
    /// From clients.
    pub incoming: usize,
    /// To instances.
    pub outgoing: usize,
}

/// Reliable byte streams with flow control, such as TCP connections.
///
/// A stream is reported as ready when data or its end arrives, and when there is room after a
/// [`Network::send`] that did not take everything. Unread data is not reported again. The buffers of a stream
/// may be as small as 256 bytes, and the peer waits while they are full.
///
/// A stream is reported as closed when it could not be opened, when it was reset by either side, or when both
/// sides have closed it and all data was read. After that, calls with its ID do nothing.
pub trait Network {
    /// Starts to open a stream, which is reported as connected or closed within five seconds. Returns `None`
    /// if the node has no room for it.
    fn connect(&mut self, to: SocketAddr) -> Option<StreamId>;

    /// Starts to open a stream with mutual TLS, which counts as connected after the handshake. Returns `None`
    /// if the node has no room for it.
    fn connect_encrypted(
        &mut self,
        to: SocketAddr,
        callee: Callee,
        wire: crate::Wire,
    ) -> Option<StreamId>;

    /// Answers the ClientHello that was received from a stream. When the handshake is over, the stream is
    /// reported as ready, and carries the plain bytes.
    fn accept_encrypted(&mut self, id: StreamId, hello: &[u8], termination: &Termination);

    /// What is known about the client of a stream.
    fn origin(&self, id: StreamId) -> Origin;

    /// Passes received data, if there is any, to `take`, which returns how many bytes it has consumed. The
    /// buffer is a ring, so there may be more data after that.
    fn receive(&mut self, id: StreamId, take: &mut dyn FnMut(&[u8]) -> usize);

    /// Whether the peer has closed its side, and all of its data was received.
    fn is_finished(&self, id: StreamId) -> bool;

    /// Whether the peer has closed its side, even if some of its data is unread.
    fn has_peer_closed(&mut self, id: StreamId) -> bool;

    /// The room for further streams.
    fn room(&self) -> Room;

    /// How many bytes to offer to [`Network::send`]. It is never 0, and may be 256 more than what fits.
    fn portion(&self, id: StreamId) -> usize;

    /// Queues as much of `bytes` as fits, and returns the number of bytes.
    fn send(&mut self, id: StreamId, bytes: &[u8]) -> usize;

    /// Closes this side after all queued data. The peer may go on sending.
    fn close(&mut self, id: StreamId);

    /// Resets the stream.
    fn abort(&mut self, id: StreamId);
}
