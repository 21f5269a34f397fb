//! The connections of a shard, as its service sees them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

use base::Instant;
use net::addresses::is_on_cluster;
use net::host::{self, ConnectionId, HostStack};
use service::{
    Callee, Capacity, Carrier, ClientHello, Definition, LocalStreams, NetworkEvent, OutsideError,
    Peer, Stream, StreamId, StreamNews, Streams, Ticket,
};

use crate::layout::Budget;
use crate::sessions::{Progress, Sessions, stream};
use crate::{Context, Figures};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Client,
    /// With TLS, a connection counts as established only after its handshake.
    Opening,
    Outgoing,
}

/// The stack of a shard, with its connections.
pub(crate) struct Sockets {
    pub(crate) stack: HostStack,
    pub(crate) sessions: Sessions,
    pub(crate) reserved_hosts: Vec<String>,
    pub(crate) now: Instant,
    /// The connections that only the first processor can make.
    local: LocalStreams,
    service: &'static Definition,
    /// The first bytes of the addresses that belong to other services.
    networks: Vec<u8>,
    is_routed: bool,
    roles: BTreeMap<ConnectionId, Role>,
    /// Invariant: the number of `roles` that are [`Role::Client`].
    clients: usize,
    connections_max: usize,
    /// The connections that the next [`Sockets::serve`] looks at.
    touched: BTreeSet<ConnectionId>,
    rejected: u64,
}

impl Sockets {
    pub(crate) fn new(
        mut stack: HostStack,
        budget: Budget,
        context: &Context,
        now: Instant,
    ) -> Sockets {
        stack.set_capacity(host::Capacity {
            connections: budget.sockets(),
            buffer_bytes: budget.socket_bytes,
        });
        Sockets {
            stack,
            sessions: Sessions::new(budget.session_bytes),
            reserved_hosts: Vec::new(),
            now,
            local: LocalStreams::default(),
            service: context.service,
            networks: context.networks.clone(),
            is_routed: context.is_routed,
            roles: BTreeMap::new(),
            clients: 0,
            connections_max: budget.connections,
            touched: BTreeSet::new(),
            rejected: 0,
        }
    }

    /// Processes received frames, and tells the service what they have done to its TCP connections.
    pub(crate) fn serve(&mut self, service: &mut dyn service::Shard) {
        let now = self.now;
        self.stack.poll(now);
        self.rejected += u64::from(self.stack.take_refusal());
        while let Some(event) = self.stack.poll_event() {
            match event {
                host::Event::Accepted(id, _) => self.admit(id, service),
                host::Event::Connected(id) => _ = self.touched.insert(id),
                host::Event::Closed(id) => self.forget(id, service),
            }
        }
        self.touched.extend(self.stack.with_news());
        self.sessions.review(&mut self.stack, &mut self.touched, now);
        while let Some(id) = self.touched.pop_first() {
            let progress = self.sessions.advance(&mut self.stack, id, now);
            let Some(role) = self.roles.get_mut(&id).filter(|_| progress == Progress::Ready) else {
                self.stack.dismiss_news(id);
                continue;
            };
            if *role == Role::Opening {
                *role = Role::Outgoing;
                service.handle_opened(stream(id), true);
            }
            service.handle_network(NetworkEvent::Ready(self.get(stream(id))), now);
        }
    }

    fn admit(&mut self, id: ConnectionId, service: &mut dyn service::Shard) {
        if self.clients == self.connections_max {
            self.rejected += 1;
            return self.stack.abort(id);
        }
        self.clients += 1;
        self.roles.insert(id, Role::Client);
        self.touched.insert(id);
        let now = self.now;
        service.handle_network(NetworkEvent::Accepted(self.get(stream(id))), now);
    }

    fn forget(&mut self, id: ConnectionId, service: &mut dyn service::Shard) {
        self.sessions.peers.forget(stream(id));
        match self.roles.remove(&id) {
            Some(Role::Opening) => service.handle_opened(stream(id), false),
            Some(role) => {
                self.clients -= usize::from(role == Role::Client);
                service.handle_network(NetworkEvent::Closed(stream(id)), self.now);
            }
            None => {}
        }
    }

    /// Tells the service about its local connections.
    pub(crate) fn serve_local(&mut self, service: &mut dyn service::Shard) {
        let now = self.now;
        for (id, _, news) in self.local.take_news() {
            match news {
                StreamNews::Connected(_, result) => service.handle_opened(id, result.is_ok()),
                StreamNews::Accepted => {
                    service.handle_network(NetworkEvent::Accepted(self.get(id)), now)
                }
                StreamNews::Ready => service.handle_network(NetworkEvent::Ready(self.get(id)), now),
                StreamNews::Closed => service.handle_network(NetworkEvent::Closed(id), now),
            }
        }
    }

    pub(crate) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        if self.local.has_news()
            || !self.touched.is_empty()
            || self.stack.with_news().next().is_some()
        {
            return Some(now);
        }
        Instant::earliest([self.stack.poll_timeout(now), self.sessions.poll_timeout(now)])
    }

    fn outgoing(&self) -> usize {
        self.roles.len() - self.clients + self.local.count()
    }

    /// Adds what it knows to the figures of its shard.
    pub(crate) fn complete(&self, figures: Figures) -> Figures {
        Figures {
            stack: self.stack.counters(),
            clients: self.clients,
            outgoing: self.roles.len() - self.clients,
            rejected: self.rejected,
            evicted: self.sessions.evicted,
            handshakes: self.sessions.established,
            failed_handshakes: self.sessions.failed,
            ..figures
        }
    }

    /// Whether an address is behind the NIC. The node's own one is not, and neither are those of containers.
    fn is_reachable(&self, address: IpAddr) -> bool {
        let IpAddr::V4(ip) = address else { return false };
        (self.is_routed || is_on_cluster(address))
            && self.stack.address() != Some(ip)
            && !self.networks.contains(&ip.octets()[0])
    }
}

impl Streams for Sockets {
    fn get(&mut self, id: StreamId) -> Stream<'_> {
        let carrier = if id.is_local() {
            Carrier::Local(&mut self.local)
        } else {
            Carrier::Tcp(&mut self.stack)
        };
        Stream::new(id, carrier)
    }

    fn is_finished(&self, id: StreamId) -> bool {
        match id.is_local() {
            true => self.local.is_finished(id),
            false => self.stack.is_finished(id.1) && self.stack.local_port(id.1).is_some(),
        }
    }

    fn portion(&self, id: StreamId) -> usize {
        if id.is_local() { self.local.room(id).max(1) } else { self.stack.send_portion(id.1) }
    }

    fn room(&self) -> Capacity {
        let most = self.connections_max;
        Capacity {
            outgoing: most - self.outgoing(),
            outgoing_max: most,
            incoming: most - self.clients,
            incoming_max: most,
        }
    }

    fn connect(&mut self, to: SocketAddr) -> Option<StreamId> {
        if self.outgoing() == self.connections_max {
            return None;
        } else if !self.is_reachable(to.ip()) {
            let nowhere = (Ipv4Addr::UNSPECIFIED, 0).into();
            let parties = [(self.service, nowhere), (self.service, to)];
            return Some(self.local.open(parties, |id| Ticket(id.to_number())));
        }
        let id = self.stack.connect(to).ok()?;
        self.roles.insert(id, Role::Opening);
        Some(stream(id))
    }

    /// The first processor does the TLS of a local connection.
    fn connect_encrypted(
        &mut self,
        to: SocketAddr,
        callee: &Callee,
        protocols: &'static [&'static str],
    ) -> Option<StreamId> {
        if !self.is_reachable(to.ip()) {
            return self.connect(to);
        }
        let session = self.sessions.connect(&mut self.stack, callee, protocols, self.now)?;
        let id = self.connect(to)?;
        self.stack.start_tls(id.1, session);
        Some(id)
    }

    /// Only programs make such calls, and those use the first processor.
    fn connect_outside(
        &mut self,
        _: &str,
        _: SocketAddrV4,
        _: bool,
    ) -> Result<StreamId, OutsideError> {
        Err(OutsideError::Full)
    }

    fn accept_encrypted(&mut self, id: StreamId, client_hello: ClientHello) {
        let host = &client_hello.host;
        let is_reserved = client_hello.is_public
            && (!base::host::is_host_name(host) || self.reserved_hosts.contains(host));
        if is_reserved || id.is_local() || !self.roles.contains_key(&id.1) {
            return self.get(id).abort();
        }
        self.sessions.peers.greet(id, client_hello);
        self.touched.insert(id.1);
    }

    fn peer(&self, id: StreamId) -> Option<Peer> {
        self.sessions.peers.known.get(&id).cloned()
    }

    /// A shard has no other services.
    fn connect_locally(&mut self, _: SocketAddr, _: u16) -> Option<StreamId> {
        None
    }
}
