//! All connections, to clients and to instances.
//!
//! A connection is a task of its own while it waits for a request, lies in the pool or closes (`lifecycle`).
//! An exchange uses it through a [`Link`], whatever its protocol is (`link`). It stays in the table until all
//! of its links are released, even if the network has closed it.

mod crowding;
pub(crate) mod draining;
mod lifecycle;
mod link;
mod multiplexed;
mod pool;
mod serial;
mod socket;
mod throttle;
mod waiting;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::limits::PROXY_HEAD_TIMEOUT_MS;
use base::{Duration, Instant};
use http1::{Invalid, Request};

use crate::memory::{Account, MODEST_BYTES, Memory};
use crate::schedule::{Schedule, Task};
use crate::slab::Slab;
use crate::{Entrance, Network, StreamId, Target};
use multiplexed::Multiplexed;
use serial::Serial;
use socket::Socket;

pub(crate) use link::{Link, Release};
pub(crate) use pool::Reuse;
pub(crate) use waiting::{Access, Grant, Priority};

/// What connections and exchanges need to do their work.
pub(crate) struct Io<'a> {
    pub network: &'a mut dyn Network,
    pub schedule: &'a mut Schedule,
    pub memory: &'a mut Memory,
    /// Where a head and its body are put together for one send.
    pub staging: &'a mut Vec<u8>,
    /// The limit of a head whose service is not known yet.
    pub head_max_bytes: usize,
    pub now: Instant,
}

/// Something that a client wants. Its link must be released.
pub(crate) struct Arrival {
    pub link: Link,
    pub client: SocketAddr,
    pub port: u16,
    pub demand: Demand,
}

/// Requests are boxed because they pass through many hands.
pub(crate) enum Demand {
    Request(Box<Request>),
    /// A request that has waited for memory in vain.
    Overdue(Box<Request>),
    /// A TCP connection, with the server name of its TLS handshake.
    Connection(Option<String>),
    Invalid(Invalid),
}

#[derive(Clone, Copy)]
enum Peer {
    Client { address: SocketAddr, port: u16 },
    Instance(Target),
}

enum Phase {
    /// The use of the port is not known yet.
    Accepted,
    /// The first byte will show the protocol.
    Sniffing,
    /// A TLS ClientHello is arriving.
    Hello,
    /// The network shakes hands with the client.
    Handshake(Box<crate::Termination>),
    /// Between two exchanges.
    Idle,
    /// A request lies unread until there is memory for it. It has this ticket in the queue.
    Queued(u64),
    /// The head of a request is arriving.
    Head,
    /// This task uses the connection.
    Busy(Task),
    Multiplexed(Box<Multiplexed>),
    /// We have sent everything, and discard what arrives: a reset could destroy the last response.
    Closing,
}

struct Connection {
    socket: Socket,
    peer: Peer,
    /// For a client.
    entrance: Entrance,
    phase: Phase,
    /// Unused in [`Phase::Multiplexed`].
    serial: Serial,
    deadline: Instant,
    account: Account,
    /// Whether it counts in [`Connections::idle`].
    is_idle: bool,
    /// Whether it must not return to the pool.
    is_retired: bool,
}

impl Connection {
    fn is_client(&self) -> bool {
        matches!(self.peer, Peer::Client { .. })
    }

    fn enter(&mut self, phase: Phase, now: Instant, timeout_ms: u64) {
        self.phase = phase;
        self.deadline = now + Duration::from_millis(timeout_ms);
    }

    fn buffer_bytes(&self) -> usize {
        let multiplexed_bytes = match &self.phase {
            Phase::Multiplexed(multiplexed) => multiplexed.memory_bytes(),
            _ => 0,
        };
        self.socket.memory_bytes() + self.serial.memory_bytes() + multiplexed_bytes
    }

    /// Whether it holds memory that only its client can free.
    fn is_burden(&self) -> bool {
        self.is_client()
            && !self.socket.is_closed
            && match &self.phase {
                Phase::Multiplexed(multiplexed) => {
                    let is_large = self.account.bytes() > IDLE_HTTP2_BYTES;
                    is_large && (multiplexed.is_unused() || !multiplexed.codec.output().is_empty())
                }
                _ => self.serial.has_input() || self.socket.memory_bytes() > MODEST_BYTES,
            }
    }

    /// Brings its account up to date.
    fn settle(&mut self, io: &mut Io) {
        // A request that is partly read cannot wait any more, so its memory is set aside.
        let reserved = if matches!(self.phase, Phase::Head) { io.memory.request_bytes } else { 0 };
        let bytes = RECORD_BYTES + self.buffer_bytes() + reserved;
        io.memory.charge(&mut self.account, bytes);
        if self.is_burden() {
            io.memory.blame(&mut self.account, io.now);
        } else {
            io.memory.excuse(&mut self.account);
        }
    }

    /// The task that reacts to the network.
    fn reader(&self, index: u32) -> Task {
        if let Phase::Busy(owner) = self.phase { owner } else { Task::Connection(index) }
    }
}

/// A connection in HTTP/2 is no burden up to this size, which it needs without any buffers.
const IDLE_HTTP2_BYTES: usize = 2 * 1_024;

/// The size of a connection, and of its entry in the index.
const RECORD_BYTES: usize = size_of::<Connection>() + 2 * size_of::<(StreamId, u32)>();

pub(crate) struct Connections {
    table: Slab<Connection>,
    by_stream: BTreeMap<StreamId, u32>,
    /// The connections that may take a request, the newest last: idle ones, and all that speak HTTP/2.
    pools: BTreeMap<Target, Vec<u32>>,
    queue: waiting::Queue,
    is_draining: bool,
    /// Whether there is hardly any room for more clients.
    pub is_crowded: bool,
    /// The connection that was last looked at to make room.
    candidate: u32,
    /// How many belong to clients.
    pub clients: usize,
    /// How many connections to instances have no request.
    pub idle: usize,
    /// How many clients have closed their side before the response, and are taken to be still listening.
    pub half_closed: usize,
    /// How many were accepted since the start.
    pub accepted_total: u64,
    /// How many were opened.
    pub opened_total: u64,
}

impl Connections {
    pub(crate) fn new() -> Connections {
        Connections {
            table: Slab::new(),
            by_stream: BTreeMap::new(),
            pools: BTreeMap::new(),
            queue: waiting::Queue::default(),
            is_draining: false,
            is_crowded: false,
            candidate: 0,
            clients: 0,
            idle: 0,
            half_closed: 0,
            accepted_total: 0,
            opened_total: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.table.len()
    }

    fn insert(&mut self, socket: Socket, peer: Peer, phase: Phase, deadline: Instant) -> u32 {
        let index = self.table.reserve();
        self.by_stream.insert(socket.id, index);
        let serial = Serial::new();
        let account = Account::new(Task::Connection(index));
        let connection = Connection {
            socket,
            peer,
            entrance: Entrance::Mesh,
            phase,
            serial,
            deadline,
            account,
            is_idle: false,
            is_retired: false,
        };
        self.table.put(index, Box::new(connection));
        index
    }

    /// Forgets a connection that has no links, and resets it unless it is closed.
    fn remove(&mut self, index: u32, io: &mut Io) {
        self.leave_pool(index);
        let Some(mut connection) = self.table.take(index) else { return };
        self.table.free(index);
        self.by_stream.remove(&connection.socket.id);
        self.clients -= usize::from(connection.is_client());
        connection.socket.abort(io.network);
        io.memory.close(&mut connection.account);
        if let Phase::Queued(ticket) = connection.phase {
            io.memory.leave_queue(ticket);
        }
        self.queue.note_room();
    }

    /// Notes a new connection of a client, and returns the task to wake.
    pub(crate) fn note_accepted(
        &mut self,
        id: StreamId,
        port: u16,
        address: SocketAddr,
        now: Instant,
    ) -> Task {
        self.clients += 1;
        self.accepted_total += 1;
        let deadline = now + Duration::from_millis(PROXY_HEAD_TIMEOUT_MS);
        let peer = Peer::Client { address, port };
        Task::Connection(self.insert(Socket::accepted(id), peer, Phase::Accepted, deadline))
    }

    /// Notes what the network has reported, and returns the task to wake.
    pub(crate) fn note(&mut self, id: StreamId, report: Report) -> Option<Task> {
        if matches!(report, Report::Closed) {
            self.queue.note_room();
        }
        let index = *self.by_stream.get(&id)?;
        let connection = self.table.get_mut(index)?;
        match report {
            Report::Connected => connection.socket.is_connected = true,
            Report::Ready => {}
            Report::Closed => connection.socket.is_closed = true,
        }
        Some(connection.reader(index))
    }

    /// Resets a client's connection to free its buffers.
    pub(crate) fn evict(&mut self, index: u32, io: &mut Io) {
        let Some(connection) = self.table.get_mut(index) else { return };
        connection.socket.abort(io.network);
        connection.serial.drop_input();
        if let Phase::Multiplexed(multiplexed) = &mut connection.phase {
            // The memory must be free before the next victim is chosen.
            multiplexed.codec = http2::Connection::server();
        }
        connection.settle(io);
        match &connection.phase {
            Phase::Busy(owner) => io.schedule.wake(*owner),
            Phase::Multiplexed(multiplexed) if !multiplexed.is_unused() => multiplexed.wake_all(io),
            _ => self.remove(index, io),
        }
    }

    /// The size of the tables. The connections themselves are charged to the budget.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.table.memory_bytes()
            + self.queue.memory_bytes()
            + self.pools.len() * 2 * size_of::<(Target, Vec<u32>)>()
    }

    /// Checks that the tables agree, and returns what all connections are charged.
    pub(crate) fn check_invariants(&self) -> usize {
        let mut clients = 0;
        let mut idle = 0;
        let mut bytes = 0;
        for (index, connection) in self.table.iter() {
            assert!(self.by_stream.get(&connection.socket.id) == Some(&index));
            match &connection.phase {
                Phase::Multiplexed(multiplexed) => multiplexed.codec.check_invariants(),
                Phase::Idle | Phase::Queued(_) => assert!(connection.serial.memory_bytes() == 0),
                _ => {}
            }
            clients += usize::from(connection.is_client());
            idle += usize::from(connection.is_idle);
            bytes += connection.account.bytes();
        }
        assert!(
            self.by_stream.len() == self.table.len()
                && (clients, idle) == (self.clients, self.idle)
        );
        for index in self.pools.values().flatten() {
            let phase = self.table.get(*index).map(|connection| &connection.phase);
            assert!(matches!(phase, Some(Phase::Idle | Phase::Multiplexed(_))));
        }
        bytes
    }
}

/// What the network says about a stream.
#[derive(Clone, Copy)]
pub(crate) enum Report {
    Connected,
    Ready,
    Closed,
}
