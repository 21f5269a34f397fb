//! The node's TCP connections as the proxy's network.

use core::net::SocketAddr;

use proxy::Network;
use service::{Stream, StreamId, Streams};

// The mesh does not depend on the network stack, so it has its own copy of the address.
const _: () =
    assert!(mesh::config::Address::HOST.to_bits() == net::addresses::GATEWAY_IP.to_bits());

pub(super) struct Tcp<'a>(pub(super) &'a mut dyn Streams);

pub(super) fn proxy_id(id: StreamId) -> proxy::StreamId {
    proxy::StreamId(id.to_number())
}

impl Tcp<'_> {
    fn stream(&mut self, id: proxy::StreamId) -> Stream<'_> {
        self.0.get(StreamId::from_number(id.0))
    }
}

impl Network for Tcp<'_> {
    fn connect(&mut self, to: SocketAddr) -> Option<proxy::StreamId> {
        self.0.connect(to).map(proxy_id)
    }

    fn receive(&mut self, id: proxy::StreamId, take: &mut dyn FnMut(&[u8]) -> usize) {
        self.stream(id).receive(take);
    }

    fn is_finished(&self, id: proxy::StreamId) -> bool {
        self.0.is_finished(StreamId::from_number(id.0))
    }

    fn has_peer_closed(&mut self, id: proxy::StreamId) -> bool {
        self.stream(id).has_peer_closed()
    }

    fn room(&self) -> proxy::Room {
        let service::Room { incoming, outgoing, .. } = self.0.room();
        proxy::Room { incoming, outgoing }
    }

    fn portion(&self, id: proxy::StreamId) -> usize {
        self.0.portion(StreamId::from_number(id.0))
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
