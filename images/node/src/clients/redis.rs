//! The Redis protocol: moves bytes between sockets and the store, which parses and executes the commands.

use alloc::boxed::Box;
use core::net::SocketAddr;

use acl::Transport;
use base::Instant;
use kv::service::{ClientId, ClientLogin};
use kv::{Connection, KvService};
use net::host::{ConnectionId, HostStack};
use sessions::Coordinator;

use super::insecure::InsecureClients;
use super::protocol::{Context, Protocol};
use super::{ConnectionKey, discard_input};
use crate::memory::MemoryPlan;
use crate::settings::RESP_PORT;

/// What all Redis clients share, apart from the store.
#[derive(Debug)]
pub(super) struct RedisServer {
    /// Whether the node is shutting down.
    is_draining: bool,
}

impl Protocol for RedisServer {
    const NAME: &'static str = "redis";
    const PORT: u16 = RESP_PORT;

    type Connection = Box<Connection>;

    fn new(_: &MemoryPlan) -> RedisServer {
        RedisServer { is_draining: false }
    }

    fn open(&mut self, address: SocketAddr, context: Context<'_>) -> Box<Connection> {
        Box::new(Connection::open(context.client, address, context.kv, context.now))
    }

    fn reject(&mut self, stack: &mut HostStack, id: ConnectionId, _: Instant) {
        stack.send(id, b"-ERR max number of clients reached\r\n");
    }

    fn handle_encrypted(&mut self, client: ClientId, peer: Transport, kv: &mut KvService) {
        kv.handle_encrypted(client, peer);
    }

    #[inline(always)]
    fn serve(&mut self, connection: &mut Box<Connection>, context: Context<'_>) -> bool {
        let Context { socket, stack, kv, coordinator, now, .. } = context;
        if self.is_draining {
            drain(stack, socket.id, connection, kv, coordinator, now);
            return false;
        }
        serve(stack, socket.id, connection, kv, coordinator, now)
    }

    fn finish(connection: &mut Box<Connection>) {
        connection.handle_close();
    }

    fn close(
        &mut self,
        connection: Box<Connection>,
        _: ClientId,
        _: ConnectionKey,
        kv: &mut KvService,
        now: Instant,
    ) {
        connection.close(kv, now);
    }

    /// Takes no further commands, and closes each connection after its last reply. A command that gets no
    /// reply was therefore not executed, and its client can repeat it elsewhere.
    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn note_user(client: ClientId, kv: &KvService, list: &mut InsecureClients, now: Instant) {
        let Some(ClientLogin { address, login, is_encrypted }) = kv.login_of(client) else {
            return;
        };
        let transport =
            Transport { address: Some(address.ip()), is_encrypted, ..Transport::default() };
        list.note(Self::NAME, transport, login, now);
    }
}

/// Receives commands and sends replies; returns whether anything was received.
fn serve(
    stack: &mut HostStack,
    id: ConnectionId,
    connection: &mut Connection,
    kv: &mut KvService,
    coordinator: &mut Coordinator,
    now: Instant,
) -> bool {
    let mut taken = 0;
    loop {
        // The receive buffer is a ring, so its contents may be in two pieces.
        while stack.readable(id) > 0 && connection.wants_input(kv) {
            let before = taken;
            stack.receive(id, |bytes| {
                let count = connection.receive(bytes, kv, coordinator, now);
                taken += count;
                count
            });
            if taken == before {
                break;
            }
        }
        let mut sent = 0;
        loop {
            let bytes = connection.transmit(stack.send_portion(id), kv, now);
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
        connection.receive_end(kv, coordinator, now);
    }
    if connection.is_finished(kv) {
        stack.close(id);
    } else if connection.is_closing() {
        // The client may send all of its input before it reads the last replies. Until then there is no work.
        discard_input(stack, id);
        stack.dismiss_news(id);
    }
    taken > 0
}

/// Sends the remaining replies and closes the connection, as if the client had closed its side.
fn drain(
    stack: &mut HostStack,
    id: ConnectionId,
    connection: &mut Connection,
    kv: &mut KvService,
    coordinator: &mut Coordinator,
    now: Instant,
) {
    discard_input(stack, id);
    connection.receive_end(kv, coordinator, now);
    serve(stack, id, connection, kv, coordinator, now);
}

#[cfg(test)]
mod tests {
    use crate::RESP_PORT;
    use crate::tests::world::World;

    #[test]
    fn input_behind_the_last_command_holds_no_slot() {
        let mut world = World::start();
        for (last, reply) in [("QUIT\r\n", "+OK\r\n"), ("*x\r\n", "-ERR Protocol error")] {
            for (count, bytes) in [(20, 10_000), (1, 3 << 20)] {
                let clients = world.connect_many(RESP_PORT, count);
                let replies = world.send_all(&clients, &(last.to_owned() + &"x".repeat(bytes)));
                assert!(replies.iter().all(|it| it.starts_with(reply)), "{replies:?}");
                clients.iter().for_each(|it| world.machine.close(*it));
                assert_eq!(world.metric("coterie_connections"), 1);
            }
        }
    }

    #[test]
    fn a_client_may_send_all_its_input_before_it_reads_the_last_replies() {
        let mut world = World::start();
        world.redis(&format!("SET a {}", "v".repeat(20_000)));
        let client = world.connect_many(RESP_PORT, 1)[0];
        let input = "GET a\r\n".repeat(8) + "QUIT\r\n" + &"x".repeat(200_000);
        let mut sent = 0;
        for _ in 0..1_000 {
            sent += world.machine.send(client, &input.as_bytes()[sent..]);
            world.step();
        }
        assert_eq!(sent, input.len());
        assert_eq!(world.send(client, "").matches('v').count(), 8 * 20_000);
        assert!(world.is_closed(client));
    }
}
