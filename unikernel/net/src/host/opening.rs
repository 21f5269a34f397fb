//! New connections, in both directions.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::ops::RangeInclusive;

use base::{Duration, Instant};
use smoltcp::iface::Context;
use smoltcp::socket::tcp::State;
use smoltcp::wire::{IpAddress, IpEndpoint};

use super::buffers::tick;
use super::connection::{Connection, PackedKey, Phase};
use super::{ConnectionId, HostStack};
use crate::packet;

/// A client that does not complete its handshake for this long makes room for others when there are too many.
const HANDSHAKE_TIME: Duration = Duration::from_secs(1);
/// With this many such clients, they make room at once for other ports and addresses.
const FLOOD: usize = 16;
/// The local ports of outgoing connections (RFC 6335, section 6).
pub const EPHEMERAL_PORTS: RangeInclusive<u16> = 49152..=65535;

/// One less than the usual hop limit, as if a router had forwarded the packet.
const FORWARDED_HOP_LIMIT: u8 = 63;

/// Why a connection cannot be opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConnectError {
    /// The maximum number of connections is open.
    #[error("too many connections are open")]
    TooMany,
    /// The address or the port is zero.
    #[error("the address cannot be reached")]
    Unreachable,
    /// The handshake of TLS has failed, for this reason.
    #[error("{0}")]
    Handshake(&'static str),
}

/// The first local port of outgoing connections: unpredictable, so that others cannot guess the addresses of
/// a connection.
pub(super) fn first_local_port(seed: u64) -> u16 {
    let count = EPHEMERAL_PORTS.len() as u64;
    EPHEMERAL_PORTS.start() + (seed % count) as u16
}

impl Connection {
    /// The socket has replied to a segment at once. After its SYN, that is a reset for a server that still
    /// had an earlier connection from this port, usually in TIME-WAIT. The next SYN need not wait for a
    /// second.
    pub(super) fn restart_if_connecting(&mut self, context: &mut Context) {
        if self.socket().state() == State::SynSent
            && !core::mem::replace(&mut self.has_restarted, true)
        {
            let (local, remote) = self.key;
            self.socket_mut().abort();
            // These addresses have worked before.
            let _ = self.socket_mut().connect(context, remote, local);
        }
    }
}

impl HostStack {
    /// Opens a connection. [`super::Event::Connected`] follows, or [`super::Event::Closed`] if that fails.
    ///
    /// # Errors
    /// If there are too many connections, or the address is invalid.
    pub fn connect(&mut self, remote: SocketAddr) -> Result<ConnectionId, ConnectError> {
        if !self.has_room_for((super::OUTGOING, remote.ip().into()), self.now) {
            return Err(ConnectError::TooMany);
        }
        let remote = IpEndpoint::from(remote);
        let local = self.free_port(remote).ok_or(ConnectError::TooMany)?;
        let outgoing = self.ports.len() - 1;
        let mut connection =
            Connection::new((local, remote), outgoing, Phase::Connecting, self.initial_buffers());
        let context = self.interface.context();
        let connected = connection.socket_mut().connect(context, remote, local);
        connected.map_err(|_| ConnectError::Unreachable)?;
        Ok(self.add(connection))
    }

    /// Marks a new connection as one that is made for somebody else, by its hop limit. The gateway of a local
    /// cluster keeps such connections from the ports that lead back to nodes.
    pub fn mark_forwarded(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.socket_mut().set_hop_limit(Some(FORWARDED_HOP_LIMIT));
        }
    }

    /// Listens on these additional ports, which replace those of the previous call. They count as
    /// [`super::OUTGOING`] in [`HostStack::set_room`].
    pub fn set_other_ports(&mut self, ports: Vec<u16>) {
        self.other_ports = ports;
    }

    /// The number of outgoing connections and of those to the other ports, including handshakes.
    pub fn other_connections(&self) -> usize {
        self.ports.last().map_or(0, |port| port.connections)
    }

    /// Whether the peer's address has more than so many connections to the same port.
    pub fn has_more_alike(&self, id: ConnectionId, count: usize) -> bool {
        let Some((port, peer)) = self.connections.get(&id).map(|it| it.key) else { return false };
        let key = |peer_port| PackedKey::from((port, IpEndpoint::new(peer.addr, peer_port)));
        self.addresses.range(key(0)..=key(u16::MAX)).nth(count).is_some()
    }

    /// A local port without a connection to this endpoint.
    fn free_port(&mut self, remote: IpEndpoint) -> Option<u16> {
        for _ in EPHEMERAL_PORTS {
            let port = self.next_local_port;
            self.next_local_port =
                if port == *EPHEMERAL_PORTS.end() { *EPHEMERAL_PORTS.start() } else { port + 1 };
            if self.owns(port, remote) && !self.addresses.contains_key(&(port, remote).into()) {
                return Some(port);
            }
        }
        None
    }

    /// The connection that a segment belongs to. A SYN for a port on which this node listens creates one.
    pub(super) fn connection_of(
        &mut self,
        segment: &packet::Segment,
        now: Instant,
    ) -> Option<ConnectionId> {
        let key = (segment.port, segment.remote);
        if let Some(id) = self.addresses.get(&key.into()) {
            return Some(*id);
        }
        let (_, listening) = self.ports.split_last()?;
        let port = match listening.iter().position(|port| port.number == segment.port) {
            Some(port) => port,
            None => self.other_ports.contains(&segment.port).then_some(listening.len())?,
        };
        if !segment.is_opening || !self.has_room_for((segment.port, segment.remote.addr), now) {
            return None;
        }
        let mut connection = Connection::new(
            key,
            port,
            Phase::Accepting(tick(now + HANDSHAKE_TIME)),
            self.initial_buffers(),
        );
        connection.socket_mut().listen(segment.port).ok()?;
        let id = self.add(connection);
        self.unserved.insert(id);
        Some(id)
    }

    /// Whether there may be another connection of this port with this address. If necessary, the oldest
    /// client that is not being served is forgotten.
    fn has_room_for(&mut self, party: (u16, IpAddress), now: Instant) -> bool {
        if self.connections.len() >= self.capacity.connections
            && let Some(oldest) = self.unserved.first().copied()
        {
            let Connection { phase, key: (port, peer), .. } = *self.connections[&oldest];
            let is_late = matches!(phase, Phase::Accepting(late) if tick(now) >= late);
            if is_late || self.unserved.len() >= FLOOD && party != (port, peer.addr) {
                self.remove(oldest);
            }
        }
        let has_room = self.connections.len() < self.capacity.connections;
        // While buffers are being taken back, clients only have to wait.
        self.has_refused |= !has_room && self.buffer_bytes <= self.capacity.buffer_bytes;
        has_room
    }

    /// Whether a connection has found no room since the last call.
    #[inline]
    pub fn take_refusal(&mut self) -> bool {
        core::mem::take(&mut self.has_refused)
    }

    fn add(&mut self, mut connection: Connection) -> ConnectionId {
        let id = ConnectionId(self.next_connection);
        self.next_connection += 1;
        self.addresses.insert(connection.key.into(), id);
        self.ports[connection.port].connections += 1;
        self.count_initial_buffers(id, &mut connection);
        self.connections.insert(id, Box::new(connection));
        self.activate(id);
        id
    }
}
