//! One proxied connection: a socket of the host, joined to a smoltcp socket towards the node.
//!
//! Data moves directly between the host's socket and smoltcp's buffers. When one side does not read, these
//! fill up, and the other side's window closes.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddrV4};
use std::time::Duration;

use smoltcp::iface::{SocketHandle, SocketSet};
use smoltcp::socket::tcp::{self, CongestionControl, RecvError, SocketBuffer, State};
use smoltcp::wire::TcpSeqNumber;
use socket2::{Domain, Socket, TcpKeepalive, Type};
use vmm_sys_util::epoll::EventSet;

use crate::frames::{self, Ports};
use crate::stack::Stack;
use crate::uplink::{Outbox, unless_blocked};

/// As much as the largest buffers of a node, so that the gateway is not what limits a transfer.
const RECEIVE_BYTES: usize = 32 * 1024;
const SEND_BYTES: usize = 32 * 1024;
/// A client's next request usually carries the acknowledgement of a reply, which saves the node a frame. It
/// waits as long as Linux does, because separate acknowledgements make a busy host slower still.
const ACK_DELAY: Duration = Duration::from_millis(40);
/// A segment of this size may have filled the node's send buffer, so its acknowledgement waits less.
const LONG_SEGMENT_BYTES: usize = 256;
const LONG_SEGMENT_ACK_DELAY: Duration = Duration::from_millis(1);
/// Finds connections whose reset by the node was lost. Unanswered probes do not end a connection.
const KEEP_ALIVE: Duration = Duration::from_secs(300);
/// The keep-alive interval while the node's window is closed. smoltcp 0.14 does not probe the window after a
/// retransmission timeout, so a lost window update would stall the connection.
const ZERO_WINDOW_KEEP_ALIVE: Duration = Duration::from_secs(1);
/// A program that has closed its socket looks like one that still waits for a response, until Linux forgets
/// that socket a minute later and resets a probe.
const HOST_KEEP_ALIVE: Duration = Duration::from_secs(15);
/// How long the node has to take what a server has sent before it reset the connection.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(1);
/// How many segments a connection sends before others have their turn.
const BURST_SEGMENTS: usize = 8;

pub(crate) struct Connection {
    pub(crate) host: Socket,
    /// The node has opened it.
    pub(crate) is_outgoing: bool,
    /// The address that the node has connected to, unless that is the gateway's.
    pub(crate) other_machine: Option<Ipv4Addr>,
    /// The sequence number of the node's SYN.
    pub(crate) syn: Option<TcpSeqNumber>,
    /// Whether it is in the queue of those that want to send.
    pub(crate) is_queued: bool,
    /// Its entry among the timers.
    pub(crate) timer: Option<Duration>,
    /// A set of its own, because smoltcp visits all sockets of a set.
    sockets: SocketSet<'static>,
    handle: SocketHandle,
    /// When the node's last segment arrived, not counting those in TIME-WAIT.
    heard_at: Duration,
    /// The events of the host's socket that still hold.
    ready: EventSet,
    /// The host has not accepted yet, so the node's SYN is not answered.
    is_connecting: bool,
    /// The end of the host's stream was read.
    has_host_finished: bool,
    /// The end of the node's stream has arrived.
    has_node_closed: bool,
    /// The end of the node's stream was passed on to the host.
    has_node_finished: bool,
    /// The last segment was sent. TIME-WAIT is skipped, because ports are used in rotation.
    is_tcp_over: bool,
    /// The host's socket has failed, or is no longer allowed.
    is_aborted: bool,
    /// A server has reset its socket. The node hears of that after the server's data, or at this time.
    reset_at: Option<Duration>,
}

impl Connection {
    fn new(host: Socket, is_outgoing: bool) -> io::Result<Connection> {
        host.set_nonblocking(true)?;
        host.set_tcp_nodelay(true)?;
        host.set_tcp_keepalive(&TcpKeepalive::new().with_time(HOST_KEEP_ALIVE))?;
        let buffer = |bytes| SocketBuffer::new(vec![0; bytes]);
        let mut socket = tcp::Socket::new(buffer(RECEIVE_BYTES), buffer(SEND_BYTES));
        socket.set_nagle_enabled(false);
        socket.set_keep_alive(Some(KEEP_ALIVE.into()));
        // The pacer does this for all connections together.
        socket.set_congestion_control(CongestionControl::None);
        let mut sockets = SocketSet::new(Vec::with_capacity(1));
        let handle = sockets.add(socket);
        Ok(Connection {
            host,
            is_outgoing,
            syn: None,
            is_queued: false,
            timer: None,
            sockets,
            handle,
            heard_at: Duration::ZERO,
            ready: EventSet::empty(),
            is_connecting: is_outgoing,
            has_host_finished: false,
            has_node_closed: false,
            has_node_finished: false,
            is_tcp_over: false,
            is_aborted: false,
            reset_at: None,
            other_machine: None,
        })
    }

    /// Connects a client to the node.
    pub(crate) fn incoming(client: Socket, ports: Ports, stack: &mut Stack) -> io::Result<Self> {
        let mut connection = Connection::new(client, false)?;
        let remote = (stack.node.ip, ports.node);
        let connected = connection.tcp_mut().connect(stack.context(), remote, ports.gateway);
        connected.map_err(|error| io::Error::other(error.to_string()))?;
        Ok(connection)
    }

    /// Connects the node, which has sent this SYN, to this address of the host or behind it.
    pub(crate) fn outgoing(
        syn: &[u8],
        target: SocketAddrV4,
        stack: &mut Stack,
        outbox: &mut Outbox,
        now: Duration,
    ) -> io::Result<Self> {
        let mut connection = Connection::new(Socket::new(Domain::IPV4, Type::STREAM, None)?, true)?;
        connection
            .tcp_mut()
            .listen(target.port())
            .map_err(|error| io::Error::other(error.to_string()))?;
        stack.receive(syn, &mut connection.sockets, outbox, now);
        if connection.tcp().state() != State::SynReceived {
            return Err(io::ErrorKind::InvalidData.into());
        }
        // `epoll` reports the outcome, also that of an immediate failure.
        let _ = connection.host.connect(&target.into());
        Ok(connection)
    }

    fn tcp(&self) -> &tcp::Socket<'static> {
        self.sockets.get(self.handle)
    }

    fn tcp_mut(&mut self) -> &mut tcp::Socket<'static> {
        self.sockets.get_mut(self.handle)
    }

    pub(crate) fn handle_events(&mut self, events: EventSet) {
        self.ready |= events;
        let was_connecting = std::mem::take(&mut self.is_connecting);
        if was_connecting && events.intersects(EventSet::ERROR | EventSet::HANG_UP) {
            self.abort();
        }
    }

    pub(crate) fn handle_segment(
        &mut self,
        frame: &[u8],
        payload_bytes: usize,
        stack: &mut Stack,
        outbox: &mut Outbox,
        now: Duration,
    ) {
        if self.tcp().state() != State::TimeWait {
            self.heard_at = now;
        }
        let is_long = payload_bytes >= LONG_SEGMENT_BYTES;
        let delay = if is_long { LONG_SEGMENT_ACK_DELAY } else { ACK_DELAY };
        self.tcp_mut().set_ack_delay(Some(delay.into()));
        // A node may shrink its window while data is in flight. If one segment both acknowledges data and
        // closes the window, smoltcp 0.14 stops its retransmission timer for good. So it gets two.
        let ack = frames::ack_before_zero_window(frame);
        let keep_alive = if ack.is_some() { ZERO_WINDOW_KEEP_ALIVE } else { KEEP_ALIVE };
        self.tcp_mut().set_keep_alive(Some(keep_alive.into()));
        if let Some(ack) = ack {
            stack.receive(&ack, &mut self.sockets, outbox, now);
        }
        stack.receive(frame, &mut self.sockets, outbox, now);
        self.has_node_closed |= self.tcp().state() == State::CloseWait;
        // A reset during the handshake makes a passive socket listen again.
        if self.tcp().is_listening() {
            self.abort();
        }
    }

    /// Gives up the handshake with the node, and returns the client, from which nothing was read yet.
    pub(crate) fn into_client(mut self) -> io::Result<Socket> {
        let client = self.host.try_clone()?;
        // The client is not to be reset.
        self.has_node_finished = true;
        Ok(client)
    }

    /// Resets both sides.
    pub(crate) fn abort(&mut self) {
        self.is_aborted = true;
        self.is_connecting = false;
        self.reset_at = None;
        self.tcp_mut().abort();
    }

    /// Moves data in both directions, as far as there is room.
    pub(crate) fn relay(&mut self, now: Duration) {
        if self.is_aborted {
            return;
        }
        let has_failed = self.reset_at.is_some() || self.ready.contains(EventSet::ERROR);
        if !has_failed && self.write_host().and_then(|()| self.read_host()).is_ok() {
            return;
        }
        if !self.is_outgoing {
            return self.abort();
        }
        // A server that refuses an upload responds and closes, and the unread rest turns that into a reset.
        let deadline = *self.reset_at.get_or_insert(now + LAST_OUTPUT_TIMEOUT);
        self.read_last_words();
        if self.tcp().send_queue() == 0 || now >= deadline {
            self.abort();
        }
    }

    /// Reads what a socket has received before its reset. Its end is not passed on as a proper one.
    fn read_last_words(&mut self) {
        let tcp: &mut tcp::Socket<'_> = self.sockets.get_mut(self.handle);
        while tcp.can_send()
            && matches!(tcp.send(|room| counted(self.host.read(room))), Ok(Ok(1..)))
        {}
    }

    fn write_host(&mut self) -> io::Result<()> {
        let tcp: &mut tcp::Socket<'_> = self.sockets.get_mut(self.handle);
        while tcp.can_recv() && self.ready.contains(EventSet::OUT) {
            let write = |data: &mut [u8]| counted(self.host.write(data));
            let Ok(written) = tcp.recv(write) else { break };
            if unless_blocked(written)?.is_none() {
                self.ready.remove(EventSet::OUT);
            }
        }
        if !self.has_node_finished && tcp.peek(0) == Err(RecvError::Finished) {
            self.has_node_finished = true;
            self.host.shutdown(Shutdown::Write)?;
        }
        Ok(())
    }

    fn read_host(&mut self) -> io::Result<()> {
        let tcp: &mut tcp::Socket<'_> = self.sockets.get_mut(self.handle);
        while !self.has_host_finished && tcp.can_send() && self.ready.contains(EventSet::IN) {
            let mut room_bytes = 0;
            let read = |room: &mut [u8]| {
                room_bytes = room.len();
                counted(self.host.read(room))
            };
            let Ok(count) = tcp.send(read) else { break };
            match unless_blocked(count)? {
                Some(0) => self.has_host_finished = true,
                // After a short read the socket is empty, except for an end that was already reported.
                Some(count) if count == room_bytes => {}
                Some(_) if self.ready.contains(EventSet::READ_HANG_UP) => {}
                Some(_) | None => self.ready.remove(EventSet::IN),
            }
        }
        // In LAST-ACK, smoltcp 0.14 ignores window updates.
        if self.has_host_finished && (tcp.state() != State::CloseWait || tcp.send_queue() == 0) {
            tcp.close();
        }
        Ok(())
    }

    /// Sends some segments to the node. The pacer must have room for one.
    pub(crate) fn transmit(&mut self, stack: &mut Stack, outbox: &mut Outbox, now: Duration) {
        if self.tcp().state() == State::TimeWait {
            // At this time the last acknowledgement is due, but not the end of TIME-WAIT, at which smoltcp
            // would discard what the host has not read yet.
            stack.transmit(&mut self.sockets, outbox, self.heard_at + ACK_DELAY);
            self.is_tcp_over = true;
            return;
        }
        for _ in 0..BURST_SEGMENTS {
            if !stack.transmit(&mut self.sockets, outbox, now) || !stack.pacer.has_room() {
                break;
            }
        }
    }

    /// When [`Connection::transmit`] is to be called.
    pub(crate) fn due(&self, stack: &mut Stack, now: Duration) -> Option<Duration> {
        match self.tcp().state() {
            _ if self.is_connecting || self.is_tcp_over => None,
            State::TimeWait => Some(now),
            _ => stack.due(&self.sockets, now).into_iter().chain(self.reset_at).min(),
        }
    }

    /// Whether the node has yet to answer the gateway's SYN.
    pub(crate) fn is_opening(&self) -> bool {
        self.tcp().state() == State::SynSent
    }

    /// Whether only the last acknowledgement or a reset is left to send.
    pub(crate) fn is_ending(&self) -> bool {
        !self.tcp().is_open()
    }

    /// Whether this SYN shows that the node has forgotten it, and the host has got all its data.
    pub(crate) fn is_replaced_by(&self, syn: TcpSeqNumber) -> bool {
        self.syn.is_some_and(|own| own != syn) && !self.tcp().can_recv()
    }

    /// Whether nothing is left to do on either side.
    pub(crate) fn is_over(&self) -> bool {
        // A host that still writes may never read, so it is told of a reset without delay.
        // But a node forgets a connection soon after its FIN, and a slow host must still get all before that.
        let is_writing = self.ready & (EventSet::IN | EventSet::READ_HANG_UP) == EventSet::IN;
        let may_read = self.has_host_finished || self.has_node_closed && !is_writing;
        let is_draining = self.tcp().can_recv() && may_read && !self.is_aborted;
        (self.is_tcp_over || self.tcp().remote_endpoint().is_none()) && !is_draining
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if !self.has_node_finished {
            // A reset, so that a truncated stream does not look complete. It is closed in any case.
            let _ = self.host.set_linger(Some(Duration::ZERO));
        }
    }
}

/// The result of a read or write, as smoltcp's buffers expect it.
fn counted(result: io::Result<usize>) -> (usize, io::Result<usize>) {
    (*result.as_ref().unwrap_or(&0), result)
}
