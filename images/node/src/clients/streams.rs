//! TCP connections of services, in both directions.

use core::net::SocketAddr;

use base::Instant;
use net::addresses::is_on_cluster;
use net::host::ConnectError;

use super::{Client, Clients, Place, stack_mut};
use crate::output::Card;
use crate::service::{
    Definition, ErrorCode, Outcome, ServiceError, Services, Stream, StreamId, Ticket,
};
use crate::services::SERVICES;

/// News for a service about one of its connections.
#[derive(Clone, Copy, Debug)]
pub(super) enum StreamNews {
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

/// The service that listens on a port.
pub(super) fn listener(port: u16) -> Option<&'static Definition> {
    SERVICES.iter().copied().find(|service| service.ports.contains(&port))
}

impl Clients {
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
        if self.connections.len() >= self.budget.clients {
            return Err(explain(ConnectError::TooMany));
        }
        let card = if is_on_cluster(to.ip()) { Card::Cluster } else { Card::Outside };
        let stack = stack_mut(&mut self.stacks, card);
        let connected = stack.map_or(Err(ConnectError::Unreachable), |stack| stack.connect(to));
        let id = connected.map_err(explain)?;
        self.connections.insert((card, id), Client::Service { service, opening: Some(ticket) });
        Ok(())
    }

    /// An outgoing connection is established.
    pub(super) fn note_connected(&mut self, place: Place) {
        if let Some(Client::Service { service, opening }) = self.connections.get_mut(&place)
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
                StreamNews::Ready => {
                    services.handle_stream(service, &mut Stream::new(stream, stack), now);
                }
                StreamNews::Closed => services.handle_stream_closed(service, stream, now),
            }
        }
        self.stacks.iter_mut().for_each(|(_, stack)| stack.flush(now));
    }
}

fn explain(error: ConnectError) -> ServiceError {
    let code = match error {
        ConnectError::TooMany => ErrorCode::Busy,
        ConnectError::Unreachable => ErrorCode::Unavailable,
    };
    ServiceError::of(code, error)
}
