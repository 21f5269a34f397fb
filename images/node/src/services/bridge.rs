//! For tests: connects the clients of a TCP port to the proxy from within the node, as containers are
//! connected.

use core::net::SocketAddr;

use base::Instant;
use service::{
    Capability, Definition, Effect, Event, NetworkEffect, NetworkEvent, Request, RequestId,
    Service, StreamId, Streams,
};
use telemetry::{Probe, ProgramCall};
use wire::ServiceId;

pub(crate) const PORT: u16 = 7_777;
/// The trace in which all connections are opened.
pub(crate) const TRACE: &str = "0123456789abcdef0123456789abcdef";
/// The span in which all connections are opened.
pub(crate) const SPAN: &str = "00f067aa0ba902b7";

pub(crate) const DEFINITION: Definition = Definition {
    capabilities: &[Capability::Network],
    ports: &[PORT],
    ..Definition::new("bridge", service::Area::Members, ServiceId::new(202), |start| {
        let (accepted, pairs, closed, has_news) = Default::default();
        Ok(Some(Box::new(Bridge { probe: start.probe.clone(), accepted, pairs, closed, has_news })))
    })
};

struct Bridge {
    probe: Probe,
    accepted: Vec<(StreamId, u16)>,
    /// Each connection, and the one that gets its bytes.
    pairs: Vec<(StreamId, StreamId)>,
    closed: Vec<StreamId>,
    has_news: bool,
}

impl Bridge {
    fn relay(&mut self, streams: &mut dyn Streams) {
        for (client, port) in self.accepted.drain(..) {
            let from = SocketAddr::from(([mesh::REPLICA_NETWORK, 0, 0, 1], port));
            let context = format!("00-{TRACE}-{SPAN}-01");
            let parent =
                trace::propagation::extract([("traceparent", context.as_bytes())].into_iter())
                    .parent;
            self.probe.get().calls.push(ProgramCall { from, parent, onward: None });
            let proxy = streams.connect_locally(from, mesh::MESH_PORT).expect("there is room");
            self.pairs.extend([(client, proxy), (proxy, client)]);
        }
        for &(from, to) in &self.pairs {
            let mut bytes = Vec::new();
            streams.get(from).receive(|it| {
                bytes.extend_from_slice(it);
                0
            });
            let sent = if bytes.is_empty() { 0 } else { streams.get(to).send(&bytes) };
            streams.get(from).receive(|_| sent);
            self.has_news |= sent > 0;
            if self.closed.contains(&from) && to.is_local() {
                streams.get(to).abort();
            } else if self.closed.contains(&from) || streams.is_finished(from) {
                streams.get(to).half_close();
            }
        }
        self.pairs.retain(|(from, _)| !self.closed.contains(from));
    }
}

impl Service for Bridge {
    fn handle_request(&mut self, _: RequestId, _: Request, _: Instant) {}

    fn handle_event(&mut self, event: Event<'_>, _: Instant) {
        match event {
            Event::Network(NetworkEvent::Relay(streams)) => return self.relay(streams),
            Event::Network(NetworkEvent::Accepted(stream)) => {
                self.accepted.extend(stream.addresses().map(|(_, peer)| (stream.id(), peer.port())))
            }
            Event::Network(NetworkEvent::Ready(mut stream)) => stream.dismiss_news(),
            Event::Network(NetworkEvent::Closed(id)) => self.closed.push(id),
            _ => return,
        }
        self.has_news = true;
    }

    fn poll_effect(&mut self, _: Instant) -> Option<Effect> {
        core::mem::take(&mut self.has_news).then_some(Effect::Network(NetworkEffect::Relay))
    }
}
