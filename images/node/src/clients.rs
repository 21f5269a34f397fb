//! Clients over TCP, on both cards: Redis clients on one TCP port, HTTP clients on another.

mod http;
mod streams;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use base::{Instant, NodeId, limits};
use kv::service::ClientId;
use kv::{Connection, KvService};
use net::addresses::{CLUSTER_PREFIX, cluster_ip, cluster_mac, outside_mac};
use net::host::{self, ConnectionId, HostStack};
use net::http::{Request, Response};
use pool::{Frame, Pool};

use crate::output::Card;
use crate::service::{Definition, Ticket};
use crate::services::SERVICES;
use crate::settings::{Outside, Settings};
use crate::traffic::Origin;
use crate::web::{Answer, ServiceRequest};
use http::HttpClient;
use streams::StreamNews;

/// The TCP port for Redis clients.
pub const RESP_PORT: u16 = 6379;
/// The TCP port for HTTP clients.
pub const HTTP_PORT: u16 = 80;

const MTU: usize = 1500;

/// The client connections of a node.
#[derive(Debug)]
pub(crate) struct Clients {
    /// The network stack of each card.
    stacks: Vec<(Card, HostStack)>,
    connections: BTreeMap<(Card, ConnectionId), Client>,
    places: BTreeMap<ClientId, (Card, ConnectionId)>,
    /// Connections with pending output or new events from the service.
    touched: BTreeSet<(Card, ConnectionId)>,
    /// Requests of HTTP clients that are to be passed to services.
    asked: Vec<(Place, ServiceRequest)>,
    /// News for services about their connections.
    stream_news: Vec<(Place, &'static Definition, StreamNews)>,
    requests: u64,
    refused: u64,
    /// Memory used by HTTP clients, and its limit.
    http_bytes: usize,
    http_bytes_max: usize,
}

/// Statistics of client connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientCounts {
    pub(crate) connections: usize,
    /// Size of unprocessed requests and unread responses of HTTP clients.
    pub(crate) http_bytes: usize,
    pub(crate) http_answered: u64,
    pub(crate) http_refused: u64,
    /// The counters of the network stack on each card, if the node has that card.
    pub(crate) stacks: [(Card, Option<host::Counters>); 2],
}

#[derive(Debug)]
enum Client {
    Resp(ClientId, Connection),
    Http(HttpClient),
    /// A connection of a service; with a ticket while it is being opened.
    Service {
        service: &'static Definition,
        opening: Option<Ticket>,
    },
}

/// Identifies the connection of a client.
pub(crate) type Place = (Card, ConnectionId);

impl Clients {
    /// Creates listening network stacks on the node's cards. `http_bytes_max` limits the memory of HTTP
    /// clients.
    pub(crate) fn new(
        settings: &Settings,
        packets: &Pool,
        http_bytes_max: usize,
        seed: u64,
        now: Instant,
    ) -> Clients {
        let mut stacks = Vec::new();
        let of_services = || SERVICES.iter().flat_map(|service| service.ports).copied();
        let ports = || [RESP_PORT, HTTP_PORT].into_iter().chain(of_services()).collect();
        let cluster = host::Config {
            mac: cluster_mac(settings.id),
            address: cluster_ip(settings.id),
            prefix: CLUSTER_PREFIX,
            gateway: None,
            ports: ports(),
            mtu: MTU,
        };
        stacks.push((Card::Cluster, HostStack::new(cluster, packets.clone(), seed, now)));
        if let Some(Outside { address, prefix, gateway }) = settings.outside {
            let outside = host::Config {
                mac: outside_mac(settings.id),
                address: address.into(),
                prefix,
                gateway: gateway.map(Into::into),
                ports: ports(),
                mtu: MTU,
            };
            stacks.push((Card::Outside, HostStack::new(outside, packets.clone(), !seed, now)));
        }
        Clients {
            stacks,
            connections: BTreeMap::new(),
            places: BTreeMap::new(),
            touched: BTreeSet::new(),
            asked: Vec::new(),
            stream_news: Vec::new(),
            requests: 0,
            refused: 0,
            http_bytes: 0,
            http_bytes_max,
        }
    }

    pub(crate) fn handle_frame(&mut self, card: Card, frame: Frame, now: Instant) {
        if let Some(stack) = stack_mut(&mut self.stacks, card) {
            stack.handle_frame(frame, now);
        }
    }

    /// Whether there has been no input from clients since the last [`Clients::work`], and no timeout is due.
    pub(crate) fn are_at_rest(&self, now: Instant) -> bool {
        self.stacks.iter().all(|(_, stack)| stack.is_at_rest(now))
    }

    /// When [`Clients::work`] is due next, considering only cards for which `is_open` holds.
    pub(crate) fn poll_timeout(
        &self,
        is_open: impl Fn(&Card) -> bool,
        now: Instant,
    ) -> Option<Instant> {
        let open = self.stacks.iter().filter(|(card, _)| is_open(card));
        open.filter_map(|(_, stack)| stack.poll_timeout(now)).min()
    }

    /// Sets the other nodes of the cluster, so that their MAC addresses need not be resolved.
    pub(crate) fn set_peers(&mut self, peers: impl Iterator<Item = NodeId>) {
        if let Some(stack) = stack_mut(&mut self.stacks, Card::Cluster) {
            stack.set_neighbours(peers.map(|peer| (cluster_ip(peer), cluster_mac(peer))));
        }
    }

    /// Sets how many more frames of each origin may be produced for each card.
    pub(crate) fn set_room(&mut self, room: impl Fn(Card, Origin) -> usize) {
        for (card, stack) in &mut self.stacks {
            stack.set_room(|service| room(*card, Origin::of_service(service)));
        }
    }

    /// Whether frames are held back until [`Clients::set_room`] allows more.
    pub(crate) fn are_short_of_room(&self) -> bool {
        self.stacks.iter().any(|(_, stack)| stack.is_short_of_room())
    }

    pub(crate) fn poll_transmit(&mut self) -> Option<(Card, Frame)> {
        self.stacks.iter_mut().find_map(|(card, stack)| Some((*card, stack.poll_transmit()?)))
    }

    /// The current statistics.
    pub(crate) fn counts(&self) -> ClientCounts {
        let counters = |card| {
            let found = self.stacks.iter().find(|(other, _)| *other == card);
            found.map(|(_, stack)| stack.counters())
        };
        ClientCounts {
            connections: self.connections.len(),
            http_bytes: self.http_bytes,
            http_answered: self.requests,
            http_refused: self.refused,
            stacks: [Card::Cluster, Card::Outside].map(|card| (card, counters(card))),
        }
    }

    /// Processes all input and sends all output that is possible now. Nothing is left to do until there is
    /// new input from clients or the service.
    pub(crate) fn work(
        &mut self,
        kv: &mut KvService,
        next_client: &mut u64,
        answer: impl Fn(&Request) -> Answer,
        now: Instant,
    ) {
        let all: usize = self.stacks.iter().map(|(_, stack)| stack.connection_count()).sum();
        for (card, stack) in &mut self.stacks {
            let card = *card;
            // The limit applies to all cards together, like the memory for their buffers.
            let others = all - stack.connection_count();
            stack.set_connections_max(limits::CONNECTIONS_MAX.saturating_sub(others));
            stack.poll(now);
            while let Some(event) = stack.poll_event() {
                match event {
                    host::Event::Accepted(id, HTTP_PORT) => {
                        self.connections.insert((card, id), Client::Http(HttpClient::default()));
                    }
                    host::Event::Accepted(id, port) if port != RESP_PORT => {
                        let service = streams::listener(port).expect("a service listens there");
                        self.connections
                            .insert((card, id), Client::Service { service, opening: None });
                        self.touched.insert((card, id));
                    }
                    host::Event::Accepted(id, _) => {
                        let Some(address) = stack.remote(id) else { continue };
                        *next_client += 1;
                        let client = ClientId(*next_client);
                        let connection = Connection::open(client, address, kv, now);
                        self.connections.insert((card, id), Client::Resp(client, connection));
                        self.places.insert(client, (card, id));
                    }
                    host::Event::Connected(id) => {
                        if let Some(Client::Service { service, opening }) =
                            self.connections.get_mut(&(card, id))
                            && let Some(ticket) = opening.take()
                        {
                            let news = StreamNews::Connected(ticket, Ok(()));
                            self.stream_news.push(((card, id), *service, news));
                        }
                    }
                    host::Event::Closed(id) => match self.connections.remove(&(card, id)) {
                        Some(Client::Resp(client, connection)) => {
                            self.places.remove(&client);
                            connection.close(kv, now);
                        }
                        Some(Client::Http(client)) => self.http_bytes -= client.bytes(),
                        Some(Client::Service { service, opening }) => {
                            let news = StreamNews::of_closed(opening);
                            self.stream_news.push(((card, id), service, news));
                        }
                        None => {}
                    },
                }
            }
        }
        let mut places = core::mem::take(&mut self.touched);
        for (card, stack) in &self.stacks {
            places.extend(stack.with_news().map(|id| (*card, id)));
        }
        for place in places {
            let (card, id) = place;
            let Some(stack) = stack_mut(&mut self.stacks, card) else { continue };
            let has_more = match self.connections.get_mut(&place) {
                Some(Client::Resp(_, connection)) => serve_resp(stack, id, connection, kv, now),
                Some(Client::Http(client)) => {
                    let before = client.bytes();
                    let served = client.serve(stack, id, &answer);
                    self.http_bytes = self.http_bytes - before + client.bytes();
                    self.requests += served.answered;
                    self.refused += served.refused;
                    self.asked.extend(served.asked.map(|request| (place, request)));
                    client.has_output()
                }
                Some(Client::Service { service, .. }) => {
                    self.stream_news.push((place, *service, StreamNews::Ready));
                    false
                }
                None => false,
            };
            if has_more {
                self.touched.insert(place);
            }
        }
        self.bound_http();
        self.stacks.iter_mut().for_each(|(_, stack)| stack.flush(now));
    }

    /// Disconnects the HTTP clients that use the most memory until the total is within its limit.
    fn bound_http(&mut self) {
        while self.http_bytes > self.http_bytes_max {
            let http = self.connections.iter_mut().filter_map(|(place, client)| match client {
                Client::Http(client) => Some((place, client)),
                Client::Resp(..) | Client::Service { .. } => None,
            });
            let Some(((card, id), client)) = http.max_by_key(|(_, client)| client.bytes()) else {
                return;
            };
            self.http_bytes -= client.bytes();
            *client = HttpClient::default();
            self.refused += 1;
            if let Some(stack) = stack_mut(&mut self.stacks, *card) {
                stack.abort(*id);
            }
        }
    }

    /// There are new replies for a client.
    pub(crate) fn ready(&mut self, client: ClientId) {
        self.touched.extend(self.places.get(&client));
    }

    /// The next request of an HTTP client to a service.
    pub(crate) fn poll_asked(&mut self) -> Option<(Place, ServiceRequest)> {
        self.asked.pop()
    }

    /// Sends the response to an HTTP client, if it is still connected.
    pub(crate) fn answer(&mut self, place: Place, response: &Response) {
        if let Some(Client::Http(client)) = self.connections.get_mut(&place)
            && let Some(added) = client.answer(response)
        {
            self.http_bytes += added;
            self.requests += 1;
            self.touched.insert(place);
        }
    }

    /// Closes the connection of a client after its last reply.
    pub(crate) fn close(&mut self, client: ClientId) {
        if let Some(Client::Resp(_, connection)) = self.client_mut(client) {
            connection.handle_close();
        }
    }

    /// Resets the connection of a client.
    pub(crate) fn abort(&mut self, client: ClientId) {
        if let Some((card, id)) = self.places.get(&client)
            && let Some(stack) = stack_mut(&mut self.stacks, *card)
        {
            stack.abort(*id);
        }
    }

    /// Finds a client, and marks it to be served.
    fn client_mut(&mut self, client: ClientId) -> Option<&mut Client> {
        let place = self.places.get(&client)?;
        self.touched.insert(*place);
        self.connections.get_mut(place)
    }
}

fn stack_mut(stacks: &mut [(Card, HostStack)], card: Card) -> Option<&mut HostStack> {
    stacks.iter_mut().find(|(other, _)| *other == card).map(|(_, stack)| stack)
}

/// Receives commands and sends replies; returns whether some replies could not be sent yet.
fn serve_resp(
    stack: &mut HostStack,
    id: ConnectionId,
    connection: &mut Connection,
    kv: &mut KvService,
    now: Instant,
) -> bool {
    loop {
        let mut taken = 0;
        // The receive buffer is a ring, so its contents may be in two pieces.
        while stack.readable(id) > 0 && connection.wants_input(kv) {
            let before = taken;
            stack.receive(id, |bytes| {
                let count = connection.receive(bytes, kv, now);
                taken += count;
                count
            });
            if taken == before {
                break;
            }
        }
        let mut sent = 0;
        loop {
            let bytes = connection.transmit(usize::MAX, kv, now);
            let count = if bytes.is_empty() { 0 } else { stack.send(id, bytes) };
            if count == 0 {
                break;
            }
            connection.sent(count);
            sent += count;
        }
        // Sent replies make room for further commands.
        if sent == 0 || stack.readable(id) == 0 || !connection.wants_input(kv) {
            break;
        }
    }
    if stack.is_finished(id) {
        connection.receive_end(kv, now);
    }
    if connection.is_finished(kv) {
        stack.close(id);
    }
    !connection.transmit(usize::MAX, kv, now).is_empty()
}
