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
use smoltcp::wire::IpEndpoint;

use super::buffers::{Buffers, Demand, SMALL_BYTES};
use super::transplant::Position;

/// Approximate size of a connection's entries in the tables of the stack.
const TABLE_BYTES: usize = 160;
/// Memory usage of a connection with small buffers.
pub const CONNECTION_BYTES: usize =
    size_of::<Connection>() + size_of::<SocketStorage<'_>>() + TABLE_BYTES + 2 * SMALL_BYTES;
/// Most replies are ready within this time and carry the acknowledgement, which saves half of the frames.
pub(super) const ACK_DELAY: Duration = Duration::from_millis(20);
/// The keep-alive interval with large buffers …
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// … and with others: there may be so many of these that their probes would keep the node busy.
const KEEP_ALIVE_SMALL: Duration = Duration::from_secs(60);
/// A connection is closed when the peer does not respond for this many intervals.
const PROBES: u32 = 3;
/// A client that does not complete its handshake within this time is forgotten.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(30);
/// An outgoing connection that is not established within this time has failed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The addresses that identify a connection on one NIC: the local port and the remote endpoint.
pub(super) type Key = (u16, IpEndpoint);

/// Progress of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// A client has sent a SYN, at this time.
    Accepting(Instant),
    /// This node has sent one.
    Connecting,
    /// Established, or closed after that.
    Open,
}

/// What becomes of unread data when both sides have closed a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Remainder {
    /// It is discarded.
    Discard,
    /// The user wants it …
    Keep,
    /// … and the connection only exists for it. Its socket's timers no longer run: they would discard it.
    Kept,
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
    /// Whether it is forgotten without waiting for the peer to close its side.
    pub(super) is_dismissed: bool,
    pub(super) remainder: Remainder,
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
            is_dismissed: false,
            remainder: Remainder::Discard,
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
        let socket = self.socket_mut();
        socket.set_timeout(socket.keep_alive().map(|interval| interval * PROBES));
    }

    /// Whether nothing follows. The TIME-WAIT state is cut short, because the memory is worth more.
    pub(super) fn is_over(&self) -> bool {
        match self.socket().state() {
            State::Closed | State::TimeWait | State::Listen => true,
            State::FinWait2 => self.is_dismissed,
            _ => false,
        }
    }

    /// Both sides have closed the connection. Returns whether it stays until its data is read.
    pub(super) fn keep_remainder(&mut self) -> bool {
        let stays = self.remainder != Remainder::Discard && self.socket().can_recv();
        if stays {
            self.remainder = Remainder::Kept;
        }
        stays
    }

    /// Whether there is unread data or room for waiting output, or the end of the connection must be handled.
    pub(super) fn has_news(&self) -> bool {
        let socket = self.socket();
        // Once the user has closed its side too, the end is handled.
        let is_ending = !socket.may_recv() && socket.state() != State::LastAck;
        self.phase == Phase::Open
            && (socket.can_recv() || is_ending || self.is_full && socket.can_send())
    }
}
