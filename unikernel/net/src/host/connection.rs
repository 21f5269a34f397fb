//! A TCP connection with its socket.
//!
//! Each connection has a smoltcp socket set of its own. The stack passes smoltcp only the set that a frame or
//! a timer concerns, so that the work does not grow with the number of connections.

use alloc::vec;
use alloc::vec::Vec;

use base::Instant;
use smoltcp::iface::{SocketHandle, SocketSet, SocketStorage};
use smoltcp::socket::tcp::{Socket, SocketBuffer, State};
use smoltcp::time::Duration;
use smoltcp::wire::{IpAddress, IpEndpoint};

use super::buffers::{Buffers, Demand, SMALL_BYTES};
use super::closing::{Ending, Linger};
use super::tls::Layer;
use super::transplant::Position;

/// Approximate size of a connection's entries in the tables of the stack.
const TABLE_BYTES: usize = 160;
/// Memory usage of a connection with small buffers.
pub const CONNECTION_BYTES: usize =
    size_of::<Connection>() + size_of::<SocketStorage<'_>>() + TABLE_BYTES + 2 * SMALL_BYTES;
/// Most replies are ready within this time and carry the acknowledgement, which saves half of the frames.
/// It is as long as in Linux, because separate acknowledgements make a busy node slower still.
pub(super) const ACK_DELAY: Duration = Duration::from_millis(40);
/// The keep-alive interval of a connection with large buffers.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The keep-alive interval of a connection without large buffers. There may be so many of these connections
/// that their probes would keep the node busy.
const KEEP_ALIVE_SMALL: Duration = Duration::from_secs(60);
/// smoltcp probes a closed window instead, at intervals that grow to this.
const WINDOW_PROBE_MAX: Duration = Duration::from_secs(60);
/// A connection is closed when the peer does not respond for this many intervals.
const PROBES: u32 = 3;
/// A client that does not complete its handshake within this time is forgotten.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(30);
/// An outgoing connection that is not established within this time has failed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The addresses that identify a connection on one NIC: the local port and the remote endpoint.
pub(super) type Key = (u16, IpEndpoint);

/// A [`Key`] as numbers, which are much faster to compare. The remote port is the least significant part.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct PackedKey(u64, u64, u64);

impl From<Key> for PackedKey {
    #[inline]
    fn from((port, remote): Key) -> PackedKey {
        let (version, address) = match remote.addr {
            IpAddress::Ipv4(address) => (4, address.to_bits().into()),
            IpAddress::Ipv6(address) => (6, address.to_bits()),
        };
        let rest = version << 32 | u64::from(port) << 16 | u64::from(remote.port);
        PackedKey(address as u64, (address >> 64) as u64, rest)
    }
}

/// Progress of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// A client has sent a SYN, and is late from this [tick](super::buffers::tick) on.
    Accepting(u32),
    /// This node has sent a SYN.
    Connecting,
    /// Established, or closed after that.
    Open,
}

impl Buffers {
    /// A closed socket with these buffers, alone in its set.
    pub(super) fn socket(self) -> (SocketSet<'static>, SocketHandle) {
        let is_large = matches!(self, Buffers::LARGE | Buffers::BULK);
        let keep_alive = if is_large { KEEP_ALIVE } else { KEEP_ALIVE_SMALL };
        let buffer = |bytes: u16| SocketBuffer::new(vec![0; bytes.into()]);
        let mut socket = Socket::new(buffer(self.receive), buffer(self.send));
        socket.set_nagle_enabled(false);
        socket.set_keep_alive(Some(keep_alive));
        let mut sockets = SocketSet::new(Vec::with_capacity(1));
        let handle = sockets.add(socket);
        (sockets, handle)
    }
}

/// A socket and the state of its connection.
pub(super) struct Connection {
    pub(super) key: Key,
    /// The index of its port, which decides how much it may send.
    pub(super) port: usize,
    pub(super) phase: Phase,
    /// Whether it is in the queue of its port.
    pub(super) is_queued: bool,
    /// Its entry among the timers.
    pub(super) due: Option<Instant>,
    /// Whether its user has more to send than the buffer has taken.
    pub(super) is_full: bool,
    /// Whether it has begun its handshake again.
    pub(super) has_restarted: bool,
    pub(super) ending: Ending,
    pub(super) linger: Linger,
    pub(super) layer: Layer,
    pub(super) buffers: Buffers,
    pub(super) demand: Demand,
    pub(super) position: Position,
    pub(super) sockets: SocketSet<'static>,
    pub(super) handle: SocketHandle,
}

impl Connection {
    /// A connection that is about to be opened in this phase.
    pub(super) fn new(key: Key, port: usize, phase: Phase, buffers: Buffers) -> Connection {
        let (mut sockets, handle) = buffers.socket();
        let timeout = if phase == Phase::Connecting { CONNECT_TIMEOUT } else { ACCEPT_TIMEOUT };
        sockets.get_mut::<Socket<'_>>(handle).set_timeout(Some(timeout));
        Connection {
            key,
            port,
            phase,
            is_queued: false,
            due: None,
            is_full: false,
            has_restarted: false,
            ending: Ending::Open,
            linger: Linger::default(),
            layer: Layer::Clear,
            buffers,
            demand: Demand::NONE,
            position: Position::default(),
            sockets,
            handle,
        }
    }

    pub(super) fn socket(&self) -> &Socket<'static> {
        self.sockets.get(self.handle)
    }

    pub(super) fn socket_mut(&mut self) -> &mut Socket<'static> {
        self.sockets.get_mut(self.handle)
    }

    /// Whether it has just been established. After that, it is open.
    pub(super) fn has_opened(&mut self) -> bool {
        let is_opening = matches!(
            self.socket().state(),
            State::Listen | State::SynReceived | State::SynSent | State::Closed
        );
        if self.phase == Phase::Open || is_opening {
            return false;
        }
        self.phase = Phase::Open;
        self.watch_peer();
        true
    }

    /// Sets the timeout of an established connection.
    pub(super) fn watch_peer(&mut self) {
        let is_paused = self.position.window == 0;
        let socket = self.socket_mut();
        let interval = if is_paused { Some(WINDOW_PROBE_MAX) } else { socket.keep_alive() };
        socket.set_timeout(interval.map(|interval| interval * PROBES));
    }

    /// Its timer has expired. If that is long ago, this machine was suspended and has sent no probes, so the
    /// peer's silence means nothing.
    pub(super) fn handle_timer(&mut self, due: Instant, now: Instant) {
        self.due = None;
        if now.since(due).as_micros() >= KEEP_ALIVE.total_micros() {
            self.socket_mut().restart_timeout();
        }
    }

    /// Whether there is unread data or room for waiting output, or the end of the connection must be handled.
    pub(super) fn has_news(&self) -> bool {
        let socket = self.socket();
        // Once the user has closed its side too, the end is handled.
        let is_handled = self.ending != Ending::Open
            && matches!(socket.state(), State::CloseWait | State::LastAck);
        let (has_notified, is_shaking) =
            self.session().map_or((false, false), |it| (it.has_peer_closed(), it.is_handshaking()));
        let is_ending =
            !socket.may_recv() && !is_handled || has_notified && self.ending == Ending::Open;
        self.phase == Phase::Open
            && self.ending < Ending::Closed
            && (self.has_unread() || is_ending || self.is_full && socket.can_send() && !is_shaking)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;

    #[test]
    fn packed_keys_differ_and_those_of_one_peer_are_neighbours() {
        let addresses = ["10.0.0.1", "10.0.0.2", "::a00:1", "::ffff:a00:1", "fe80::a00:1"];
        let parties = addresses.into_iter().flat_map(|it| [(it, 1), (it, 2), (it, u16::MAX)]);
        let keys = parties.map(|(address, port)| {
            let address = address.parse().expect("it is an address");
            [0, 1, u16::MAX].map(|remote| PackedKey::from((port, IpEndpoint::new(address, remote))))
        });
        let all: BTreeSet<_> = keys.clone().flatten().collect();
        assert_eq!(all.len(), 45);
        for keys in keys {
            assert!(all.range(keys[0]..=keys[2]).eq(&keys));
        }
    }
}
