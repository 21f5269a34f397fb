//! TCP connections of services, in both directions.

use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use base::Instant;
use base::limits::CONTAINER_FIRST_PORT;
use net::addresses::is_on_cluster;
use net::host::{ConnectError, HostStack};

use super::{Client, Clients, Place, stack_mut};
use crate::output::Card;
use crate::service::{
    Definition, ErrorCode, Outcome, ServiceError, Services, Stream, StreamId, Streams, Ticket,
};

/// News for a service about one of its connections.
#[derive(Clone, Copy, Debug)]
pub(super) enum StreamNews {
    /// A client has connected.
    Accepted,
    /// An outgoing connection is established, or has failed.
    Connected(Ticket, Result<(), ConnectError>),
    /// There is something to receive, or room to send.
    Ready,
    /// The connection is closed.
    Closed,
}

impl StreamNews {
    /// A connection is closed; one that was still being opened has failed.
    pub(super) fn of_closed(opening: Option<Ticket>) -> StreamNews {
        match opening {
            Some(ticket) => StreamNews::Connected(ticket, Err(ConnectError::Unreachable)),
            None => StreamNews::Closed,
        }
    }
}

impl Clients {
    /// The service that listens on a port.
    pub(super) fn listener(&self, port: u16) -> Option<&'static Definition> {
        self.listeners.iter().find(|(other, _)| *other == port).map(|(_, service)| *service)
    }

    /// Opens a connection for a service.
    ///
    /// # Errors
    /// If that is not possible now.
    pub(crate) fn connect(
        &mut self,
        service: &'static Definition,
        ticket: Ticket,
        to: SocketAddr,
    ) -> Result<(), ServiceError> {
        self.open(service, to, |_| ticket).map(drop).map_err(explain)
    }

    fn open(
        &mut self,
        service: &'static Definition,
        to: SocketAddr,
        ticket: impl FnOnce(StreamId) -> Ticket,
    ) -> Result<StreamId, ConnectError> {
        if !self.may_connect() {
            return Err(ConnectError::TooMany);
        }
        let card = if is_on_cluster(to.ip()) { Card::Cluster } else { Card::Outside };
        let stack = stack_mut(&mut self.stacks, card).ok_or(ConnectError::Unreachable)?;
        let id = stack.connect(to)?;
        // This looks like a refusal by the other side, so the mesh tries another instance.
        if is_fenced(&self.fenced, to) {
            stack.abort(id);
        }
        let opening = Some(ticket(StreamId(card, id)));
        self.connections
            .insert((card, id), Client::Service { service, opening, is_outgoing: true });
        self.outgoing += 1;
        Ok(StreamId(card, id))
    }

    /// Resets the connections to containers at these addresses, and refuses new ones from now on.
    pub(crate) fn fence(&mut self, addresses: Vec<IpAddr>) {
        self.fenced = addresses;
        let Some(stack) = stack_mut(&mut self.stacks, Card::Cluster) else { return };
        for (&(card, id), client) in &self.connections {
            if card == Card::Cluster
                && matches!(client, Client::Service { is_outgoing: true, .. })
                && stack.remote(id).is_some_and(|to| is_fenced(&self.fenced, to))
            {
                stack.abort(id);
            }
        }
    }

    /// Sets the ports of a service beyond those of its definition.
    pub(crate) fn listen(&mut self, service: &'static Definition, ports: &[u16]) {
        self.listeners.retain(|(_, other)| *other != service);
        self.listeners.extend(service.ports.iter().chain(ports).map(|port| (*port, service)));
        for (_, stack) in &mut self.stacks {
            stack.set_other_ports(self.listeners.iter().map(|(port, _)| *port).collect());
        }
    }

    /// Lets a service work with all of its connections.
    pub(crate) fn lend_streams(
        &mut self,
        service: &'static Definition,
        services: &mut Services,
        now: Instant,
    ) {
        if let Some(running) = services.get_mut(service) {
            running.handle_streams(&mut Lent { clients: self, service }, now);
        }
    }

    /// An outgoing connection is established.
    pub(super) fn note_connected(&mut self, place: Place) {
        if let Some(Client::Service { service, opening, .. }) = self.connections.get_mut(&place)
            && let Some(ticket) = opening.take()
        {
            self.stream_news.push((place, *service, StreamNews::Connected(ticket, Ok(()))));
        }
    }

    /// Makes sure that a service is called for this connection soon.
    pub(crate) fn serve_stream(&mut self, StreamId(card, id): StreamId) {
        self.touched.insert((card, id));
    }

    /// Lets services handle the news of their connections.
    pub(crate) fn serve_streams(&mut self, services: &mut Services, now: Instant) {
        if self.stream_news.is_empty() {
            return;
        }
        for ((card, id), service, news) in core::mem::take(&mut self.stream_news) {
            let Some(stack) = stack_mut(&mut self.stacks, card) else { continue };
            let stream = StreamId(card, id);
            match news {
                StreamNews::Connected(ticket, result) => {
                    let outcome = match result {
                        Ok(()) => Outcome::Connected(stream),
                        Err(error) => Outcome::Failed(explain(error)),
                    };
                    services.handle_outcome(service, ticket, outcome, now);
                }
                StreamNews::Accepted => {
                    if let Some(service) = services.get_mut(service) {
                        service.handle_accepted(&Stream::new(stream, stack), now);
                    }
                }
                StreamNews::Ready => {
                    services.handle_stream(service, &mut Stream::new(stream, stack), now);
                }
                StreamNews::Closed => services.handle_stream_closed(service, stream, now),
            }
        }
        self.stacks.iter_mut().for_each(|(_, stack)| stack.flush(now));
    }
}

/// The connections of one service.
struct Lent<'a> {
    clients: &'a mut Clients,
    service: &'static Definition,
}

impl Lent<'_> {
    fn stack(&self, StreamId(card, _): StreamId) -> &HostStack {
        self.clients.stack(card).expect("the card of a connection exists")
    }
}

impl Streams for Lent<'_> {
    fn get(&mut self, id: StreamId) -> Stream<'_> {
        let stack = stack_mut(&mut self.clients.stacks, id.0);
        Stream::new(id, stack.expect("the card of a connection exists"))
    }

    fn is_finished(&self, id: StreamId) -> bool {
        let stack = self.stack(id);
        stack.is_finished(id.1) && stack.local_port(id.1).is_some()
    }

    fn portion(&self, id: StreamId) -> usize {
        self.stack(id).send_portion(id.1)
    }

    fn connect(&mut self, to: SocketAddr) -> Option<StreamId> {
        self.clients.open(self.service, to, |id| Ticket(id.to_number())).ok()
    }
}

fn is_fenced(fenced: &[IpAddr], to: SocketAddr) -> bool {
    to.port() >= CONTAINER_FIRST_PORT && fenced.contains(&to.ip())
}

fn explain(error: ConnectError) -> ServiceError {
    let code = match error {
        ConnectError::TooMany => ErrorCode::Busy,
        ConnectError::Unreachable => ErrorCode::Unavailable,
    };
    ServiceError::of(code, error)
}
