//! How many connections a node has, and what happens when one begins or ends.
//!
//! One listener or one address may use the whole limit, because many nodes have only one kind of client. That
//! does not lock out the others: each listener has a reserve beyond the limit. While a reserve is in use, its
//! memory is taken from the large buffers.

use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use base::Instant;
use kv::KvService;
use net::host::{Capacity, ConnectError};
use service::{Definition, StreamNews};
use sessions::Coordinator;

use super::protocol::{Context, Kind};
use super::{Client, Clients, ConnectionKey, stack_mut};
use crate::memory::ConnectionBudget;
use crate::memory::connections::{CLIENTS_PER_OUTGOING, EXTRA_OUTGOING, FRONT_BYTES, bytes_of};
use crate::services::SERVICES;

/// How many clients each listener accepts beyond the node's limit.
const RESERVE: usize = 48;
/// How many places of a reserve one address may take. Also the number of outgoing connections that each
/// service can always have.
const SHARE: usize = 32;
/// An address with more connections to a port is why the node is full, and gets nothing of the reserve.
const CROWD: usize = 512;

/// A resource that the node has run out of.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shortage {
    /// The label of the resource in metrics.
    pub(crate) resource: &'static str,
    /// What has happened, and what an operator can do about it.
    pub(crate) advice: &'static str,
}

pub(super) const NO_CLIENTS: Shortage = Shortage {
    resource: "connections",
    advice: "clients are refused, because there are too many; close idle connections, use other nodes too, \
             or give this node more memory",
};
pub(super) const NO_SESSIONS: Shortage = Shortage {
    resource: "tls_memory",
    advice: "connections are closed, because TLS is out of memory; use other nodes, or give this one more \
             memory",
};
const NO_OUTGOING: Shortage = Shortage {
    resource: "outgoing_connections",
    advice: "the node cannot open more connections; use other nodes too, or give this node more memory",
};

/// A client that was admitted beyond the node's limit.
#[derive(Debug)]
struct ReservedPlace {
    socket: ConnectionKey,
    /// The name of the protocol or the service.
    listener: &'static str,
    address: IpAddr,
}

/// Who has which part of the connections.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// Invariant: a listener has at most [`RESERVE`] places, and one address at most [`SHARE`] of them.
    reserved: Vec<ReservedPlace>,
    /// The number of open TCP connections that each service has opened, in the order of [`SERVICES`].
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
        let taken = self.reserved.iter().filter(|it| it.listener == listener);
        let has_room = taken.clone().count() < RESERVE
            && taken.filter(|it| it.address == address).count() < SHARE;
        if has_room {
            self.reserved.push(ReservedPlace { socket, listener, address });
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
    pub(super) fn room(&self, service: &Definition) -> service::Capacity {
        service::Capacity {
            outgoing: self.outgoing_room(self.shares.opened_by(service).max(self.local.count())),
            outgoing_max: self.budget.outgoing(),
            incoming: self.incoming_room(),
            incoming_max: self.budget.clients,
        }
    }

    fn incoming_room(&self) -> usize {
        self.budget.clients.saturating_sub(self.accepted()).min(self.memory_room())
    }

    /// How many more connections a service may open that has `held` already. Outgoing connections have a
    /// limit of their own, so that a proxy cannot use up the room for its clients.
    fn outgoing_room(&self, held: usize) -> usize {
        let left = self.budget.outgoing().saturating_sub(self.outgoing + self.local.count());
        left.min(self.memory_room()).max(SHARE.saturating_sub(held))
    }

    /// Decides whether a service that has `held` outgoing connections may open another one.
    pub(super) fn admit_outgoing(&mut self, held: usize) -> Result<(), ConnectError> {
        if self.outgoing_room(held) == 0 {
            self.shares.note_shortage(NO_OUTGOING);
            return Err(ConnectError::TooMany);
        }
        Ok(())
    }

    /// What the node has run out of since the last call.
    pub(crate) fn poll_shortage(&mut self) -> Option<Shortage> {
        if let Some(shortage) = self.shares.shortage.take() {
            return Some(shortage);
        }
        self.stacks.iter_mut().any(|(_, stack)| stack.take_refusal()).then_some(NO_CLIENTS)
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

    /// Admits or rejects a client that has connected to `port`.
    #[inline(never)]
    pub(super) fn accept(
        &mut self,
        socket: ConnectionKey,
        port: u16,
        kv: &mut KvService,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        let Some(address) = self.stack(socket.nic).and_then(|it| it.remote(socket.id)) else {
            return;
        };
        let protocol = Kind::on_port(port);
        match (self.listener(port), protocol) {
            (Some(service), _) if self.admit(socket, service.name, address.ip()) => {
                self.stream_news.push((socket, service, StreamNews::Accepted));
                self.touched.insert(socket);
                let client = Client::Service { service, opening: None, is_outgoing: false };
                self.connections.insert(socket, client);
            }
            (None, Some(protocol)) if self.admit(socket, protocol.name(), address.ip()) => {
                self.open_client(socket, protocol, address, kv, coordinator, now);
            }
            // Either there is no room, or a service has given up its port during the handshake.
            _ => self.reject(socket, protocol, now),
        }
    }

    /// Decides whether there is room for a new client of a listener, within the limit or in the reserve.
    pub(super) fn admit(
        &mut self,
        socket: ConnectionKey,
        listener: &'static str,
        address: IpAddr,
    ) -> bool {
        if self.incoming_room() > 0 {
            self.shares.reserved.clear();
            return true;
        }
        let is_crowding =
            self.stack(socket.nic).is_some_and(|it| it.has_more_alike(socket.id, CROWD));
        let is_admitted = !is_crowding && self.shares.reserve(socket, listener, address);
        if !is_admitted {
            self.shares.note_shortage(NO_CLIENTS);
        }
        is_admitted
    }

    /// Hands an admitted connection to its protocol.
    fn open_client(
        &mut self,
        socket: ConnectionKey,
        protocol: Kind,
        address: SocketAddr,
        kv: &mut KvService,
        coordinator: &mut Coordinator,
        now: Instant,
    ) {
        let id = self.next_id();
        let Some(stack) = stack_mut(&mut self.stacks, socket.nic) else { return };
        stack.allow_tls(socket.id);
        let context = Context { client: id, socket, stack, gate: &self.gate, kv, coordinator, now };
        let connection = self.protocols.open(protocol, address, context);
        self.keys.insert(id, socket);
        self.connections.insert(socket, Client::Protocol { id, connection });
    }

    /// Closes a connection that was not admitted. The client of a protocol is told the reason first.
    pub(super) fn reject(&mut self, socket: ConnectionKey, protocol: Option<Kind>, now: Instant) {
        let Some(stack) = stack_mut(&mut self.stacks, socket.nic) else { return };
        self.rejected += 1;
        let Some(protocol) = protocol else { return stack.abort(socket.id) };
        self.protocols.reject(protocol, stack, socket.id, now);
        stack.dismiss(socket.id);
    }

    /// Releases everything of a connection that is closed, and tells its owner.
    pub(super) fn forget(&mut self, socket: ConnectionKey, kv: &mut KvService, now: Instant) {
        self.shares.reserved.retain(|place| place.socket != socket);
        match self.connections.remove(&socket) {
            Some(Client::Protocol { id, connection }) => {
                connection.note_user(id, kv, &mut self.insecure, now);
                self.keys.remove(&id);
                self.protocols.close(connection, id, socket, kv, now);
            }
            Some(Client::Service { service, opening, is_outgoing }) => {
                self.encryption.identities.forget(socket.into());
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
    use crate::settings::{HTTP_PORT, RESP_PORT};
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
        let redis = world.connect_many(RESP_PORT, 1)[0];
        let http = world.connect();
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
        assert_eq!(world.json("/v1/raft/status")["warnings"], NO_CLIENTS.advice);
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
        let mut shares = Shares::default();
        let socket = ConnectionKey { nic: service::Nic::Cluster, id: net::host::ConnectionId(0) };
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
