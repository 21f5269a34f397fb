//! How many connections a node has, and what happens when one begins or ends.
//!
//! One listener or address may use the whole limit, as that is all that many nodes have. The others are not
//! locked out by it: they have a reserve beyond the limit, whose memory comes from large buffers while in
//! use.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::IpAddr;

use base::Instant;
use kv::{Connection, KvService};
use net::host::{Capacity, ConnectError};
use net::http::Response;
use service::{Definition, Room, StreamNews};

use super::http::HttpClient;
use super::{Client, Clients, ConnectionKey, ETCD_PORT, HTTP_PORT, RESP_PORT, stack_mut};
use crate::memory::ConnectionBudget;
use crate::memory::connections::{CLIENTS_PER_OUTGOING, EXTRA_OUTGOING, FRONT_BYTES, bytes_of};
use crate::services::SERVICES;

/// How many clients each listener accepts beyond the node's limit …
const RESERVE: usize = 48;
/// … and how many of them from one address. Each service can always have as many outgoing connections.
const SHARE: usize = 32;
/// An address with more connections to a port is why the node is full, and gets nothing of the reserve.
const CROWD: usize = 512;

/// A resource, and what to do without it.
type Shortage = (&'static str, &'static str);
const NO_CLIENTS: Shortage = (
    "connections",
    "clients are refused, because there are too many; close idle connections, use other nodes too, or give \
     this node more memory",
);
pub(super) const NO_SESSIONS: Shortage = (
    "tls_memory",
    "connections are closed, because TLS is out of memory; use other nodes, or give this one more memory",
);
const NO_OUTGOING: Shortage = (
    "outgoing_connections",
    "the node cannot open more connections; use other nodes too, or give this node more memory",
);

/// Who has which part of the connections.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// The clients beyond the limit, with the names of their listeners and their addresses.
    reserved: Vec<(ConnectionKey, &'static str, IpAddr)>,
    /// The number of TCP connections that each service has opened.
    opened: [usize; SERVICES.len()],
    /// The last shortage, until it is reported.
    shortage: Option<Shortage>,
}

impl Shares {
    pub(super) fn note_shortage(&mut self, shortage: Shortage) {
        self.shortage = Some(shortage);
    }

    pub(super) fn opened_by(&self, service: &Definition) -> usize {
        self.opened[index_of(service)]
    }

    pub(super) fn note_opened(&mut self, service: &Definition) {
        self.opened[index_of(service)] += 1;
    }

    /// Gives a client a place in the reserve of its listener, if it can have one.
    #[cold]
    fn reserve(&mut self, socket: ConnectionKey, listener: &'static str, address: IpAddr) -> bool {
        let taken = self.reserved.iter().filter(|it| it.1 == listener);
        let has_room =
            taken.clone().count() < RESERVE && taken.filter(|it| it.2 == address).count() < SHARE;
        if has_room {
            self.reserved.push((socket, listener, address));
        }
        has_room
    }
}

fn index_of(service: &Definition) -> usize {
    SERVICES.iter().position(|it| *it == service).expect("all services are in the list")
}

impl Clients {
    /// The memory of all connections and their buffers.
    pub(super) fn connection_bytes(&self) -> usize {
        bytes_of(self.usage()).saturating_sub(self.of_services() * FRONT_BYTES)
            + self.session_bytes()
    }

    /// The number of clients that are being served.
    pub(super) fn accepted(&self) -> usize {
        self.connections.len() - self.outgoing
    }

    /// How many more connections a service can have.
    pub(super) fn room(&self, service: &Definition) -> Room {
        Room {
            outgoing: self.outgoing_room(self.shares.opened_by(service).max(self.local.count())),
            outgoing_max: self.budget.outgoing(),
            incoming: self.incoming_room(),
            incoming_max: self.budget.clients,
        }
    }

    fn incoming_room(&self) -> usize {
        self.budget.clients.saturating_sub(self.accepted()).min(self.memory_room())
    }

    /// How many connections may be opened by one who has so many. They have a limit of their own, so that a
    /// proxy cannot use up the room for its clients.
    fn outgoing_room(&self, held: usize) -> usize {
        let left = self.budget.outgoing().saturating_sub(self.outgoing + self.local.count());
        left.min(self.memory_room()).max(SHARE.saturating_sub(held))
    }

    /// Decides about a further connection of one who has so many.
    pub(super) fn admit_outgoing(&mut self, held: usize) -> Result<(), ConnectError> {
        if self.outgoing_room(held) == 0 {
            self.shares.shortage = Some(NO_OUTGOING);
            return Err(ConnectError::TooMany);
        }
        Ok(())
    }

    /// What the node has run out of since the last call.
    pub(crate) fn poll_shortage(&mut self) -> Option<Shortage> {
        let mut stacks = self.stacks.iter_mut();
        self.shares
            .shortage
            .take()
            .or_else(|| stacks.any(|(_, it)| it.take_refusal()).then_some(NO_CLIENTS))
    }

    /// The budget for all connections, given the kinds of the current ones.
    fn total_budget(&self) -> ConnectionBudget {
        let budget = self.budget.with_savings(self.of_services());
        let clients = budget.clients + EXTRA_OUTGOING.min(self.outgoing);
        ConnectionBudget { clients: clients.max(self.connections.len()), ..budget }
    }

    /// How many more connections of services fit. They are smaller than others.
    fn memory_room(&self) -> usize {
        let free = self.total_budget().clients - self.connections.len();
        free + free / CLIENTS_PER_OUTGOING
    }

    /// The number of connections of services, including handshakes.
    fn of_services(&self) -> usize {
        self.stacks.iter().map(|(_, stack)| stack.other_connections()).sum()
    }

    /// The connections on all NICs.
    fn usage(&self) -> Capacity {
        self.stacks.iter().fold(Capacity::default(), |sum, (_, stack)| Capacity {
            connections: sum.connections + stack.usage().connections,
            buffer_bytes: sum.buffer_bytes + stack.usage().buffer_bytes,
        })
    }

    /// Allows each stack what the others leave.
    pub(super) fn share_capacity(&mut self) {
        let usage = self.usage();
        let all = self.total_budget().capacity(usage);
        for (_, stack) in &mut self.stacks {
            let own = stack.usage();
            stack.set_capacity(Capacity {
                connections: (all.connections + own.connections).saturating_sub(usage.connections),
                buffer_bytes: (all.buffer_bytes + own.buffer_bytes)
                    .saturating_sub(usage.buffer_bytes),
            });
        }
    }

    /// A client has connected to this port.
    #[inline(never)]
    pub(super) fn accept(
        &mut self,
        socket: ConnectionKey,
        port: u16,
        kv: &mut KvService,
        now: Instant,
    ) {
        let Some(address) = self.stack(socket.0).and_then(|it| it.remote(socket.1)) else { return };
        let listener = self.listener(port);
        let name = match (listener, port) {
            (Some(service), _) => service.name,
            (None, RESP_PORT) => "redis",
            (None, HTTP_PORT) => "http",
            (None, ETCD_PORT) => "etcd",
            // A service has given up its port during the handshake.
            (None, _) => return self.reject(socket, port),
        };
        if self.incoming_room() > 0 {
            self.shares.reserved.clear();
        } else if self.stack(socket.0).is_some_and(|it| it.has_more_alike(socket.1, CROWD))
            || !self.shares.reserve(socket, name, address.ip())
        {
            self.shares.shortage = Some(NO_CLIENTS);
            return self.reject(socket, port);
        }
        let client = if let Some(service) = listener {
            self.stream_news.push((socket, service, StreamNews::Accepted));
            self.touched.insert(socket);
            Client::Service { service, opening: None, is_outgoing: false }
        } else {
            let id = self.next_id();
            self.keys.insert(id, socket);
            stack_mut(&mut self.stacks, socket.0).into_iter().for_each(|it| it.allow_tls(socket.1));
            match port {
                HTTP_PORT => Client::Http(Box::new(HttpClient::open(id, kv, now))),
                ETCD_PORT => {
                    self.open_etcd(id, socket, kv, now);
                    Client::Etcd(id)
                }
                _ => Client::Resp(id, Box::new(Connection::open(id, address, kv, now))),
            }
        };
        self.connections.insert(socket, client);
    }

    /// Tells a client in its protocol that there are too many.
    fn reject(&mut self, (nic, id): ConnectionKey, port: u16) {
        let Some(stack) = stack_mut(&mut self.stacks, nic) else { return };
        self.rejected += 1;
        match port {
            RESP_PORT => stack.send(id, b"-ERR max number of clients reached\r\n"),
            HTTP_PORT | ETCD_PORT => {
                let text = "max number of clients reached; try again later, or use another node";
                stack.send(id, &Response::text(503, text).encode(false, false))
            }
            _ => return stack.abort(id),
        };
        stack.dismiss(id);
    }

    /// A connection is closed.
    pub(super) fn forget(&mut self, socket: ConnectionKey, kv: &mut KvService, now: Instant) {
        self.shares.reserved.retain(|it| it.0 != socket);
        let client = self.connections.remove(&socket);
        client.iter().for_each(|it| Clients::note_redis(&mut self.exposure, it, kv, now));
        match client {
            Some(Client::Resp(client, connection)) => {
                self.keys.remove(&client);
                connection.close(kv, now);
            }
            Some(Client::Etcd(client)) => {
                self.keys.remove(&client);
                self.etcd.iter_mut().for_each(|it| it.server.close(client, kv, now));
            }
            Some(Client::Http(client)) => {
                self.keys.remove(&client.account());
                kv.close(client.account(), now);
                self.pages.forget(socket, &client);
            }
            Some(Client::Service { service, opening, is_outgoing }) => {
                self.encryption.identities.forget(socket);
                self.outgoing -= usize::from(is_outgoing);
                self.shares.opened[index_of(service)] -= usize::from(is_outgoing);
                self.stream_news.push((socket, service, StreamNews::of_closed(opening)));
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use base::limits;

    use super::*;
    use crate::tests::world::{World, statuses};

    #[test]
    fn clients_above_the_limit_are_told_so() {
        let mut world = World::start();
        let clients = world.connect_many(RESP_PORT, limits::CONNECTIONS_SMALL_NODE_MAX);
        let are_served = |world: &mut World| {
            world.send_all(&clients, "PING\r\n").iter().all(|it| it == "+PONG\r\n")
        };
        assert!(are_served(&mut world));
        let operators = world.connect_many(HTTP_PORT, SHARE);
        let (redis, http) = (world.connect_many(RESP_PORT, 1)[0], world.connect());
        for page in world.send_all(&operators, "GET /healthz HTTP/1.1\r\nHost: node\r\n\r\n") {
            assert_eq!(statuses(&page), ["200"]);
            assert!(page.contains("\r\nok\nwarning: clients are refused"), "{page}");
        }
        assert_eq!(world.send(redis, ""), "-ERR max number of clients reached\r\n");
        assert_eq!(statuses(&world.send(http, "")), ["503"]);
        let flood = world.connect_many(RESP_PORT, 2_000);
        world.pass_ms(8_000);
        world.send_all(&flood, "");
        assert!(flood.iter().chain([&redis, &http]).all(|it| world.is_closed(*it)));
        assert!(are_served(&mut world));
        world.machine.abort(operators[0]);
        assert_eq!(world.json("/v1/raft/status")["warnings"], NO_CLIENTS.1);
        assert!(world.metric(r#"coterie_exhausted_total{resource="connections"}"#) > 0);
        assert!(
            world.metric("coterie_connections_rejected_total")
                >= 2 + limits::CONNECTIONS_EXCESS_MAX
        );
    }

    #[test]
    fn connections_to_instances_leave_room_for_all_clients() {
        const CLIENTS: usize = limits::CONNECTIONS_SMALL_NODE_MAX;
        let mut world = World::start();
        let admin = world.connect();
        let service = r#"{"connect_timeout_ms":30000,"check":{"enabled":false}}"#;
        let instance = r#"{"address":"10.77.0.2:4318"}"#;
        let mut clients = Vec::new();
        // One service gets only its share.
        for (name, count) in [("a", 700), ("b", 100), ("c", 50), ("d", 25), ("e", 25)] {
            for (path, body) in [("", service), ("/instances/a", instance)] {
                let head = format!("PUT /v1/mesh/services/{name}{path} HTTP/1.1\r\nHost: node\r\n");
                let request = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
                assert_eq!(statuses(&world.send(admin, &request)), ["200"]);
            }
            let more = world.connect_many(mesh::MESH_PORT, count);
            world.send_all(&more, &format!("CONNECT {name}:1 HTTP/1.1\r\nHost: {name}\r\n\r\n"));
            clients.extend(more);
        }
        world.machine.abort(admin);
        world.pass_ms(1_000);
        assert_eq!(world.metric("coterie_connections_outgoing"), 768);
        clients.extend(world.connect_many(mesh::MESH_PORT, CLIENTS - 900));
        assert_eq!(clients.iter().position(|it| world.is_closed(*it)), None);
        let excess = world.connect_many(mesh::MESH_PORT, 1)[0];
        assert!(world.is_closed(excess));
        assert_eq!(world.metric("coterie_connections"), CLIENTS + 1, "HTTP has a reserve");
        clients.extend(world.connect_many(RESP_PORT, 1));
        assert_eq!(world.send(clients[CLIENTS], "PING\r\n"), "+PONG\r\n");
        clients.iter().for_each(|it| world.machine.abort(*it));
        world.pass_ms(5_000);
        assert_eq!(world.metric("coterie_connections"), 1);
        assert_eq!(world.metric("coterie_connections_outgoing"), 0);
    }

    #[test]
    fn one_address_leaves_a_part_of_a_reserve_to_others() {
        let (mut shares, socket) =
            (Shares::default(), (service::Nic::Cluster, net::host::ConnectionId(0)));
        let admitted =
            [("http", 1), ("http", 2), ("http", 3), ("redis", 1)].map(|(listener, host)| {
                (0..1_000)
                    .filter(|_| shares.reserve(socket, listener, [10, 0, 0, host].into()))
                    .count()
            });
        assert_eq!(admitted, [SHARE, RESERVE - SHARE, 0, SHARE]);
    }

    #[test]
    fn commands_in_flight_survive_the_loss_of_large_buffers() {
        let mut world = World::start();
        let busy = world.connect_many(RESP_PORT, 100);
        let command = format!("SET a {}\r\n", "x".repeat(2_000));
        let mut replies = world.send_all(&busy, &command).concat();
        for _ in 0..9 {
            world.start_connecting(RESP_PORT, 100);
            replies += &world.send_all(&busy, &command).concat();
            world.pass_ms(3_000);
        }
        replies += &world.send_all(&busy, "").concat();
        assert_eq!(replies.matches("+OK\r\n").count(), 1_000);
        assert_eq!(world.metric("coterie_connections"), 1_001);
    }
}
