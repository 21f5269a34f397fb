//! The TCP/IP stack of one NIC, based on smoltcp: ARP, ping, UDP, and TCP connections in both directions.
//!
//! Frames are matched to connections by their addresses, and only connections with something to do are
//! visited, so the work does not grow with the number of connections. A SYN for a port on which the node
//! listens creates a connection. Above the maximum number of connections new clients are refused (RST), which
//! is better than an endless wait; but connections whose handshake is not completed make room for them.
//!
//! The work per call is bounded: received frames are processed in bursts. The use of buffers is bounded, too:
//! the stack holds few unprocessed frames and few replies, because otherwise no frames of other services
//! could be received.
//!
//! Ping and connections work with IPv4 and IPv6. The IPv6 address of the NIC is derived from its MAC
//! address.

mod buffers;
mod closing;
mod connection;
mod datagrams;
mod dhcp;
mod emitting;
mod neighbours;
mod opening;
mod receiving;
mod sharing;
mod streams;
mod tls;
mod too_big;
mod transplant;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::fmt;

use base::{IdMap, Instant, limits};
use pool::{Frame, Pool};
use smoltcp::iface::{Config as InterfaceConfig, Interface, SocketSet};
use smoltcp::time::Instant as SmolInstant;
use smoltcp::wire::{EthernetAddress, HardwareAddress, IpCidr, Ipv4Address, Ipv4Cidr};

use crate::addresses::Attachment;
use crate::device::FrameDevice;
use buffers::Buffers;
pub use buffers::LARGE_BUFFERS_BYTES;
pub use connection::CONNECTION_BYTES;
use connection::{Connection, Phase};
pub use datagrams::Datagram;
use datagrams::Datagrams;
pub use dhcp::{Flaw, Lease, ROUTES_MAX};
use neighbours::Neighbours;
pub use opening::{ConnectError, EPHEMERAL_PORTS};
pub use sharing::{Addressing, Ownership, concerns_all_stacks};
pub use tls::Need;

/// Stands for the ports of outgoing connections in [`HostStack::set_room`].
pub const OUTGOING: u16 = 0;

/// Configuration of the stack.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The MAC address of the NIC.
    pub mac: EthernetAddress,
    /// The IPv4 address of the node on this network; unspecified while it has none.
    pub address: Ipv4Address,
    /// The prefix length of the network.
    pub prefix: u8,
    /// The default gateway.
    pub gateway: Option<Ipv4Address>,
    /// The ports to listen on.
    pub ports: Vec<u16>,
    /// The MTU of the network.
    pub mtu: usize,
}

/// Identifies a client connection. IDs are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId(pub u64);

impl From<ConnectionId> for u64 {
    fn from(id: ConnectionId) -> u64 {
        id.0
    }
}

/// An event of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// A client has connected to this port.
    Accepted(ConnectionId, u16),
    /// A connection of [`HostStack::connect`] is established.
    Connected(ConnectionId),
    /// The connection is closed or could not be established, and its ID is no longer valid.
    Closed(ConnectionId),
}

/// Counters of the stack.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Received frames.
    pub received: u64,
    /// Transmitted frames.
    pub sent: u64,
    /// Accepted connections.
    pub accepted: u64,
    /// Replies that were dropped because the queue was full, and frames for whose reply no buffer was free.
    pub overrun: u64,
    /// Frames that were dropped because of an invalid IPv4 or TCP checksum. smoltcp verifies ICMP checksums
    /// itself, and does not report errors.
    pub bad_checksum: u64,
    /// Segments that have arrived before earlier data of their connection, which is late or lost.
    pub out_of_order: u64,
}

/// Connections and their buffers, as a limit or as the current usage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capacity {
    /// All connections, including those that are being opened. Each takes [`CONNECTION_BYTES`].
    pub connections: usize,
    /// What larger buffers add to that, in bytes: [`LARGE_BUFFERS_BYTES`] for a busy connection.
    pub buffer_bytes: usize,
}

impl Capacity {
    /// The limit of a new stack.
    pub const INITIAL: Capacity =
        Capacity { connections: 128, buffer_bytes: 128 * LARGE_BUFFERS_BYTES };
}

/// A local port, or all those of outgoing connections.
#[derive(Debug)]
struct Port {
    number: u16,
    /// Number of frames that its connections may still emit.
    room: usize,
    /// Number of its connections, including those that are being opened.
    connections: usize,
    /// Its connections that may have something to send. Invariant: a connection is here if it says so, and
    /// only once.
    queue: VecDeque<ConnectionId>,
}

/// The TCP/IP stack of one NIC.
pub struct HostStack {
    interface: Interface,
    device: FrameDevice,
    attachment: Option<Attachment>,
    neighbours: Neighbours,
    /// `None` if the NIC has no other stacks.
    ownership: Option<Ownership>,
    /// The ports on which the node listens, and the one that stands for outgoing connections.
    ports: Vec<Port>,
    /// Further ports on which it listens. They share the room of outgoing connections.
    other_ports: Vec<u16>,
    /// For frames that belong to no connection. Only the DHCP client has a socket here.
    no_sockets: SocketSet<'static>,
    dhcp: Option<Box<dhcp::Client>>,
    seed: u64,
    connections: IdMap<ConnectionId, Box<Connection>>,
    capacity: Capacity,
    /// The connections with more than small buffers.
    enlarged: BTreeSet<ConnectionId>,
    /// The memory that the enlarged connections have beyond small buffers, in bytes.
    buffer_bytes: usize,
    /// Where the search for enlarged connections with unused buffers continues.
    next_candidate: ConnectionId,
    /// The time of the last call that was told it.
    now: Instant,
    /// The connections by their addresses.
    addresses: BTreeMap<connection::PackedKey, ConnectionId>,
    /// Clients whose handshake is not completed, and dismissed ones, in the order of their arrival.
    unserved: BTreeSet<ConnectionId>,
    /// When connections have to be visited. A timer may be earlier than necessary.
    timers: BTreeSet<(Instant, ConnectionId)>,
    /// Connections that wait for the MAC address of a neighbour.
    unresolved: BTreeSet<ConnectionId>,
    /// Connections with unread data or room for waiting output, or whose end must be handled.
    news: BTreeSet<ConnectionId>,
    next_connection: u64,
    next_local_port: u16,
    datagrams: Datagrams,
    events: VecDeque<Event>,
    counters: Counters,
    /// Whether a connection has found no room since [`HostStack::take_refusal`].
    has_refused: bool,
    /// The memory of TLS, and whether there is more.
    session_bytes: usize,
    has_session_room: bool,
    /// See [`HostStack::poll_stalled`].
    stalled: Vec<ConnectionId>,
}

impl fmt::Debug for HostStack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key_of = |id| self.connections.get(id).map(|it| (id, it.key));
        let keys = Vec::from_iter(self.addresses.values().filter_map(key_of));
        f.debug_struct("HostStack").field("connections", &keys).finish_non_exhaustive()
    }
}

impl HostStack {
    /// Creates a stack with frame buffers from `pool`. The TCP sequence numbers depend on `seed`, so it must
    /// differ from node to node.
    pub fn new(config: Config, pool: Pool, seed: u64, now: Instant) -> HostStack {
        let mut device = FrameDevice::new(pool, config.mtu, None);
        let Config { mac, address, prefix, gateway, .. } = config;
        let attachment = Attachment { address, prefix, gateway };
        let interface = interface(mac, attachment, &mut device, seed, now);
        let ports = config.ports.into_iter().chain([OUTGOING]);
        HostStack {
            interface,
            device,
            attachment: Some(attachment).filter(|_| !address.is_unspecified()),
            ownership: None,
            neighbours: Neighbours::new(config.mac, config.address),
            ports: ports
                .map(|number| Port {
                    number,
                    room: usize::MAX,
                    connections: 0,
                    queue: VecDeque::new(),
                })
                .collect(),
            other_ports: Vec::new(),
            no_sockets: SocketSet::new(Vec::new()),
            dhcp: None,
            seed,
            connections: IdMap::default(),
            capacity: Capacity::INITIAL,
            enlarged: BTreeSet::new(),
            buffer_bytes: 0,
            next_candidate: ConnectionId(0),
            now,
            addresses: BTreeMap::new(),
            unserved: BTreeSet::new(),
            timers: BTreeSet::new(),
            unresolved: BTreeSet::new(),
            news: BTreeSet::new(),
            next_connection: 0,
            next_local_port: opening::first_local_port(seed),
            datagrams: Datagrams::default(),
            events: VecDeque::new(),
            counters: Counters::default(),
            has_refused: false,
            session_bytes: 0,
            has_session_room: true,
            stalled: Vec::new(),
        }
    }

    /// Gives the NIC another address, or none. Connections of the old one end by themselves.
    fn attach(&mut self, attachment: Option<Attachment>, now: Instant) {
        self.attachment = attachment;
        let attachment = attachment.unwrap_or(Attachment {
            address: Ipv4Address::UNSPECIFIED,
            prefix: 32,
            gateway: None,
        });
        let mac = self.neighbours.mac;
        self.interface =
            interface(mac, attachment, &mut self.device, self.seed ^ now.as_nanos(), now);
        self.neighbours = Neighbours::new(mac, attachment.address);
        if !attachment.address.is_unspecified() {
            self.neighbours.set(core::iter::empty());
        }
    }

    /// Queues a received frame. It is processed by [`HostStack::poll`], or immediately if the queue is full.
    pub fn handle_frame(&mut self, frame: Frame, now: Instant) {
        self.device.push_received(frame, false);
        if self.device.waiting() + self.device.outgoing.len() >= limits::STACK_FRAMES_MAX {
            self.poll(now);
        }
    }

    /// The current connections and buffers.
    pub fn usage(&self) -> Capacity {
        Capacity { connections: self.connections.len(), buffer_bytes: self.buffer_bytes }
    }

    /// Sets the maximum number of connections. Those that are open stay open. If their buffers are too
    /// large, each call reduces those of a few.
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.capacity = capacity;
        self.reclaim_excess();
    }

    /// Sets the maximum number of frames that the connections of each port may emit from now on; the
    /// remaining data stays in the sockets. Initially there is no limit. The ports of outgoing connections
    /// are [`OUTGOING`]. Replies to others have a small queue of their own.
    pub fn set_room(&mut self, of_port: impl Fn(u16) -> usize) {
        for port in &mut self.ports {
            port.room = of_port(port.number);
        }
        if !self.device.outgoing.is_empty() {
            self.charge_replies(0);
        }
    }

    /// Whether frames wait for [`HostStack::set_room`].
    pub fn is_short_of_room(&self) -> bool {
        self.ports.iter().any(|port| port.room == 0 && !port.queue.is_empty())
    }

    /// Sets the neighbours with known addresses, for which no address resolution is needed. At most
    /// [`limits::CLUSTER_NODES_MAX`] are used. After this call, the stack can also connect to itself.
    pub fn set_neighbours(
        &mut self,
        neighbours: impl Iterator<Item = (Ipv4Address, EthernetAddress)>,
    ) {
        self.neighbours.set(neighbours);
    }

    fn remove(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.remove(&id) else { return };
        self.addresses.remove(&connection.key.into());
        self.stalled.retain(|other| *other != id);
        self.ports[connection.port].connections -= 1;
        self.news.remove(&id);
        if let tls::Layer::Tls(tls) = &connection.layer {
            self.session_bytes -= tls.counted_bytes;
        }
        self.unresolved.remove(&id);
        self.unserved.remove(&id);
        if let Some(due) = connection.due {
            self.timers.remove(&(due, id));
        }
        if connection.is_queued {
            self.ports[connection.port].queue.retain(|other| *other != id);
        }
        self.count_buffers(id, connection.buffers, Buffers::SMALL);
        if matches!(connection.phase, Phase::Connecting | Phase::Open) {
            self.events.push_back(Event::Closed(id));
        }
    }

    /// A frame or a timer may have changed a connection: reports if it is established now, and makes sure
    /// that it is visited.
    fn note_progress(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let is_outgoing = connection.phase == Phase::Connecting;
        let has_session = connection.session().is_some_and(|it| !it.output().is_empty());
        connection.flush_session();
        if connection.has_opened() {
            self.unserved.remove(&id);
            if is_outgoing {
                self.events.push_back(Event::Connected(id));
            } else {
                self.counters.accepted += 1;
                self.events.push_back(Event::Accepted(id, connection.key.0));
            }
        }
        if has_session {
            self.count_session(id);
        }
        self.note_news(id);
        self.activate(id);
    }

    fn note_news(&mut self, id: ConnectionId) {
        let has_news = self.connections.get(&id).is_some_and(|connection| connection.has_news());
        if has_news {
            self.news.insert(id);
        } else {
            self.news.remove(&id);
        }
    }

    /// Makes [`HostStack::flush`] visit a connection.
    #[inline(always)]
    fn activate(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id)
            && !connection.is_queued
        {
            connection.is_queued = true;
            self.ports[connection.port].queue.push_back(id);
        }
    }

    #[inline(always)]
    fn has_work(&self, now: Instant) -> bool {
        self.device.waiting() > 0
            || self.ports.iter().any(|port| port.room > 0 && !port.queue.is_empty())
            || self.timers.first().is_some_and(|(due, _)| *due <= now)
    }

    /// The next outgoing frame. Those of connections to this NIC itself do not leave the stack.
    pub fn poll_transmit(&mut self) -> Option<Frame> {
        loop {
            let frame = self.device.poll_transmit()?.frame;
            self.counters.sent += 1;
            if !frame.starts_with(self.neighbours.mac.as_bytes()) {
                return Some(frame);
            }
            self.handle_frame(frame, self.now);
        }
    }

    /// The next event of a connection.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Whether there is nothing to poll or to send, and no pending event.
    pub fn is_at_rest(&self, now: Instant) -> bool {
        !self.has_work(now)
            && self.device.outgoing.is_empty()
            && self.events.is_empty()
            && self.stalled.is_empty()
            && self.datagrams.received.is_empty()
    }

    /// When [`HostStack::poll`] and [`HostStack::flush`] must be called: now, unless the stack is idle.
    pub fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let due = self.timers.first().map(|(due, _)| *due);
        if self.is_at_rest(now) { due } else { Some(now) }
    }

    /// Connections with unread data or room for waiting output, or whose end must be handled.
    pub fn with_news(&self) -> impl Iterator<Item = ConnectionId> {
        self.news.iter().copied()
    }

    /// All established connections.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionId> {
        let open = self.connections.iter().filter(|(_, it)| it.phase == Phase::Open);
        open.map(|(id, _)| *id)
    }

    /// The counters.
    pub fn counters(&self) -> Counters {
        Counters {
            overrun: self.counters.overrun + self.device.given_up(),
            bad_checksum: self.device.bad_checksums(),
            ..self.counters
        }
    }
}

fn interface(
    mac: EthernetAddress,
    at: Attachment,
    device: &mut FrameDevice,
    seed: u64,
    now: Instant,
) -> Interface {
    let mut config = InterfaceConfig::new(HardwareAddress::Ethernet(mac));
    config.random_seed = seed;
    let mut interface = Interface::new(config, device, smol_instant(now));
    interface.update_ip_addrs(|addresses| {
        let cidr = IpCidr::Ipv4(Ipv4Cidr::new(at.address, at.prefix.min(32)));
        addresses.push(cidr).expect("there is room for the first address");
        let cidr = IpCidr::Ipv6(neighbours::link_local(mac));
        addresses.push(cidr).expect("there is room for the second address");
    });
    if let Some(gateway) = at.gateway {
        let routes = interface.routes_mut();
        routes.add_default_ipv4_route(gateway).expect("there is room for the first route");
    }
    interface
}

fn smol_instant(now: Instant) -> SmolInstant {
    SmolInstant::from_micros(i64::try_from(now.as_micros()).unwrap_or(i64::MAX))
}
