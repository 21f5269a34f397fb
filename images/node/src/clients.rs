//! Clients over TCP, on both NICs: those of Redis, of HTTP and gRPC, and of etcd have a port each.

mod admission;
mod encryption;
mod etcd;
mod events;
mod exposure;
mod grpc;
mod http;
mod identities;
mod pages;
mod redis;
mod streams;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::Ipv4Addr;

use base::{Instant, NodeId};
use kv::service::ClientId;
use kv::{Connection, KvService};
use net::addresses::{Attachment, CLUSTER_PREFIX, cluster_ip, cluster_mac, outside_mac};
use net::host::{self, ConnectionId, HostStack};
use pool::Frame;
use service::{Definition, LocalStreams, Nic, StreamNews, Ticket};

use crate::hardware::Hardware;
use crate::memory::{ConnectionBudget, MemoryPlan};
use crate::services::SERVICES;
use crate::settings::{ETCD_PORT, HTTP_PORT, Outside, RESP_PORT, Settings};
use crate::statistics::ClientCounts;
use crate::traffic::Origin;
use crate::web::Gate;
use http::HttpClient;
use pages::Pages;

/// The client connections of a node.
#[derive(Debug)]
pub(crate) struct Clients {
    /// The network stack of each NIC.
    stacks: Vec<(Nic, HostStack)>,
    /// Whether there is only one, on a routed network.
    is_routed: bool,
    /// The ports of services.
    listeners: Vec<(u16, &'static Definition)>,
    connections: BTreeMap<ConnectionKey, Client>,
    /// How many of them this node has opened.
    outgoing: usize,
    shares: admission::Shares,
    /// Those of Redis, HTTP and etcd clients.
    keys: BTreeMap<ClientId, ConnectionKey>,
    /// Connections with new output.
    touched: BTreeSet<ConnectionKey>,
    /// News for services about their connections.
    stream_news: Vec<(ConnectionKey, &'static Definition, StreamNews)>,
    pages: Pages,
    etcd: Option<Box<etcd::Etcd>>,
    encryption: encryption::Encryption,
    exposure: exposure::Exposure,
    /// Whether Redis and HTTP clients have to wait.
    is_held: bool,
    /// Connections between services.
    local: LocalStreams,
    budget: ConnectionBudget,
    /// Connections that exceeded the budget.
    rejected: u64,
    last_id: ClientId,
    /// The node is shutting down.
    is_draining: bool,
}

#[derive(Debug)]
enum Client {
    Resp(ClientId, Box<Connection>),
    Http(Box<HttpClient>),
    Etcd(ClientId),
    /// A connection of a service; with a ticket while it is being opened.
    Service {
        service: &'static Definition,
        opening: Option<Ticket>,
        is_outgoing: bool,
    },
}

/// Identifies the connection of a client.
pub(crate) type ConnectionKey = (Nic, ConnectionId);

impl Clients {
    /// Creates listening network stacks on the node's NICs.
    pub(crate) fn new(
        settings: &Settings,
        hardware: &mut Hardware,
        memory: &MemoryPlan,
        seed: u64,
        now: Instant,
    ) -> Clients {
        let mut stacks = Vec::new();
        let ports = || Vec::from([RESP_PORT, HTTP_PORT, ETCD_PORT]);
        let stack = |mac, Attachment { address, prefix, gateway }, mtu: u16, seed| {
            let config =
                host::Config { mac, address, prefix, gateway, ports: ports(), mtu: mtu.into() };
            HostStack::new(config, hardware.packets.clone(), seed, now)
        };
        let cluster = match &settings.network {
            Some(network) => {
                let nowhere =
                    Attachment { address: Ipv4Addr::UNSPECIFIED, prefix: 32, gateway: None };
                let mac = net::addresses::Mac::from_bytes(&hardware.mac);
                let mut stack =
                    stack(mac, network.attachment.unwrap_or(nowhere), settings.mtu, seed);
                match network.attachment {
                    Some(_) => stack.set_neighbours(core::iter::empty()),
                    None => stack.start_dhcp(&network.host_name(settings.id)),
                }
                stack
            }
            None => {
                let own = Attachment {
                    address: cluster_ip(settings.id),
                    prefix: CLUSTER_PREFIX,
                    gateway: None,
                };
                stack(cluster_mac(settings.id), own, settings.mtu, seed)
            }
        };
        stacks.push((Nic::Cluster, cluster));
        if let Some(Outside { address, prefix, gateway }) = settings.outside {
            let own =
                Attachment { address: address.into(), prefix, gateway: gateway.map(Into::into) };
            stacks.push((
                Nic::Outside,
                stack(outside_mac(settings.id), own, hardware.outside_mtu, !seed),
            ));
        }
        let issuer = hardware
            .link_key
            .as_ref()
            .map(|it| security::Issuer::new(it.sealing.clone(), hardware.random.fork()));
        let mut clients = Clients {
            encryption: encryption::Encryption::new(issuer, settings.wall_ms),
            exposure: exposure::Exposure::default(),
            etcd: None,
            is_held: false,
            stacks,
            is_routed: settings.network.is_some(),
            listeners: Vec::new(),
            connections: BTreeMap::new(),
            outgoing: 0,
            shares: admission::Shares::default(),
            local: LocalStreams::default(),
            keys: BTreeMap::new(),
            touched: BTreeSet::new(),
            stream_news: Vec::new(),
            pages: Pages::new(memory.services, Gate::new(settings.id, settings.access.clone())),
            budget: memory.connections,
            rejected: 0,
            last_id: ClientId(0),
            is_draining: false,
        };
        clients.set_hosts(settings.own_hosts());
        clients.limit_sessions(memory.session_bytes_max(0));
        SERVICES.iter().for_each(|service| clients.listen(service, &[]));
        clients
    }

    /// The rules of access for HTTP clients.
    pub(crate) fn gate(&self) -> &Gate {
        &self.pages.gate
    }

    pub(crate) fn gate_mut(&mut self) -> &mut Gate {
        &mut self.pages.gate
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

    pub(crate) fn handle_frame(&mut self, nic: Nic, frame: Frame, now: Instant) {
        if let Some(stack) = stack_mut(&mut self.stacks, nic) {
            stack.handle_frame(frame, now);
        }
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
        let etcd = self.etcd.as_ref().and_then(|it| it.server.poll_timeout()).map(|at| at.max(now));
        Instant::earliest([etcd, self.pages.poll_timeout(), self.encryption.poll_timeout()])
    }

    /// Sets whether Redis and HTTP clients have to wait.
    pub(crate) fn hold(&mut self, is_held: bool) {
        self.is_held = is_held;
        self.touched.extend(self.keys.values());
    }

    /// Sets the other nodes of the cluster, so that their MAC addresses need not be resolved.
    pub(crate) fn set_peers(&mut self, peers: &[NodeId]) {
        self.pages.gate.set_peers(peers);
        if let Some(stack) = stack_mut(&mut self.stacks, Nic::Cluster).filter(|_| !self.is_routed) {
            stack.set_neighbours(peers.iter().map(|peer| (cluster_ip(*peer), cluster_mac(*peer))));
        }
    }

    /// Sets how many more frames of each origin may be produced for each NIC.
    pub(crate) fn set_room(&mut self, room: impl Fn(Nic, Origin) -> usize) {
        let has_etcd = self.etcd.as_ref().is_some_and(|it| it.server.counts().connections > 0);
        for (nic, stack) in &mut self.stacks {
            stack.set_room(|port| match (port, room(*nic, Origin::of_service(port))) {
                // These two share a queue.
                (ETCD_PORT, frames) => frames / 2,
                (RESP_PORT, frames) if has_etcd => frames.div_ceil(2),
                (_, frames) => frames,
            });
        }
    }

    /// Whether frames are held back until [`Clients::set_room`] allows more.
    pub(crate) fn are_short_of_room(&self) -> bool {
        self.stacks.iter().any(|(_, stack)| stack.is_short_of_room())
    }

    pub(crate) fn poll_transmit(&mut self) -> Option<(Nic, Frame)> {
        self.stacks.iter_mut().find_map(|(nic, stack)| Some((*nic, stack.poll_transmit()?)))
    }

    /// The current statistics.
    pub(crate) fn counts(&self) -> ClientCounts {
        let counters = |nic| self.stack(nic).map(HostStack::counters);
        ClientCounts {
            connections: self.accepted(),
            outgoing: self.outgoing + self.local.count(),
            connection_bytes: self.connection_bytes(),
            rejected: self.rejected,
            http_bytes: self.pages.bytes + self.pages.watchers.bytes(),
            http_streams: self.pages.watchers.len(),
            http_answered: self.pages.answered,
            http_refused: self.pages.refused,
            etcd: self.etcd.as_ref().map(|it| it.server.counts()),
            tls: self.encryption.counts,
            stacks: [Nic::Cluster, Nic::Outside].map(|nic| (nic, counters(nic))),
        }
    }

    /// Processes all input and sends all output that is possible now. Nothing is left to do until there is
    /// new input from clients or the store. Returns whether the store has received commands.
    pub(crate) fn work(&mut self, kv: &mut KvService, now: Instant) -> bool {
        self.share_capacity();
        for index in 0..self.stacks.len() {
            let nic = self.stacks[index].0;
            self.stacks[index].1.poll(now);
            while let Some(event) = self.stacks[index].1.poll_event() {
                match event {
                    host::Event::Accepted(id, port) => {
                        self.accept((nic, id), port, kv, now);
                        if port == HTTP_PORT {
                            self.pages.plan_review(now);
                        }
                    }
                    // It counts as connected after its handshake.
                    host::Event::Connected(id) if self.stacks[index].1.session(id).is_some() => {
                        _ = self.touched.insert((nic, id))
                    }
                    host::Event::Connected(id) => self.note_connected((nic, id)),
                    host::Event::Closed(id) => self.forget((nic, id), kv, now),
                }
            }
            self.touched.extend(self.stacks[index].1.with_news().map(|id| (nic, id)));
        }
        if self.pages.review_at.take_if(|at| *at <= now).is_some() {
            self.end_silent_clients(now);
        }
        if self.session_bytes() > 0 || self.encryption.poll_timeout().is_some() {
            self.review_sessions(now);
        }
        let mut has_commands = false;
        for socket in core::mem::take(&mut self.touched) {
            if self.is_held
                && !matches!(self.connections.get(&socket), Some(Client::Service { .. }))
            {
                continue;
            }
            let Some(mut stack) = stack_mut(&mut self.stacks, socket.0) else { continue };
            let is_greeted = self.encryption.identities.greetings.contains_key(&socket);
            let need = if is_greeted { host::Need::Session } else { stack.prepare(socket.1) };
            if need != host::Need::Nothing {
                let is_ready = self.meet_need(socket, need, kv, now) == Some(true);
                stack = stack_mut(&mut self.stacks, socket.0).expect("it was there before");
                if !is_ready {
                    stack.dismiss_news(socket.1);
                    continue;
                }
            }
            match self.connections.get_mut(&socket) {
                Some(Client::Resp(_, connection)) if self.is_draining => {
                    redis::drain(stack, socket.1, connection, kv, now);
                }
                Some(Client::Resp(_, connection)) => {
                    has_commands |= redis::serve(stack, socket.1, connection, kv, now);
                }
                Some(Client::Http(client)) => client.serve(socket, stack, &mut self.pages, kv, now),
                Some(Client::Etcd(client)) => {
                    self.etcd.iter_mut().for_each(|it| it.touched.push(*client))
                }
                Some(Client::Service { service, .. }) => {
                    self.stream_news.push((socket, *service, StreamNews::Ready));
                }
                // It was rejected.
                None => stack.receive(socket.1, <[u8]>::len),
            }
        }
        has_commands
    }

    /// Lets the connections emit their frames.
    pub(crate) fn flush(&mut self, now: Instant) {
        self.stacks.iter_mut().for_each(|(_, stack)| stack.flush(now));
    }

    /// Whether a connection has something that its user has not looked at.
    pub(crate) fn have_news(&self) -> bool {
        !(self.touched.is_empty() && self.stream_news.is_empty())
            || self.stacks.iter().any(|(_, stack)| stack.with_news().next().is_some())
    }

    /// Takes no further Redis commands, and closes each connection after its last reply. So a command that
    /// gets no reply was not executed, and its client can repeat it elsewhere.
    pub(crate) fn drain(&mut self) {
        self.is_draining = true;
        self.etcd.iter_mut().for_each(|it| it.server.drain());
        self.touched.extend(self.keys.values());
    }

    /// Whether a Redis or HTTP client has not acknowledged all that was sent to it.
    pub(crate) fn have_replies_in_flight(&self) -> bool {
        let is_in_flight = |(nic, id): &ConnectionKey| {
            self.stack(*nic).is_some_and(|it| it.unacknowledged(*id) > 0)
        };
        self.keys.values().any(is_in_flight)
    }

    /// There are new replies for a client.
    pub(crate) fn ready(&mut self, client: ClientId) {
        self.touched.extend(self.keys.get(&client));
    }

    /// Closes the connection of a client after its last reply.
    pub(crate) fn close(&mut self, client: ClientId) {
        if let Some(Client::Resp(_, connection)) = self.client_mut(client) {
            connection.handle_close();
        }
    }

    /// Resets the connection of a client.
    pub(crate) fn abort(&mut self, client: ClientId) {
        if let Some((nic, id)) = self.keys.get(&client)
            && let Some(stack) = stack_mut(&mut self.stacks, *nic)
        {
            stack.abort(*id);
        }
    }

    pub(crate) fn stack(&self, nic: Nic) -> Option<&HostStack> {
        self.stacks.iter().find(|(other, _)| *other == nic).map(|(_, stack)| stack)
    }

    /// Finds a client, and marks it to be served.
    fn client_mut(&mut self, client: ClientId) -> Option<&mut Client> {
        let socket = self.keys.get(&client)?;
        self.touched.insert(*socket);
        self.connections.get_mut(socket)
    }
}

fn stack_mut(stacks: &mut [(Nic, HostStack)], nic: Nic) -> Option<&mut HostStack> {
    stacks.iter_mut().find(|(other, _)| *other == nic).map(|(_, stack)| stack)
}
