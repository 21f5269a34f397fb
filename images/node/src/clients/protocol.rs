//! The interface of a client protocol, and the list of the protocols that a node speaks.
//!
//! To add a protocol, implement [`Protocol`] in a module of its own, and add a line to the list at the end of
//! this file. Listening, admission, TLS, memory limits and shutdown then work without further changes.
//!
//! Calls are dispatched by `match`, and not through trait objects, because an indirect call is expensive
//! under emulation. A method that a protocol does not override compiles to nothing.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::net::SocketAddr;

use acl::{Refusal, Transport};
use base::{ClusterId, Instant};
use kv::KvService;
use kv::service::ClientId;
use net::host::{ConnectionId, HostStack};
use raft::RaftNode;
use service::Nic;
use sessions::{Completion, Coordinator, Ticket};

use super::ConnectionKey;
use super::insecure::InsecureClients;
use crate::memory::MemoryPlan;
use crate::web::{Gate, transport_of};

/// The server of a protocol: what all of its clients on one node share.
///
/// Every connection is also a client of the store, which accounts for its memory. The store keeps a
/// connection waiting while memory is short, and aborts it as a last resort.
pub(super) trait Protocol: Debug {
    /// The name of the protocol in reports.
    const NAME: &'static str;
    /// The TCP port on which the node listens, on all NICs.
    const PORT: u16;

    /// The state of one connection. Box it if it is larger than a pointer: the node keeps this value in a
    /// table with all other connections, whose entries have the size of the largest.
    type Connection: Debug;

    /// Creates a server without connections.
    fn new(memory: &MemoryPlan) -> Self;

    /// Begins to serve a client that has been admitted, and registers it with the store.
    fn open(&mut self, address: SocketAddr, context: Context<'_>) -> Self::Connection;

    /// Tells a client that the node has too many connections. The caller closes the socket.
    fn reject(&mut self, stack: &mut HostStack, id: ConnectionId, now: Instant);

    /// Called when a client has completed its TLS handshake.
    fn handle_encrypted(&mut self, _client: ClientId, _peer: Transport, _kv: &mut KvService) {}

    /// Receives and sends as much as possible, after the socket or the store has reported news. Returns
    /// whether the store has received commands.
    fn serve(&mut self, connection: &mut Self::Connection, context: Context<'_>) -> bool;

    /// Called when the store wants a connection to end after its last reply.
    fn finish(_connection: &mut Self::Connection) {}

    /// Releases everything of a connection whose socket is gone, including its client of the store.
    fn close(
        &mut self,
        connection: Self::Connection,
        client: ClientId,
        socket: ConnectionKey,
        kv: &mut KvService,
        now: Instant,
    );

    /// Called when the node begins to shut down. All connections are served afterwards.
    fn drain(&mut self) {}

    /// When the server needs a turn even if there is no input.
    fn poll_timeout(&self, _now: Instant) -> Option<Instant> {
        None
    }

    /// Called when any deadline of the node has passed.
    fn handle_timeout(&mut self) {}

    /// Whether the server needs [`Protocol::work`]. The node asks in every iteration, so this must be cheap.
    fn needs_work(&self) -> bool {
        false
    }

    /// Does a bounded amount of work that belongs to no single socket, after the sockets have been served.
    /// Returns whether the store may have something to do.
    fn work(&mut self, _node: &mut NodeContext<'_>) -> bool {
        false
    }

    /// Whether this server has submitted the command or the read that has this ticket.
    fn owns(_ticket: Ticket<u64>) -> bool {
        false
    }

    /// Takes the result for a ticket that the server [owns](Protocol::owns).
    fn handle_completion(
        &mut self,
        _ticket: Ticket<u64>,
        _completion: Completion,
        _kv: &KvService,
        _coordinator: &mut Coordinator,
        _now: Instant,
    ) {
    }

    /// Records the user of a connection. Only a protocol whose clients log in once per connection needs this;
    /// the others record the user of each request.
    fn note_user(_client: ClientId, _kv: &KvService, _list: &mut InsecureClients, _now: Instant) {}
}

/// What a protocol may use while it serves one connection.
pub(super) struct Context<'a> {
    /// The connection's ID as a client of the store.
    pub(super) client: ClientId,
    pub(super) socket: ConnectionKey,
    /// The network stack that has `socket`.
    pub(super) stack: &'a mut HostStack,
    pub(super) gate: &'a Gate,
    pub(super) kv: &'a mut KvService,
    pub(super) coordinator: &'a mut Coordinator,
    pub(super) now: Instant,
}

impl Context<'_> {
    /// How the client is connected.
    pub(super) fn transport(&self) -> Transport {
        transport_of(self.stack, self.socket.id, &self.gate.policy)
    }
}

/// What a protocol may use in [`Protocol::work`].
pub(super) struct NodeContext<'a> {
    /// The sockets of the clients of all protocols.
    pub(super) sockets: &'a BTreeMap<ClientId, ConnectionKey>,
    pub(super) stacks: &'a mut [(Nic, HostStack)],
    pub(super) gate: &'a Gate,
    pub(super) insecure: &'a mut InsecureClients,
    pub(super) kv: &'a mut KvService,
    pub(super) coordinator: &'a mut Coordinator,
    pub(super) cluster: ClusterId,
    pub(super) raft: &'a RaftNode,
    /// Receives the requests that were refused, for the audit trail.
    pub(super) refusals: &'a mut Vec<Refusal>,
    pub(super) now: Instant,
}

/// Defines [`Kind`], [`Connection`] and [`Protocols`], whose methods forward to those of [`Protocol`].
macro_rules! protocols {
    ($($field:ident: $variant:ident($server:ty),)*) => {
        /// One of the protocols.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(super) enum Kind {
            $($variant,)*
        }

        impl Kind {
            /// The ports of all protocols.
            pub(super) const PORTS: &[u16] = &[$(<$server>::PORT,)*];

            /// The protocol that is spoken on a port.
            pub(super) fn on_port(port: u16) -> Option<Kind> {
                match port {
                    $(<$server>::PORT => Some(Kind::$variant),)*
                    _ => None,
                }
            }

            pub(super) fn name(self) -> &'static str {
                match self {
                    $(Kind::$variant => <$server>::NAME,)*
                }
            }
        }

        /// The state of a connection of any protocol.
        #[derive(Debug)]
        pub(super) enum Connection {
            $($variant(<$server as Protocol>::Connection),)*
        }

        impl Connection {
            pub(super) fn finish(&mut self) {
                match self {
                    $(Connection::$variant(connection) => <$server>::finish(connection),)*
                }
            }

            pub(super) fn note_user(
                &self,
                client: ClientId,
                kv: &KvService,
                list: &mut InsecureClients,
                now: Instant,
            ) {
                match self {
                    $(Connection::$variant(_) => <$server>::note_user(client, kv, list, now),)*
                }
            }
        }

        /// The servers of all protocols.
        #[derive(Debug)]
        pub(super) struct Protocols {
            $(pub(super) $field: $server,)*
        }

        impl Protocols {
            pub(super) fn new(memory: &MemoryPlan) -> Protocols {
                Protocols { $($field: <$server>::new(memory),)* }
            }

            pub(super) fn open(
                &mut self,
                kind: Kind,
                address: SocketAddr,
                context: Context<'_>,
            ) -> Connection {
                match kind {
                    $(Kind::$variant => Connection::$variant(self.$field.open(address, context)),)*
                }
            }

            pub(super) fn reject(
                &mut self,
                kind: Kind,
                stack: &mut HostStack,
                id: ConnectionId,
                now: Instant,
            ) {
                match kind {
                    $(Kind::$variant => self.$field.reject(stack, id, now),)*
                }
            }

            pub(super) fn handle_encrypted(
                &mut self,
                connection: &Connection,
                client: ClientId,
                peer: Transport,
                kv: &mut KvService,
            ) {
                match connection {
                    $(Connection::$variant(_) => self.$field.handle_encrypted(client, peer, kv),)*
                }
            }

            #[inline(always)]
            pub(super) fn serve(&mut self, connection: &mut Connection, context: Context<'_>) -> bool {
                match connection {
                    $(Connection::$variant(connection) => self.$field.serve(connection, context),)*
                }
            }

            pub(super) fn close(
                &mut self,
                connection: Connection,
                client: ClientId,
                socket: ConnectionKey,
                kv: &mut KvService,
                now: Instant,
            ) {
                match connection {
                    $(Connection::$variant(it) => self.$field.close(it, client, socket, kv, now),)*
                }
            }

            pub(super) fn drain(&mut self) {
                $(self.$field.drain();)*
            }

            #[inline]
            pub(super) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
                Instant::earliest([$(self.$field.poll_timeout(now),)*])
            }

            #[inline]
            pub(super) fn handle_timeout(&mut self) {
                $(self.$field.handle_timeout();)*
            }

            #[inline]
            pub(super) fn need_work(&self) -> bool {
                $(self.$field.needs_work())||*
            }

            /// Every server gets its turn, whatever the earlier ones return.
            #[inline]
            pub(super) fn work(&mut self, node: &mut NodeContext<'_>) -> bool {
                $(self.$field.work(node))|*
            }

            #[inline]
            pub(super) fn own(ticket: Ticket<u64>) -> bool {
                $(<$server>::owns(ticket))||*
            }

            #[inline]
            pub(super) fn handle_completion(
                &mut self,
                ticket: Ticket<u64>,
                completion: Completion,
                kv: &KvService,
                coordinator: &mut Coordinator,
                now: Instant,
            ) {
                $(if <$server>::owns(ticket) {
                    return self.$field.handle_completion(ticket, completion, kv, coordinator, now);
                })*
            }
        }
    };
}

protocols! {
    redis: Redis(super::redis::RedisServer),
    http: Http(super::http::HttpServer),
    etcd: Etcd(super::etcd::EtcdServer),
}
