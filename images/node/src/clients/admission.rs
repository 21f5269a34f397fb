//! How many connections a node has, and what happens when one begins or ends.

use alloc::boxed::Box;

use base::Instant;
use kv::{Connection, KvService};
use net::host::Capacity;
use net::http::Response;
use service::StreamNews;

use super::http::HttpClient;
use super::{Client, Clients, ConnectionKey, HTTP_PORT, RESP_PORT, stack_mut};
use crate::memory::connections::{CLIENTS_PER_OUTGOING, FRONT_BYTES, bytes_of};

impl Clients {
    /// The memory of all connections and their buffers.
    pub(super) fn connection_bytes(&self) -> usize {
        bytes_of(self.usage()).saturating_sub(self.of_services() * FRONT_BYTES)
    }

    /// The number of clients that are being served.
    pub(super) fn accepted(&self) -> usize {
        self.connections.len() - self.outgoing
    }

    /// Whether a service may open a connection. They have a limit of their own, so that a proxy cannot use up
    /// the room for its clients.
    pub(super) fn may_connect(&self) -> bool {
        self.outgoing + self.local.count() < self.budget.clients / CLIENTS_PER_OUTGOING
            && self.has_memory()
    }

    /// Whether another connection fits.
    fn has_memory(&self) -> bool {
        self.connections.len() < self.budget.with_savings(self.of_services()).clients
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
        let all = self.budget.with_savings(self.of_services()).capacity(usage);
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
        // A service may have given up its port during the handshake.
        let listener = self.listener(port);
        let is_served = matches!(port, RESP_PORT | HTTP_PORT) || listener.is_some();
        let has_room = self.accepted() < self.budget.clients && self.has_memory();
        if !is_served || !has_room {
            return self.reject(socket, port);
        }
        let stack = stack_mut(&mut self.stacks, socket.0);
        let Some(address) = stack.and_then(|stack| stack.remote(socket.1)) else { return };
        let client = if let Some(service) = listener {
            self.stream_news.push((socket, service, StreamNews::Accepted));
            self.touched.insert(socket);
            Client::Service { service, opening: None, is_outgoing: false }
        } else {
            let id = self.next_id();
            self.keys.insert(id, socket);
            match port {
                HTTP_PORT => Client::Http(Box::new(HttpClient::open(id, kv, now))),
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
            HTTP_PORT => {
                let text = "max number of clients reached; try again later, or use another node";
                stack.send(id, &Response::text(503, text).encode(false, false))
            }
            _ => return stack.abort(id),
        };
        stack.dismiss(id);
    }

    /// A connection is closed.
    pub(super) fn forget(&mut self, socket: ConnectionKey, kv: &mut KvService, now: Instant) {
        match self.connections.remove(&socket) {
            Some(Client::Resp(client, connection)) => {
                self.keys.remove(&client);
                connection.close(kv, now);
            }
            Some(Client::Http(client)) => {
                self.keys.remove(&client.account());
                kv.close(client.account(), now);
                self.pages.forget(socket, &client);
            }
            Some(Client::Service { service, opening, is_outgoing }) => {
                self.outgoing -= usize::from(is_outgoing);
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
        let (redis, http) = (world.connect_many(RESP_PORT, 1)[0], world.connect());
        assert_eq!(world.send(redis, ""), "-ERR max number of clients reached\r\n");
        assert_eq!(statuses(&world.send(http, "")), ["503"]);
        let flood = world.connect_many(RESP_PORT, 2_000);
        world.pass_ms(8_000);
        world.send_all(&flood, "");
        assert!(flood.iter().chain([&redis, &http]).all(|it| world.is_closed(*it)));
        assert!(are_served(&mut world));
        world.machine.abort(clients[0]);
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
        for (path, body) in [("a", service), ("a/instances/a", r#"{"address":"10.77.0.2:4318"}"#)] {
            let head = format!("PUT /v1/mesh/services/{path} HTTP/1.1\r\nHost: node\r\n");
            let request = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
            assert_eq!(statuses(&world.send(admin, &request)), ["200"]);
        }
        world.machine.abort(admin);
        let mut clients = world.connect_many(mesh::MESH_PORT, 700);
        world.send_all(&clients, "CONNECT a:1 HTTP/1.1\r\nHost: a\r\n\r\n");
        world.pass_ms(1_000);
        assert_eq!(world.metric("coterie_connections_outgoing"), CLIENTS / CLIENTS_PER_OUTGOING);
        clients.extend(world.connect_many(mesh::MESH_PORT, CLIENTS - 700));
        assert_eq!(clients.iter().position(|it| world.is_closed(*it)), None);
        let excess = world.connect_many(mesh::MESH_PORT, 1)[0];
        assert!(world.is_closed(excess));
        clients.iter().for_each(|it| world.machine.abort(*it));
        world.pass_ms(5_000);
        assert_eq!(world.metric("coterie_connections"), 1);
        assert_eq!(world.metric("coterie_connections_outgoing"), 0);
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
