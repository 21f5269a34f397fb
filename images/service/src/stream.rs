//! Connections of services: by TCP, or within the node.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{SocketAddr, SocketAddrV4};

use net::host::HostStack;
use telemetry::Label;
use tls::Certificate;

use crate::{LocalStreams, StreamId};

/// How many more connections a service can have. Other services and listeners draw on the same room.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// The connections that the service can open now, by TCP or within the node.
    pub outgoing: usize,
    /// The connections that the service could open on an idle node.
    pub outgoing_max: usize,
    /// The clients that the node accepts now, apart from a small reserve.
    pub incoming: usize,
    /// The clients that an idle node accepts.
    pub incoming_max: usize,
}

/// A server that must prove who it is. Services and regions get this node's identity as a proxy.
#[derive(Clone, Debug)]
pub enum Callee {
    /// An instance with the identity of this service.
    Service(base::Name),
    /// A node with this host name under one of these authorities.
    Region(&'static str, Vec<Certificate>),
    /// A server with this host name or address, under a public authority or one that the owner has added.
    Host(String),
}

/// Why there is no connection to an outside host.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OutsideError {
    /// The address leads to a node of this cluster.
    Cluster,
    /// The node was started without its link key, and so has no TLS.
    NoKey,
    /// The node has no room for the connection at the moment.
    Full,
}

/// A handshake of TLS that a client has begun.
#[derive(Debug)]
pub struct ClientHello {
    /// What the client has sent.
    pub bytes: Vec<u8>,
    /// The name in the certificate that the client gets.
    pub host: String,
    /// What the service speaks (ALPN).
    pub protocols: &'static [&'static str],
    /// The authorities of the regions that the client may belong to.
    pub regions: Arc<[Certificate]>,
    /// Whether the client is a visitor, who is not asked for a certificate.
    pub is_public: bool,
}

/// Who a client with TLS is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Peer {
    /// The handshake is not complete yet.
    Handshaking,
    /// The client has no certificate, or none that is trusted.
    Stranger,
    /// The client has the identity of this service.
    Service(base::Name),
    /// The client is a node of another region.
    Region,
}

/// All connections of a service, lent to it.
pub trait Streams {
    /// One of the connections. If it is closed, its methods do nothing.
    fn get(&mut self, id: StreamId) -> Stream<'_>;

    /// Whether the peer has closed its side, and all of its data was received. A connection that was reset
    /// has not finished.
    fn is_finished(&self, id: StreamId) -> bool;

    /// How many bytes to offer to [`Stream::send`].
    fn portion(&self, id: StreamId) -> usize;

    /// How many more connections the service can have.
    fn room(&self) -> Capacity;

    /// Opens a connection, unless there is no room or no route. The ticket of its outcome is the number of
    /// its ID.
    fn connect(&mut self, to: SocketAddr) -> Option<StreamId>;

    /// Opens a connection with mutual TLS, and offers these protocols. The connection is established after
    /// the handshake. See also [`Streams::connect`].
    fn connect_encrypted(
        &mut self,
        to: SocketAddr,
        callee: &Callee,
        protocols: &'static [&'static str],
    ) -> Option<StreamId>;

    /// Opens a connection for somebody who must not reach the nodes of the cluster. `host` is the name that
    /// has led to the address. With `is_encrypted`, the server must prove that it has the name. See also
    /// [`Streams::connect_encrypted`].
    ///
    /// # Errors
    /// Why there is no connection.
    fn connect_outside(
        &mut self,
        host: &str,
        to: SocketAddrV4,
        is_encrypted: bool,
    ) -> Result<StreamId, OutsideError>;

    /// Puts TLS on a connection of a client. It must not be used until its [peer](Streams::peer) is known.
    fn accept_encrypted(&mut self, id: StreamId, client_hello: ClientHello);

    /// The client of a connection that was [accepted with TLS](Streams::accept_encrypted).
    fn peer(&self, id: StreamId) -> Option<Peer>;

    /// Like [`Streams::connect`], for a connection to the service with this port on this node, which sees the
    /// address `from`.
    fn connect_locally(&mut self, from: SocketAddr, port: u16) -> Option<StreamId>;
}

/// What carries a connection.
#[derive(Debug)]
pub enum Carrier<'a> {
    /// The network stack of a NIC.
    Tcp(&'a mut HostStack),
    /// Buffers within the node.
    Local(&'a mut LocalStreams),
}

/// A connection, lent to its service.
#[derive(Debug)]
pub struct Stream<'a> {
    id: StreamId,
    carrier: Carrier<'a>,
}

impl<'a> Stream<'a> {
    /// Lends a connection.
    pub fn new(id: StreamId, carrier: Carrier<'a>) -> Stream<'a> {
        Stream { id, carrier }
    }

    /// The ID of the connection.
    pub fn id(&self) -> StreamId {
        self.id
    }

    /// The local port, and the address of the peer.
    pub fn addresses(&self) -> Option<(u16, SocketAddr)> {
        match &self.carrier {
            Carrier::Tcp(stack) => {
                stack.local_port(self.id.connection()).zip(stack.remote(self.id.connection()))
            }
            Carrier::Local(all) => all.addresses(self.id).map(|[own, peer]| (own.port(), peer)),
        }
    }

    /// The address for which the connection was [intercepted](crate::Definition::networks).
    pub fn destination(&self) -> Option<SocketAddr> {
        let Carrier::Local(all) = &self.carrier else { return None };
        all.addresses(self.id).map(|[own, _]| own)
    }

    /// Establishes a connection that was intercepted. To refuse it, [abort](Stream::abort) it.
    pub fn accept(&mut self) {
        if let Carrier::Local(all) = &mut self.carrier {
            all.accept(self.id);
        }
    }

    /// Which request a connection within the node carries.
    pub fn label(&self) -> Option<&Label> {
        let Carrier::Local(all) = &self.carrier else { return None };
        all.label(self.id)
    }

    /// Tells the peer within the node that the only request on the connection is another one.
    pub fn replace_label(&mut self, label: Label) {
        if let Carrier::Local(all) = &mut self.carrier {
            all.replace_label(self.id, label);
        }
    }

    /// Tells the peer within the node that a request begins, with [`Label::Span`], or else that one has
    /// ended.
    pub fn add_label(&mut self, label: Label) {
        if let Carrier::Local(all) = &mut self.carrier {
            all.add_label(self.id, label);
        }
    }

    /// Stops offering the data that has been received so far again. A connection within the node never offers
    /// data twice.
    pub fn dismiss_news(&mut self) {
        if let Carrier::Tcp(stack) = &mut self.carrier {
            stack.dismiss_news(self.id.connection());
        }
    }

    /// Passes received data to `take`, which returns how many bytes it has consumed. The buffer of TCP is a
    /// ring, so there may be more data after that.
    pub fn receive(&mut self, take: impl FnOnce(&[u8]) -> usize) {
        match &mut self.carrier {
            Carrier::Tcp(stack) => stack.receive(self.id.connection(), take),
            Carrier::Local(all) => all.receive(self.id, take),
        }
    }

    /// The number of bytes that can be received.
    pub fn readable(&self) -> usize {
        match &self.carrier {
            Carrier::Tcp(stack) => stack.readable(self.id.connection()),
            Carrier::Local(all) => all.readable(self.id),
        }
    }

    /// About how many bytes [`Stream::send`] would take. Within the node, it is exact.
    pub fn room(&self) -> usize {
        match &self.carrier {
            Carrier::Tcp(stack) => stack.send_portion(self.id.connection()),
            Carrier::Local(all) => all.room(self.id),
        }
    }

    /// Queues as much of `bytes` as fits, and returns the number of bytes.
    pub fn send(&mut self, bytes: &[u8]) -> usize {
        match &mut self.carrier {
            Carrier::Tcp(stack) => stack.send(self.id.connection(), bytes),
            Carrier::Local(all) => all.send(self.id, bytes),
        }
    }

    /// Whether the peer has closed its side, and all of its data was received.
    pub fn is_finished(&self) -> bool {
        match &self.carrier {
            Carrier::Tcp(stack) => stack.is_finished(self.id.connection()),
            Carrier::Local(all) => all.is_finished(self.id),
        }
    }

    /// Whether the peer has closed its side, even if some of its data was not received yet. With TCP, that is
    /// not known while the rest of the data waits at the peer.
    pub fn has_peer_closed(&self) -> bool {
        match &self.carrier {
            Carrier::Tcp(stack) => stack.has_peer_closed(self.id.connection()),
            Carrier::Local(all) => all.has_peer_closed(self.id),
        }
    }

    /// Closes the connection after all queued data was acknowledged. Nothing more is to be received: TCP
    /// discards further input, and does not wait long for the peer to close its side.
    pub fn close(&mut self) {
        match &mut self.carrier {
            Carrier::Tcp(stack) => stack.close(self.id.connection()),
            Carrier::Local(all) => all.close(self.id),
        }
    }

    /// Closes this side after all queued data was acknowledged. Unlike after [`Stream::close`], the
    /// connection stays until all of the peer's data was received.
    pub fn half_close(&mut self) {
        match &mut self.carrier {
            Carrier::Tcp(stack) => stack.half_close(self.id.connection()),
            Carrier::Local(all) => all.close(self.id),
        }
    }

    /// Resets the connection.
    pub fn abort(&mut self) {
        match &mut self.carrier {
            Carrier::Tcp(stack) => stack.abort(self.id.connection()),
            Carrier::Local(all) => all.abort(self.id),
        }
    }
}
