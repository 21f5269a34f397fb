//! The event loop, and the handle through which other threads control it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use vmm_sys_util::eventfd::{EFD_CLOEXEC, EFD_NONBLOCK, EventFd};
use vswitch::clock::Clock;

use crate::exposed::Exposed;
use crate::peer::{Peer, RESERVE, Shared};
use crate::poller::{Poller, Token};
use crate::uplink::{Outbox, Port, Uplink};
use crate::way_out::HostPorts;
use crate::{Forward, Node, Station, frames};

/// The wait for a switch whose socket is full. That is rare, whereas `epoll` would report each of its reads.
const SEND_AGAIN_AFTER: Duration = Duration::from_millis(1);

#[derive(Debug)]
enum Command {
    Plug(Port),
    Attach(Node),
    Detach(u16),
    Allow(BTreeSet<u16>),
    Expose(Vec<Forward>),
    Close(u16),
    ResolveWith(SocketAddr),
    Stop,
}

/// A command, and a channel that is closed when it has been carried out.
type Request = (Command, mpsc::Sender<()>);

/// Controls a running gateway. Each call returns when it has taken effect. Dropping it stops the gateway.
#[derive(Debug)]
pub struct Handle {
    requests: mpsc::Sender<Request>,
    waker: Arc<EventFd>,
}

impl Handle {
    /// Connects the gateway to the network, in place of an earlier port. Connections survive the change.
    pub fn plug(&self, port: Port) {
        self.execute(Command::Plug(port));
    }

    /// A node has started, or started again. Its ports open as soon as it answers on the network.
    pub fn attach(&self, node: Node) {
        self.execute(Command::Attach(node));
    }

    /// A node is gone: closes its ports and resets its connections. Clients of exposed ports that it has
    /// not answered yet go to other nodes.
    pub fn detach(&self, id: u16) {
        self.execute(Command::Detach(id));
    }

    /// Sets the loopback ports of the host to which nodes may connect, and resets connections to others.
    pub fn allow(&self, ports: BTreeSet<u16>) {
        self.execute(Command::Allow(ports));
    }

    /// Sets the ports of the host that lead to any node. A port that is in use is opened when it becomes
    /// free. Established connections are not affected.
    pub fn expose(&self, forwards: Vec<Forward>) {
        self.execute(Command::Expose(forwards));
    }

    /// Closes a port of the host that leads to one node. Established connections are not affected.
    pub fn close(&self, host_port: u16) {
        self.execute(Command::Close(host_port));
    }

    /// Sets the DNS server that gets the queries of nodes. Until then they are dropped.
    pub fn resolve_with(&self, server: SocketAddr) {
        self.execute(Command::ResolveWith(server));
    }

    fn execute(&self, command: Command) {
        let _ = self.submit(command).recv();
    }

    fn submit(&self, command: Command) -> mpsc::Receiver<()> {
        let (done, completion) = mpsc::channel();
        // These only fail if the gateway has ended, which `Gateway::run` reports.
        let _ = self.requests.send((command, done));
        let _ = self.waker.write(1);
        completion
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.submit(Command::Stop);
    }
}

/// A gateway. See the documentation of the crate.
pub struct Gateway {
    station: Station,
    connections_max: usize,
    uplink: Option<Uplink>,
    peers: BTreeMap<u16, Peer>,
    exposed: Exposed,
    shared: Shared,
    clock: Clock,
    requests: mpsc::Receiver<Request>,
    /// Kept open, so that the last event of a dropped handle is not lost.
    _waker: Arc<EventFd>,
}

impl Gateway {
    /// A gateway with these addresses, without network, nodes and allowed ports. Each connection takes a
    /// descriptor; those beyond `connections_max` are reset, so that the rest of the process keeps working.
    /// Ports that have hardly any connections share 16 more.
    ///
    /// # Errors
    /// If the process is out of descriptors.
    pub fn new(station: Station, connections_max: usize) -> io::Result<(Gateway, Handle)> {
        let poller = Poller::new()?;
        let waker = Arc::new(EventFd::new(EFD_NONBLOCK | EFD_CLOEXEC)?);
        poller.add(&waker, Token::Commands)?;
        let (sender, requests) = mpsc::channel();
        let outbox = Outbox::default();
        let allowed = BTreeSet::new();
        let gateway = Gateway {
            station,
            connections_max,
            uplink: None,
            peers: BTreeMap::new(),
            exposed: Exposed::new(),
            shared: Shared {
                poller,
                outbox,
                ports: HostPorts { allowed, ..HostPorts::default() },
                resolver: None,
                room: 0,
                now: Duration::ZERO,
            },
            clock: Clock::start(),
            requests,
            _waker: waker.clone(),
        };
        Ok((gateway, Handle { requests: sender, waker }))
    }

    /// Runs until its handle is dropped.
    ///
    /// # Errors
    /// If `epoll` fails.
    pub fn run(mut self) -> io::Result<()> {
        loop {
            self.wait()?;
            let open: usize = self.peers.values().map(Peer::descriptors).sum();
            self.shared.room = (self.connections_max + RESERVE).saturating_sub(open);
            let received = self.receive();
            self.exposed.work(&mut self.peers, &mut self.shared);
            self.peers.values_mut().for_each(|peer| peer.work(&mut self.shared));
            if let Err(error) = received.and_then(|()| self.send()) {
                log::warn!("the gateway has lost the network: {error}");
                self.uplink = None;
            }
            // Last, so that the final replies of a node reach its clients before it is detached.
            while let Ok((command, _done)) = self.requests.try_recv() {
                match command {
                    Command::Plug(port) => self.plug(port)?,
                    Command::Attach(node) => {
                        self.detach(node.id);
                        self.shared
                            .ports
                            .inward
                            .extend(node.forwards.iter().map(|it| it.host_port));
                        self.peers.insert(node.id, Peer::new(self.station, node, &self.shared));
                    }
                    Command::Detach(id) => self.detach(id),
                    Command::Allow(ports) => {
                        self.peers.values_mut().for_each(|peer| peer.restrict(&ports));
                        self.shared.ports.allowed = ports;
                    }
                    Command::Expose(forwards) => {
                        self.shared.ports.exposed =
                            forwards.iter().map(|it| it.host_port).collect();
                        self.exposed.set(forwards, &self.shared);
                    }
                    Command::Close(port) => {
                        self.peers.values_mut().for_each(|peer| peer.close(port));
                    }
                    Command::ResolveWith(server) => self.shared.resolver = Some(server),
                    Command::Stop => return Ok(()),
                }
            }
        }
    }

    fn detach(&mut self, id: u16) {
        if let Some(peer) = self.peers.remove(&id) {
            self.exposed.orphans.extend(peer.into_stranded(&self.shared.poller));
        }
    }

    fn plug(&mut self, port: Port) -> io::Result<()> {
        // It may begin in the middle of a frame.
        self.shared.outbox.clear();
        self.uplink = Some(Uplink::new(port, &self.shared.poller)?);
        Ok(())
    }

    fn timeout(&self) -> Option<Duration> {
        if self.uplink.as_ref().is_some_and(|uplink| uplink.is_readable) {
            return Some(Duration::ZERO);
        }
        let due =
            self.peers.values().filter_map(Peer::due).chain(self.exposed.due(&self.peers)).min();
        let unsent = (!self.shared.outbox.is_empty()).then_some(SEND_AGAIN_AFTER);
        due.map(|due| due.saturating_sub(self.clock.now())).into_iter().chain(unsent).min()
    }

    /// Waits for events, and records them with their sources.
    fn wait(&mut self) -> io::Result<()> {
        let timeout = self.timeout();
        for (token, events) in self.shared.poller.wait(timeout)? {
            match token {
                Token::Commands => {}
                Token::Uplink => {
                    if let Some(uplink) = &mut self.uplink {
                        uplink.is_readable = true;
                    }
                }
                Token::Listeners(node) => {
                    self.peers.entry(node).and_modify(|peer| peer.listeners.is_readable = true);
                }
                Token::Dns(node) => {
                    self.peers.entry(node).and_modify(|peer| peer.dns.is_readable = true);
                }
                Token::Exposed => self.exposed.listeners.is_readable = true,
                Token::Connection(node, ports) => {
                    self.peers.entry(node).and_modify(|peer| peer.handle_events(ports, events));
                }
            }
        }
        self.shared.now = self.clock.now();
        Ok(())
    }

    fn receive(&mut self) -> io::Result<()> {
        let Some(uplink) = &mut self.uplink else { return Ok(()) };
        uplink.receive(|frame| {
            let source = frames::source(frame);
            if let Some(peer) = self.peers.values_mut().find(|peer| Some(peer.mac()) == source) {
                peer.handle_frame(frame, &mut self.shared);
            }
        })
    }

    fn send(&mut self) -> io::Result<()> {
        match &mut self.uplink {
            Some(uplink) => uplink.send(&mut self.shared.outbox)?,
            None => self.shared.outbox.clear(),
        }
        Ok(())
    }
}
