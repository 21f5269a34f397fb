//! The TCP connections of a node, on both NICs.
//!
//! A connection belongs either to a client [protocol](protocol::Protocol), or to a service. This module
//! passes the news of sockets to their owners. Admission and TLS are the same for all of them.

mod admission;
mod encryption;
mod etcd;
mod handshakes;
mod http;
mod insecure;
mod outside;
mod protocol;
mod redis;
mod sharding;
mod stacks;
mod streams;
mod visitors;
mod vouching;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use acl::Refusal;
use base::{ClusterId, Instant};
use kv::KvService;
use kv::service::ClientId;
use net::host::{self, ConnectionId, HostStack};
use raft::RaftNode;
use service::{Definition, LocalStreams, Nic, StreamNews, Ticket};
use sessions::{Completion, Coordinator};

use crate::hardware::Hardware;
use crate::memory::{ConnectionBudget, MemoryPlan};
use crate::services::SERVICES;
use crate::settings::Settings;
use crate::statistics::ClientCounts;
use crate::web::Gate;
pub(crate) use admission::Shortage;
pub(crate) use handshakes::HandshakeJob;
use protocol::{Connection, Context, NodeContext, Protocols};
use stacks::{create_stacks, discard_input, stack_mut};

/// The client connections of a node.
#[derive(Debug)]
pub(crate) struct Clients {
    /// The network stack of each NIC.
    stacks: Vec<(Nic, HostStack)>,
    /// Whether the node is on a routed network, where it has only one NIC.
    is_routed: bool,
    surroundings: outside::Surroundings,
    /// The ports of services.
    listeners: Vec<(u16, &'static Definition)>,
    connections: BTreeMap<ConnectionKey, Client>,
    /// Invariant: the number of `connections` that this node has opened.
    outgoing: usize,
    shares: admission::Shares,
    /// Invariant: has the socket of each [`Client::Protocol`] in `connections`, and nothing else.
    keys: BTreeMap<ClientId, ConnectionKey>,
    /// The connections that the next [`Clients::work`] serves.
    touched: BTreeSet<ConnectionKey>,
    /// News for services about their connections.
    stream_news: Vec<(ConnectionKey, &'static Definition, StreamNews)>,
    protocols: Protocols,
    gate: Gate,
    encryption: encryption::Encryption,
    insecure: insecure::InsecureClients,
    /// Whether the clients of all protocols have to wait. The connections of services go on.
    is_held: bool,
    /// Connections between services.
    local: LocalStreams,
    budget: ConnectionBudget,
    /// How many connections have been rejected because they exceeded the budget.
    rejected: u64,
    last_id: ClientId,
}

/// The owner of a connection.
#[derive(Debug)]
enum Client {
    /// A connection to the port of a protocol. The store knows it by `id`.
    Protocol { id: ClientId, connection: Connection },
    /// A connection of a service; with a ticket while it is being opened.
    Service { service: &'static Definition, opening: Option<Ticket>, is_outgoing: bool },
}

/// Identifies a TCP connection within the node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ConnectionKey {
    pub(crate) nic: Nic,
    /// Unique within the network stack of `nic`.
    pub(crate) id: ConnectionId,
}

impl Clients {
    /// Creates listening network stacks on the node's NICs.
    pub(crate) fn new(
        settings: &Settings,
        hardware: &mut Hardware,
        memory: &MemoryPlan,
        seed: u64,
        now: Instant,
    ) -> Clients {
        let stacks = create_stacks(settings, hardware, seed, now);
        let issuer = hardware
            .link_key
            .as_ref()
            .map(|it| security::Issuer::new(it.sealing.clone(), hardware.random.fork()));
        let mut clients = Clients {
            encryption: encryption::Encryption::new(issuer, settings.wall_ms),
            insecure: insecure::InsecureClients::default(),
            is_held: false,
            stacks,
            is_routed: settings.network.is_some(),
            surroundings: outside::Surroundings::new(settings),
            listeners: Vec::new(),
            connections: BTreeMap::new(),
            outgoing: 0,
            shares: admission::Shares::default(),
            local: LocalStreams::default(),
            keys: BTreeMap::new(),
            touched: BTreeSet::new(),
            stream_news: Vec::new(),
            protocols: Protocols::new(memory),
            gate: Gate::new(settings.id, settings.access.clone()),
            budget: memory.connections,
            rejected: 0,
            last_id: ClientId(0),
        };
        clients.set_hosts(settings.own_hosts());
        clients.limit_sessions(memory.session_bytes_max(0));
        for service in SERVICES {
            clients.listen(service, &[]);
        }
        clients
    }

    /// The rules of access to this node.
    pub(crate) fn gate(&self) -> &Gate {
        &self.gate
    }

    pub(crate) fn gate_mut(&mut self) -> &mut Gate {
        &mut self.gate
    }

    /// Makes the IDs of clients differ from those of other nodes, and of this node's last 4,095 starts: an
    /// application may take `CLIENT ID` for a unique name. They fit the numbers of JavaScript.
    pub(crate) fn set_epoch(&mut self, epoch: u64) {
        self.last_id.0 += u64::from(self.gate.own.get()) << 44 | (epoch % 4_096) << 32;
    }

    /// An unused ID for a client of the store.
    pub(crate) fn next_id(&mut self) -> ClientId {
        self.last_id.0 += 1;
        self.last_id
    }

    /// Whether this client of the store belongs to a connection.
    pub(crate) fn contains(&self, client: ClientId) -> bool {
        self.keys.contains_key(&client)
    }

    /// Whether there are no connections, and nothing is left to do for former ones.
    pub(crate) fn is_empty(&self) -> bool {
        self.connections.is_empty()
            && self.stream_news.is_empty()
            && self.local.count() == 0
            && self.touched.is_empty()
    }

    /// Whether there has been no input from clients since the last [`Clients::work`], and no timeout is due.
    pub(crate) fn are_idle(&self, now: Instant) -> bool {
        self.stacks.iter().all(|(_, stack)| stack.is_at_rest(now))
            && !self.local.has_news()
            && self.own_timeout(now).is_none_or(|at| now < at)
    }

    /// When [`Clients::work`] is due next, considering only NICs for which `is_open` holds.
    pub(crate) fn poll_timeout(
        &self,
        is_open: impl Fn(&Nic) -> bool,
        now: Instant,
    ) -> Option<Instant> {
        let open = self.stacks.iter().filter(|(nic, _)| is_open(nic));
        open.filter_map(|(_, stack)| stack.poll_timeout(now)).chain(self.own_timeout(now)).min()
    }

    #[inline]
    fn own_timeout(&self, now: Instant) -> Option<Instant> {
        Instant::earliest([self.protocols.poll_timeout(now), self.encryption.poll_timeout()])
    }

    /// Called when any deadline of the node has passed.
    #[inline]
    pub(crate) fn handle_timeout(&mut self) {
        self.protocols.handle_timeout();
    }

    /// Sets whether the clients of all protocols have to wait.
    pub(crate) fn hold(&mut self, is_held: bool) {
        self.is_held = is_held;
        self.touched.extend(self.keys.values());
    }

    /// The current statistics.
    pub(crate) fn counts(&self) -> ClientCounts {
        let counters = |nic| self.stack(nic).map(HostStack::counters);
        let http = &self.protocols.http;
        ClientCounts {
            connections: self.accepted(),
            outgoing: self.outgoing + self.local.count(),
            connection_bytes: self.connection_bytes(),
            rejected: self.rejected,
            http_bytes: http.memory_bytes(),
            http_streams: http.watchers.len(),
            http_answered: http.answered,
            http_refused: http.refused,
            etcd: self.protocols.etcd.counts(),
            tls: self.encryption.counts,
            stacks: [Nic::Cluster, Nic::Outside].map(|nic| (nic, counters(nic))),
        }
    }

    /// Processes all input and sends all output that is possible now. Nothing is left to do until there is
    /// new input from clients or the store. Returns whether the store has received commands.
    pub(crate) fn work(
        &mut self,
        kv: &mut KvService,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> bool {
        self.share_capacity();
        self.poll_stacks(kv, coordinator, now);
        if self.protocols.http.take_due_review(now) {
            self.end_silent_clients(now);
        }
        if !self.encryption.handshakes.returned.is_empty() {
            self.resume_handshakes(kv, now);
        }
        if self.session_bytes() > 0 || self.encryption.poll_timeout().is_some() {
            self.review_sessions(now);
        }
        let mut has_commands = false;
        for socket in core::mem::take(&mut self.touched) {
            has_commands |= self.serve(socket, kv, coordinator, now);
        }
        if !self.protocols.http.visitors.is_empty() {
            self.hand_over_visitors(kv, now);
        }
        has_commands
    }

    /// Handles the connections that have begun or ended, and marks those with news to be served.
    #[inline(always)]
    fn poll_stacks(&mut self, kv: &mut KvService, coordinator: &mut Coordinator, now: Instant) {
        for index in 0..self.stacks.len() {
            let nic = self.stacks[index].0;
            let key = |id| ConnectionKey { nic, id };
            self.stacks[index].1.poll(now);
            while let Some(event) = self.stacks[index].1.poll_event() {
                match event {
                    host::Event::Accepted(id, port) => {
                        self.accept(key(id), port, kv, coordinator, now)
                    }
                    // With TLS, a connection counts as established only after its handshake.
                    host::Event::Connected(id) if self.stacks[index].1.session(id).is_some() => {
                        self.touched.insert(key(id));
                    }
                    host::Event::Connected(id) => self.note_connected(key(id)),
                    host::Event::Closed(id) => self.forget(key(id), kv, now),
                }
            }
            self.touched.extend(self.stacks[index].1.with_news().map(key));
        }
    }

    /// Advances the TLS of a connection, and then lets its owner serve it. Returns whether the store has
    /// received commands.
    #[inline(always)]
    fn serve(
        &mut self,
        socket: ConnectionKey,
        kv: &mut KvService,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> bool {
        if self.is_held && !matches!(self.connections.get(&socket), Some(Client::Service { .. })) {
            return false;
        }
        let Some(mut stack) = stack_mut(&mut self.stacks, socket.nic) else { return false };
        let is_greeted = self.encryption.identities.client_hellos.contains_key(&socket.into());
        let need = if is_greeted { host::Need::Session } else { stack.prepare(socket.id) };
        if need != host::Need::Nothing {
            let is_ready = self.meet_need(socket, need, kv, now);
            stack = stack_mut(&mut self.stacks, socket.nic).expect("it was there before");
            if !is_ready {
                stack.dismiss_news(socket.id);
                return false;
            }
        }
        match self.connections.get_mut(&socket) {
            Some(Client::Protocol { id, connection }) => {
                let context =
                    Context { client: *id, socket, stack, gate: &self.gate, kv, coordinator, now };
                return self.protocols.serve(connection, context);
            }
            Some(Client::Service { service, .. }) => {
                self.stream_news.push((socket, *service, StreamNews::Ready));
            }
            // The connection was rejected.
            None => stack.receive(socket.id, <[u8]>::len),
        }
        false
    }

    /// Whether [`Clients::run_protocols`] must follow [`Clients::work`].
    #[inline]
    pub(crate) fn protocols_need_work(&self) -> bool {
        self.protocols.need_work()
    }

    /// Lets the protocols do the work that belongs to no single socket. Adds the requests that they refuse to
    /// `refusals`, and returns whether the store may have something to do.
    #[inline(never)]
    pub(crate) fn run_protocols(
        &mut self,
        kv: &mut KvService,
        cluster: ClusterId,
        raft: &RaftNode,
        refusals: &mut Vec<Refusal>,
        coordinator: &mut Coordinator,
        now: Instant,
    ) -> bool {
        self.protocols.work(&mut NodeContext {
            sockets: &self.keys,
            stacks: &mut self.stacks,
            gate: &self.gate,
            insecure: &mut self.insecure,
            kv,
            coordinator,
            cluster,
            raft,
            refusals,
            now,
        })
    }

    /// Whether a protocol, and not a service, has submitted the command or the read with this ticket.
    #[inline]
    pub(crate) fn own(ticket: sessions::Ticket<u64>) -> bool {
        Protocols::own(ticket)
    }

    /// Passes a result from the log to the protocol that [owns](Clients::own) its ticket.
    #[inline]
    pub(crate) fn handle_completion(
        &mut self,
        ticket: sessions::Ticket<u64>,
        completion: Completion,
        kv: &KvService,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        self.protocols.handle_completion(ticket, completion, kv, coordinator, now);
    }

    /// Whether a connection has something that its user has not looked at.
    pub(crate) fn have_news(&self) -> bool {
        !(self.touched.is_empty() && self.stream_news.is_empty())
            || self.stacks.iter().any(|(_, stack)| stack.with_news().next().is_some())
    }

    /// Tells the protocols that the node is shutting down.
    pub(crate) fn drain(&mut self) {
        self.protocols.drain();
        self.touched.extend(self.keys.values());
    }

    /// Whether a client of any protocol has not acknowledged all that was sent to it.
    pub(crate) fn have_replies_in_flight(&self) -> bool {
        let is_in_flight = |socket: &ConnectionKey| {
            self.stack(socket.nic).is_some_and(|stack| stack.unacknowledged(socket.id) > 0)
        };
        self.keys.values().any(is_in_flight)
    }

    /// Marks a client to be served, because the store has new replies for it.
    pub(crate) fn ready(&mut self, client: ClientId) {
        self.touched.extend(self.keys.get(&client));
    }

    /// Closes the connection of a client after its last reply.
    pub(crate) fn close(&mut self, client: ClientId) {
        if let Some(Client::Protocol { connection, .. }) = self.client_mut(client) {
            connection.finish();
        }
    }

    /// Resets the connection of a client.
    pub(crate) fn abort(&mut self, client: ClientId) {
        if let Some(&socket) = self.keys.get(&client) {
            self.abort_socket(socket);
        }
    }

    fn abort_socket(&mut self, socket: ConnectionKey) {
        if let Some(stack) = stack_mut(&mut self.stacks, socket.nic) {
            stack.abort(socket.id);
        }
    }

    /// Finds a client, and marks it to be served.
    fn client_mut(&mut self, client: ClientId) -> Option<&mut Client> {
        let socket = self.keys.get(&client)?;
        self.touched.insert(*socket);
        self.connections.get_mut(socket)
    }
}
