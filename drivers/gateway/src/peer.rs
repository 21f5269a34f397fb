//! One run of a node: its listeners and connections. Dropping it closes the former and resets the latter.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use smoltcp::wire::TcpSeqNumber;
use socket2::Socket;
use vmm_sys_util::epoll::EventSet;

use crate::connection::Connection;
use crate::dns::Dns;
use crate::frames::{self, Content, Ports};
use crate::listeners::Listeners;
use crate::pacer::Backoff;
use crate::poller::{Poller, Token};
use crate::stack::Stack;
use crate::uplink::Outbox;
use crate::way_out::HostPorts;
use crate::{Node, Station};

/// Further clients wait in the kernel's backlog, so those of a paused node use up no descriptors.
const HANDSHAKES_MAX: usize = 64;
/// Exposed ports are served first, and leave the rest to the node's own.
const MOVABLE_MAX: usize = 48;
/// The last descriptors are for ports of nodes with fewer clients than [`FEW`], so that operators get in.
pub(crate) const RESERVE: usize = 16;
const FEW: usize = 4;
/// The gateway connects from the ports from this one up, in rotation.
const FIRST_PORT: u16 = 1_024;
/// Fewer than there are ports.
const CONNECTIONS_MAX: usize = 60_000;
/// How many connections to the host a node may have; further ones are refused.
const OUTGOING_MAX: usize = 4_096;
/// A node that sends nothing for this long after a SYN loses the clients that any node can serve.
const SILENT_AFTER: Duration = Duration::from_millis(500);

/// What all nodes share.
pub(crate) struct Shared {
    pub(crate) poller: Poller,
    pub(crate) outbox: Outbox,
    pub(crate) ports: HostPorts,
    /// The DNS server for their queries.
    pub(crate) resolver: Option<SocketAddr>,
    /// How many more connections the process has descriptors for.
    pub(crate) room: usize,
    /// When this iteration of the loop began.
    pub(crate) now: Duration,
}

pub(crate) struct Peer {
    id: u16,
    stack: Stack,
    /// Dropped first, so that its port is free when the TCP ports are.
    pub(crate) dns: Dns,
    pub(crate) listeners: Listeners,
    /// It has answered ARP, which a node does as soon as it accepts connections.
    is_up: bool,
    /// Set while the gateway waits for the node: for its boot, for room, or for the end of its silence.
    probes: Option<Backoff>,
    connections: BTreeMap<Ports, Connection>,
    /// Connections that had an event or a segment in this iteration.
    touched: BTreeSet<Ports>,
    /// Connections that have something to send now, and those that have later.
    sending: VecDeque<Ports>,
    timers: BTreeSet<(Duration, Ports)>,
    handshakes: BTreeSet<Ports>,
    /// The handshakes of clients that any node can serve.
    movable: BTreeSet<Ports>,
    /// When it counts as silent, unless a frame arrives.
    silent_at: Option<Duration>,
    is_silent: bool,
    outgoing: usize,
    last_port: u16,
}

impl Peer {
    pub(crate) fn new(own: Station, node: Node, shared: &Shared) -> Peer {
        // The node may still have connections of an earlier gateway, whose numbers should not be reused.
        let seed = RandomState::new().hash_one(node.id);
        Peer {
            id: node.id,
            stack: Stack::new(own, node.station, seed),
            dns: Dns::new(&node),
            listeners: Listeners::new(Token::Listeners(node.id), node.forwards),
            is_up: false,
            probes: Some(Backoff::for_boot(shared.now)),
            connections: BTreeMap::new(),
            touched: BTreeSet::new(),
            sending: VecDeque::new(),
            timers: BTreeSet::new(),
            handshakes: BTreeSet::new(),
            movable: BTreeSet::new(),
            silent_at: None,
            is_silent: false,
            outgoing: 0,
            last_port: seed as u16,
        }
    }

    pub(crate) fn mac(&self) -> [u8; 6] {
        self.stack.node.mac
    }

    pub(crate) fn descriptors(&self) -> usize {
        self.connections.len() + self.dns.queries()
    }

    /// Closes a port of the host, if it leads to this node.
    pub(crate) fn close(&mut self, host_port: u16) {
        self.listeners.close(host_port);
        self.dns.close(host_port);
    }

    pub(crate) fn is_up(&self) -> bool {
        self.is_up
    }

    /// Whether it is a good choice for a client that any node can serve.
    pub(crate) fn is_available(&self) -> bool {
        self.is_up && !self.is_silent && self.has_room() && self.movable.len() < MOVABLE_MAX
    }

    /// Connects a client that any node can serve.
    pub(crate) fn adopt(
        &mut self,
        client: Socket,
        port: u16,
        shared: &mut Shared,
    ) -> io::Result<()> {
        let ports = self.connect_in(client, port, shared)?;
        self.movable.insert(ports);
        Ok(())
    }

    /// Whether clients wait for it in vain, which another node could serve.
    pub(crate) fn has_stranded(&self) -> bool {
        self.is_silent && !self.movable.is_empty()
    }

    /// Gives up such a client. Returns it with the port that it wants.
    pub(crate) fn take_stranded(&mut self, poller: &Poller) -> Option<(Socket, u16)> {
        let ports = self.is_silent.then(|| self.movable.pop_first())??;
        self.handshakes.remove(&ports);
        let connection = self.remove(ports)?;
        let client = poller.remove(&connection.host).and_then(|()| connection.into_client());
        Some((client.ok()?, ports.node))
    }

    /// Ends its run. Returns the waiting clients that another node can serve, with the ports that they want.
    pub(crate) fn into_stranded(mut self, poller: &Poller) -> Vec<(Socket, u16)> {
        self.is_silent = true;
        (0..self.movable.len()).filter_map(|_| self.take_stranded(poller)).collect()
    }

    pub(crate) fn handle_events(&mut self, ports: Ports, events: EventSet) {
        if let Some(connection) = self.connections.get_mut(&ports) {
            connection.handle_events(events);
            self.touched.insert(ports);
        }
    }

    pub(crate) fn handle_frame(&mut self, frame: &[u8], shared: &mut Shared) {
        let unix_nanos = || vswitch::clock::since_1970().as_nanos() as u64;
        if let Some(reply) = notice::time::answer(self.stack.own.mac, frame, unix_nanos) {
            return shared.outbox.push(&reply);
        }
        let Some(content) = frames::classify(frame, self.stack.node, self.stack.own) else {
            return;
        };
        let now = shared.now;
        self.silent_at = None;
        self.is_silent = false;
        match content {
            Content::EchoReply(sequence) => {
                self.stack.handle_echo_reply(sequence, &mut shared.outbox);
                self.probes = None;
            }
            Content::EchoRequest => self.stack.receive_other(frame, &mut shared.outbox, now),
            Content::Arp => {
                self.stack.receive_other(frame, &mut shared.outbox, now);
                if !std::mem::replace(&mut self.is_up, true) {
                    self.dns.open(&shared.poller);
                    self.listeners.open(&shared.poller, now);
                }
            }
            Content::Datagram(ports, content) => {
                let resolver = shared.resolver.filter(|_| shared.room > 0);
                self.dns.handle_datagram(ports, content, resolver, &shared.poller, now);
            }
            // The ports alone identify a connection, so a second one with them is refused.
            Content::Segment { to, ports, .. }
                if self
                    .connections
                    .get(&ports)
                    .is_some_and(|it| it.other_machine.unwrap_or(self.stack.own.ip) != to) =>
            {
                self.stack.receive_other(frame, &mut shared.outbox, now)
            }
            Content::Segment { to, ports, syn, payload_bytes } => {
                if let Some(syn) = syn
                    && self.connections.get(&ports).is_some_and(|it| it.is_replaced_by(syn))
                {
                    self.remove(ports);
                }
                if let Some(connection) = self.connections.get_mut(&ports) {
                    let stack = &mut self.stack;
                    let outbox = &mut shared.outbox;
                    connection.handle_segment(frame, payload_bytes, stack, outbox, now);
                    self.touched.insert(ports);
                } else if syn
                    .is_none_or(|syn| self.connect_out(frame, syn, to, ports, shared).is_err())
                {
                    self.stack.receive_other(frame, &mut shared.outbox, now);
                }
            }
        }
    }

    fn connect_out(
        &mut self,
        frame: &[u8],
        syn: TcpSeqNumber,
        to: Ipv4Addr,
        ports: Ports,
        shared: &mut Shared,
    ) -> io::Result<()> {
        let wanted = SocketAddrV4::new(to, ports.gateway);
        let target = shared.ports.target(wanted, self.stack.own.ip, frames::is_forwarded(frame));
        let target = target
            .filter(|_| self.outgoing < OUTGOING_MAX)
            .ok_or(io::ErrorKind::ConnectionRefused)?;
        let stack = &mut self.stack;
        let outbox = &mut shared.outbox;
        let mut connection = Connection::outgoing(frame, target, stack, outbox, shared.now)?;
        connection.syn = Some(syn);
        connection.other_machine = Some(to).filter(|to| *to != self.stack.own.ip);
        self.add(ports, connection, shared)
    }

    /// Resets the node's connections to all other ports of the host.
    pub(crate) fn restrict(&mut self, allowed: &BTreeSet<u16>) {
        for (ports, connection) in &mut self.connections {
            if connection.is_outgoing
                && connection.other_machine.is_none()
                && !allowed.contains(&ports.gateway)
            {
                connection.abort();
                self.touched.insert(*ports);
            }
        }
    }

    /// Does what follows from the events and frames of this iteration, and from the time.
    pub(crate) fn work(&mut self, shared: &mut Shared) {
        let now = shared.now;
        self.is_silent |= self.silent_at.take_if(|at| *at <= now).is_some();
        self.accept(shared);
        self.dns.work(&mut self.stack, &mut shared.outbox, now);
        let expired = self.timers.iter().take_while(|(due, _)| *due <= now);
        self.touched.extend(expired.map(|(_, ports)| *ports));
        while let Some(ports) = self.touched.pop_first() {
            self.visit(ports, now);
        }
        for _ in 0..self.sending.len() {
            let Some(ports) = self.sending.pop_front_if(|_| self.stack.pacer.has_room()) else {
                break;
            };
            let Some(connection) = self.connections.get_mut(&ports) else { continue };
            // Otherwise the entry is that of an earlier connection with these ports.
            if std::mem::take(&mut connection.is_queued) {
                connection.transmit(&mut self.stack, &mut shared.outbox, now);
                self.visit(ports, now);
            }
        }
        if !self.is_silent && !self.movable.is_empty() {
            // It may have fallen silent after its last frame, with handshakes left over.
            self.silent_at.get_or_insert(now + SILENT_AFTER);
        }
        self.probe(shared);
    }

    /// When [`Peer::work`] is due without any event.
    pub(crate) fn due(&self) -> Option<Duration> {
        let can_send = !self.sending.is_empty() && self.stack.pacer.has_room();
        if can_send || self.can_accept() || !self.touched.is_empty() {
            return Some(Duration::ZERO);
        }
        let timer = self.timers.first().map(|(due, _)| *due);
        let probe = self.probes.map(|probes| probes.due);
        let dns = self.dns.due(&self.stack);
        [timer, probe, dns, self.silent_at, self.listeners.retry_at].into_iter().flatten().min()
    }

    fn probe(&mut self, shared: &mut Shared) {
        if self.is_up && !self.is_silent && self.stack.pacer.has_room() {
            self.probes = None;
        } else if self.probes.get_or_insert(Backoff::for_room(shared.now)).fire(shared.now) {
            match self.is_up {
                true => self.stack.ping(&mut shared.outbox),
                false => self.stack.probe(&mut shared.outbox),
            }
        }
    }

    fn can_accept(&self) -> bool {
        self.listeners.is_readable && self.has_room()
    }

    fn has_room(&self) -> bool {
        self.handshakes.len() < HANDSHAKES_MAX && self.connections.len() < CONNECTIONS_MAX
    }

    fn accept(&mut self, shared: &mut Shared) {
        self.listeners.retry_if_due(&shared.poller, shared.now);
        while self.can_accept()
            && let Some((client, node_port)) = self.listeners.accept(shared.now)
        {
            if let Err(error) = self.connect_in(client, node_port, shared) {
                self.listeners.complain(format_args!("a client was reset: {error}"), shared.now);
                // Clients that retry at once must not keep this loop busy.
                break;
            }
        }
    }

    fn connect_in(&mut self, client: Socket, port: u16, shared: &mut Shared) -> io::Result<Ports> {
        let ports = self.free_ports(port);
        let connection = Connection::incoming(client, ports, &mut self.stack)?;
        self.add(ports, connection, shared)?;
        self.handshakes.insert(ports);
        Ok(ports)
    }

    fn free_ports(&mut self, node: u16) -> Ports {
        loop {
            self.last_port = self.last_port.wrapping_add(1).max(FIRST_PORT);
            let ports = Ports { gateway: self.last_port, node };
            if !self.connections.contains_key(&ports) {
                return ports;
            }
        }
    }

    fn add(&mut self, ports: Ports, connection: Connection, shared: &mut Shared) -> io::Result<()> {
        let is_rare =
            || self.connections.keys().filter(|it| it.node == ports.node).nth(FEW - 1).is_none();
        if shared.room <= RESERVE && (shared.room == 0 || connection.is_outgoing || !is_rare()) {
            return Err(io::Error::other("too many connections; raise 'ulimit -Hn'"));
        }
        shared.room -= 1;
        shared.poller.add(&connection.host, Token::Connection(self.id, ports))?;
        self.outgoing += usize::from(connection.is_outgoing);
        self.connections.insert(ports, connection);
        self.touched.insert(ports);
        Ok(())
    }

    fn remove(&mut self, ports: Ports) -> Option<Connection> {
        let connection = self.connections.remove(&ports)?;
        self.outgoing -= usize::from(connection.is_outgoing);
        if let Some(due) = connection.timer {
            self.timers.remove(&(due, ports));
        }
        Some(connection)
    }

    /// Moves the data of a connection, and then queues it, sets its timer or removes it.
    fn visit(&mut self, ports: Ports, now: Duration) {
        let Some(connection) = self.connections.get_mut(&ports) else { return };
        connection.relay(now);
        if let Some(due) = connection.timer.take() {
            self.timers.remove(&(due, ports));
        }
        if !connection.is_opening() && self.handshakes.remove(&ports) {
            self.movable.remove(&ports);
        }
        if connection.is_over() {
            self.remove(ports);
            return;
        }
        match connection.due(&mut self.stack, now) {
            Some(due) if due > now => {
                connection.timer = Some(due);
                self.timers.insert((due, ports));
            }
            Some(_) if !connection.is_queued => {
                connection.is_queued = true;
                // When a crowd leaves, the node can forget each client before it hears of many more.
                match connection.is_ending() {
                    true => self.sending.push_front(ports),
                    false => self.sending.push_back(ports),
                }
            }
            Some(_) | None => {}
        }
    }
}
