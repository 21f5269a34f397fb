//! Connections and datagrams of services, in both directions.

use core::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

use base::Instant;
use net::addresses::is_on_cluster;
use net::host::{ConnectError, HostStack};
use service::{
    Callee, Capacity, Carrier, ClientHello, Datagram, Definition, ErrorCode, Event, NetworkEvent,
    Nic, Outcome, OutsideError, Peer, ServiceError, Stream, StreamId, StreamNews, Streams, Ticket,
};

use super::{Client, Clients, ConnectionKey, stack_mut};
use crate::services::{SERVICES, Services};

/// The address of a side of a connection within the node that needs none.
const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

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
        self.open(service, nic_for(to.ip(), self.is_routed), to, |_| ticket)
            .map(drop)
            .map_err(explain)
    }

    fn open(
        &mut self,
        service: &'static Definition,
        nic: Nic,
        to: SocketAddr,
        ticket: impl FnOnce(StreamId) -> Ticket,
    ) -> Result<StreamId, ConnectError> {
        if let IpAddr::V4(ip) = to.ip()
            && let Some(callee) = SERVICES.iter().find(|it| it.networks.contains(&ip.octets()[0]))
        {
            self.admit_outgoing(self.local.count())?;
            return Ok(self.local.open([(service, NOWHERE), (callee, to)], ticket));
        }
        self.admit_outgoing(self.shares.opened_by(service))?;
        let stack = stack_mut(&mut self.stacks, nic).ok_or(ConnectError::Unreachable)?;
        let id = stack.connect(to)?;
        let opening = Some(ticket(StreamId(nic, id)));
        self.connections.insert(
            ConnectionKey { nic, id },
            Client::Service { service, opening, is_outgoing: true },
        );
        self.outgoing += 1;
        self.shares.note_opened(service);
        Ok(StreamId(nic, id))
    }

    pub(crate) fn send_datagram(&mut self, datagram: Datagram, now: Instant) {
        let nic = nic_for((*datagram.peer.ip()).into(), self.is_routed);
        if let Some(stack) = stack_mut(&mut self.stacks, nic) {
            stack.send_datagram(datagram, now);
        }
    }

    /// Sets the ports of a service beyond those of its definition.
    pub(crate) fn listen(&mut self, service: &'static Definition, ports: &[u16]) {
        self.listeners.retain(|(_, other)| *other != service);
        self.listeners.extend(service.ports.iter().chain(ports).map(|port| (*port, service)));
        for (_, stack) in &mut self.stacks {
            stack.set_other_ports(self.listeners.iter().map(|(port, _)| *port).collect());
            stack.set_udp_ports(SERVICES.iter().flat_map(|it| it.udp_ports).cloned().collect());
        }
    }

    /// Lets a service work with all of its connections.
    pub(crate) fn lend_streams(
        &mut self,
        service: &'static Definition,
        services: &mut Services,
        now: Instant,
    ) {
        services.notify(
            service.messages,
            Event::Network(NetworkEvent::Relay(&mut Lent { clients: self, service, now })),
            now,
        );
    }

    /// An outgoing connection is established.
    pub(super) fn note_connected(&mut self, socket: ConnectionKey) {
        if let Some(Client::Service { service, opening, .. }) = self.connections.get_mut(&socket)
            && let Some(ticket) = opening.take()
        {
            self.stream_news.push((socket, *service, StreamNews::Connected(ticket, Ok(()))));
        }
    }

    /// Makes sure that a service is called for this connection soon.
    pub(crate) fn serve_stream(&mut self, id: StreamId) {
        if id.is_local() { self.local.note(id) } else { _ = self.touched.insert(id.into()) }
    }

    fn stream(&mut self, id: StreamId) -> Stream<'_> {
        if id.is_local() {
            return Stream::new(id, Carrier::Local(&mut self.local));
        }
        let stack = stack_mut(&mut self.stacks, id.0);
        Stream::new(id, Carrier::Tcp(stack.expect("the NIC of a connection exists")))
    }

    /// Lets services handle the news of their connections. Returns whether there was any in TCP. `peek` sees
    /// each datagram first.
    pub(crate) fn serve_streams(
        &mut self,
        services: &mut Services,
        peek: &mut dyn FnMut(&Datagram),
        now: Instant,
    ) -> bool {
        let has_news = !self.stream_news.is_empty();
        for (ConnectionKey { nic, id }, service, news) in core::mem::take(&mut self.stream_news) {
            tell(services, service, self.stream(StreamId(nic, id)), news, now);
        }
        for (id, service, news) in self.local.take_news() {
            tell(services, service, self.stream(id), news, now);
        }
        for (nic, stack) in &mut self.stacks {
            while let Some(datagram) = stack.poll_datagram() {
                // A sender with an address of the other network is forged.
                if *nic == nic_for((*datagram.peer.ip()).into(), self.is_routed) {
                    peek(&datagram);
                    deliver(services, datagram, now);
                }
            }
        }
        has_news
    }
}

impl From<StreamId> for ConnectionKey {
    fn from(StreamId(nic, id): StreamId) -> ConnectionKey {
        ConnectionKey { nic, id }
    }
}

impl From<ConnectionKey> for StreamId {
    fn from(ConnectionKey { nic, id }: ConnectionKey) -> StreamId {
        StreamId(nic, id)
    }
}

pub(super) fn nic_for(peer: IpAddr, is_routed: bool) -> Nic {
    if is_routed || is_on_cluster(peer) { Nic::Cluster } else { Nic::Outside }
}

#[cold]
fn deliver(services: &mut Services, datagram: Datagram, now: Instant) {
    let is_bound =
        |it: &&&Definition| it.udp_ports.iter().any(|ports| ports.contains(&datagram.port));
    if let Some(service) = SERVICES.iter().find(is_bound) {
        services.notify(service.messages, Event::Network(NetworkEvent::Datagram(datagram)), now);
    }
}

fn tell(
    services: &mut Services,
    service: &'static Definition,
    stream: Stream<'_>,
    news: StreamNews,
    now: Instant,
) {
    let event = match news {
        StreamNews::Connected(ticket, result) => {
            let outcome = match result {
                Ok(()) => Outcome::Connected(stream.id()),
                Err(error) => Outcome::Failed(explain(error)),
            };
            return services.handle_outcome(service, ticket, outcome, now);
        }
        StreamNews::Accepted => Event::Network(NetworkEvent::Accepted(stream)),
        StreamNews::Ready => Event::Network(NetworkEvent::Ready(stream)),
        StreamNews::Closed => Event::Network(NetworkEvent::Closed(stream.id())),
    };
    services.notify(service.messages, event, now);
}

/// The connections of one service.
struct Lent<'a> {
    clients: &'a mut Clients,
    service: &'static Definition,
    now: Instant,
}

impl Lent<'_> {
    fn connect_through(&mut self, nic: Nic, to: SocketAddr) -> Option<StreamId> {
        self.clients.open(self.service, nic, to, |id| Ticket(id.to_number())).ok()
    }

    /// Begins TLS on a new connection, or else resets it.
    fn encrypt(
        &mut self,
        id: StreamId,
        callee: &Callee,
        protocols: &'static [&'static str],
    ) -> Option<StreamId> {
        match (!id.is_local())
            .then(|| self.clients.begin_session(callee, protocols, self.now))
            .flatten()
        {
            Some(session) => stack_mut(&mut self.clients.stacks, id.0)?.start_tls(id.1, session),
            None => {
                self.get(id).abort();
                return None;
            }
        }
        Some(id)
    }

    fn stack(&self, StreamId(nic, _): StreamId) -> &HostStack {
        self.clients.stack(nic).expect("the NIC of a connection exists")
    }
}

impl Streams for Lent<'_> {
    fn get(&mut self, id: StreamId) -> Stream<'_> {
        self.clients.stream(id)
    }

    fn is_finished(&self, id: StreamId) -> bool {
        if id.is_local() {
            return self.clients.local.is_finished(id);
        }
        let stack = self.stack(id);
        stack.is_finished(id.1) && stack.local_port(id.1).is_some()
    }

    fn portion(&self, id: StreamId) -> usize {
        if id.is_local() {
            return self.clients.local.room(id).max(1);
        }
        self.stack(id).send_portion(id.1)
    }

    fn room(&self) -> Capacity {
        self.clients.room(self.service)
    }

    fn connect(&mut self, to: SocketAddr) -> Option<StreamId> {
        self.connect_through(nic_for(to.ip(), self.clients.is_routed), to)
    }

    fn connect_encrypted(
        &mut self,
        to: SocketAddr,
        callee: &Callee,
        protocols: &'static [&'static str],
    ) -> Option<StreamId> {
        let id = self.connect(to)?;
        self.encrypt(id, callee, protocols)
    }

    fn connect_outside(
        &mut self,
        host: &str,
        to: SocketAddrV4,
        is_encrypted: bool,
    ) -> Result<StreamId, OutsideError> {
        let nic = self.clients.check_outside(host, to)?;
        if is_encrypted && !self.clients.has_tls() {
            return Err(OutsideError::NoKey);
        }
        let mut id = self.connect_through(nic, to.into()).ok_or(OutsideError::Full)?;
        if is_encrypted {
            id = self
                .encrypt(id, &Callee::Host(host.into()), &["http/1.1"])
                .ok_or(OutsideError::Full)?;
        }
        if let Some(stack) = stack_mut(&mut self.clients.stacks, id.0) {
            stack.mark_forwarded(id.1);
        }
        Ok(id)
    }

    fn accept_encrypted(&mut self, id: StreamId, client_hello: ClientHello) {
        let socket = ConnectionKey::from(id);
        let is_reserved =
            client_hello.is_public && self.clients.gate.is_of_management(&client_hello.host);
        if id.is_local() || is_reserved || !self.clients.connections.contains_key(&socket) {
            return self.get(id).abort();
        }
        self.clients.encryption.identities.greet(id, client_hello);
        self.clients.touched.insert(socket);
    }

    fn peer(&self, id: StreamId) -> Option<Peer> {
        self.clients.encryption.identities.known.get(&id).cloned()
    }

    fn connect_locally(&mut self, from: SocketAddr, port: u16) -> Option<StreamId> {
        let callee = self.clients.listener(port)?;
        self.clients.admit_outgoing(self.clients.local.count()).ok()?;
        let parties = [(self.service, from), (callee, SocketAddr::new(NOWHERE.ip(), port))];
        let id = self.clients.local.open(parties, |id| Ticket(id.to_number()));
        self.clients.local.accept(id);
        Some(id)
    }
}

fn explain(error: ConnectError) -> ServiceError {
    let code = match error {
        ConnectError::TooMany => ErrorCode::Busy,
        ConnectError::Unreachable => ErrorCode::Unavailable,
        ConnectError::Handshake(_) => ErrorCode::Forbidden,
    };
    ServiceError::of(code, error)
}
