//! The node's TCP connections as the proxy's network.

use alloc::vec::Vec;
use core::net::SocketAddr;

use proxy::{Network, Origin, Termination, Wire};
use service::{ClientHello, Peer, Stream, StreamId, Streams};

use crate::callees::Callees;

// The mesh does not depend on the network stack, so it has its own copy of the address.
const _: () =
    assert!(mesh::config::Address::HOST.to_bits() == net::addresses::GATEWAY_IP.to_bits());

/// The network of the proxy during one turn.
pub(super) struct Tcp<'a> {
    pub(super) streams: &'a mut dyn Streams,
    pub(super) callees: &'a Callees,
    /// In a shard, gets the local connections whose TLS is left to the first processor.
    pub(super) detoured: Option<&'a mut Vec<(StreamId, proxy::Callee, Wire)>>,
}

pub(super) fn proxy_id(id: StreamId) -> proxy::StreamId {
    proxy::StreamId(id.to_number())
}

impl Tcp<'_> {
    fn stream(&mut self, id: proxy::StreamId) -> Stream<'_> {
        self.streams.get(StreamId::from_number(id.0))
    }
}

impl Network for Tcp<'_> {
    fn connect(&mut self, to: SocketAddr) -> Option<proxy::StreamId> {
        self.streams.connect(to).map(proxy_id)
    }

    fn connect_encrypted(
        &mut self,
        to: SocketAddr,
        callee: proxy::Callee,
        wire: Wire,
    ) -> Option<proxy::StreamId> {
        let protocols: &[_] = if wire == Wire::Http2 { &["h2"] } else { &[] };
        let id = self.streams.connect_encrypted(to, self.callees.get(callee)?, protocols)?;
        if let Some(detoured) = self.detoured.as_mut().filter(|_| id.is_local()) {
            detoured.push((id, callee, wire));
        }
        Some(proxy_id(id))
    }

    fn accept_encrypted(&mut self, id: proxy::StreamId, hello: &[u8], termination: &Termination) {
        let client_hello = ClientHello {
            bytes: hello.into(),
            host: termination.host.clone(),
            protocols: if termination.is_http { &["h2", "http/1.1"] } else { &[] },
            regions: self.callees.regions.clone(),
            is_public: termination.is_public,
        };
        self.streams.accept_encrypted(StreamId::from_number(id.0), client_hello);
    }

    #[inline]
    fn origin(&self, id: proxy::StreamId) -> Origin {
        let id = StreamId::from_number(id.0);
        match self.streams.peer(id) {
            None if id.is_local() => Origin::Local,
            None => Origin::Clear,
            Some(Peer::Handshaking) => Origin::Handshaking,
            Some(Peer::Stranger) => Origin::Encrypted(None),
            Some(Peer::Service(name)) => Origin::Encrypted(Some(name)),
            Some(Peer::Region) => Origin::Region,
        }
    }

    fn receive(&mut self, id: proxy::StreamId, take: &mut dyn FnMut(&[u8]) -> usize) {
        self.stream(id).receive(take);
    }

    fn is_finished(&self, id: proxy::StreamId) -> bool {
        self.streams.is_finished(StreamId::from_number(id.0))
    }

    fn has_peer_closed(&mut self, id: proxy::StreamId) -> bool {
        self.stream(id).has_peer_closed()
    }

    fn room(&self) -> proxy::Room {
        let service::Capacity { incoming, outgoing, .. } = self.streams.room();
        proxy::Room { incoming, outgoing }
    }

    fn portion(&self, id: proxy::StreamId) -> usize {
        self.streams.portion(StreamId::from_number(id.0))
    }

    fn send(&mut self, id: proxy::StreamId, bytes: &[u8]) -> usize {
        self.stream(id).send(bytes)
    }

    fn close(&mut self, id: proxy::StreamId) {
        self.stream(id).half_close();
    }

    fn abort(&mut self, id: proxy::StreamId) {
        self.stream(id).abort();
    }
}
