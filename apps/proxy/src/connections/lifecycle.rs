//! What a connection does on its own: it waits for requests, moves the frames of HTTP/2, and closes.

use alloc::boxed::Box;

use base::Duration;
use base::limits::{
    PROXY_ADMISSION_WAIT_MS, PROXY_CLIENT_IDLE_MS, PROXY_CLIENTS_MAX, PROXY_HEAD_TIMEOUT_MS,
    PROXY_INSTANCE_IDLE_MS, PROXY_LINGER_MS, PROXY_PORTION_MAX_BYTES, PROXY_STREAMS_MAX,
};
use http1::Invalid;

use super::multiplexed::Multiplexed;
use super::serial::{Opening, PREFACE_HEAD};
use super::{Arrival, Connection, Connections, Demand, Io, Link, Peer, Phase};
use crate::schedule::{NEVER, Task};
use crate::tls::{self, Hello};
use crate::{Director, Entrance, Origin, PortUse, Termination};

const HEAD_TIMEOUT: Invalid = Invalid {
    status: 408,
    text: "The head of the request has not arrived in time: send it at once.",
};

/// What connections ask of the director.
pub(crate) trait Ports {
    fn port_use(&self, port: u16) -> PortUse;
    fn termination(&self, port: u16, server_name: Option<&str>) -> Option<Termination>;
}

impl<D: Director> Ports for D {
    fn port_use(&self, port: u16) -> PortUse {
        Director::port_use(self, port)
    }

    fn termination(&self, port: u16, server_name: Option<&str>) -> Option<Termination> {
        Director::termination(self, port, server_name)
    }
}

/// What follows a step of a connection.
enum Next {
    /// It waits for the network, or for its deadline.
    Wait,
    /// It has more to do.
    Again,
    /// A client wants something on the stream with this key.
    Serve(u32, Demand),
    /// Its next request has to wait for memory.
    Queue,
    Close,
    Remove,
}

impl Connections {
    /// Does a bounded part of a connection's work. After an arrival, there may be more to do at once.
    pub(crate) fn step(&mut self, index: u32, io: &mut Io, ports: &dyn Ports) -> Option<Arrival> {
        let task = Task::Connection(index);
        let connection = self.table.get_mut(index)?;
        let next = match (&connection.phase, connection.peer) {
            (Phase::Busy(_), _) => return None,
            (Phase::Multiplexed(_), _) => connection.multiplex(task, io),
            _ if connection.socket.is_closed => Next::Remove,
            (Phase::Closing, _) => connection.linger(io),
            (_, Peer::Instance(_)) if connection.is_fit(io) => Next::Wait,
            (_, Peer::Instance(_)) => Next::Close,
            (Phase::Accepted, _) if self.clients > PROXY_CLIENTS_MAX => Next::Remove,
            (Phase::Accepted, Peer::Client { port, .. }) => {
                connection.start(ports.port_use(port), io)
            }
            (Phase::Sniffing, _) => connection.sniff(io),
            (Phase::Hello, Peer::Client { port, .. }) => connection.await_hello(port, ports, io),
            (Phase::Handshake(_), _) => connection.await_handshake(io),
            (&Phase::Queued(ticket), _) => connection.await_memory(index, ticket, io),
            (Phase::Idle | Phase::Head, _) => connection.await_request(io),
        };
        let next = match next {
            Next::Wait if self.is_draining && connection.hasten(io.now) => Next::Again,
            next => next,
        };
        if matches!(next, Next::Serve(..)) && !matches!(connection.phase, Phase::Multiplexed(_)) {
            connection.phase = Phase::Busy(task);
        }
        connection.settle(io);
        match (next, connection.peer) {
            (Next::Wait, _) => io.schedule.wake_by(task, connection.deadline),
            (Next::Queue, _) => {
                let ticket = io.memory.join_queue(index);
                connection.enter(Phase::Queued(ticket), io.now, PROXY_ADMISSION_WAIT_MS);
                io.schedule.wake_by(task, connection.deadline);
            }
            (Next::Again, _) => io.schedule.wake(task),
            (Next::Serve(key, demand), Peer::Client { address, port }) => {
                let link = Link { connection: index, key };
                return Some(Arrival { link, client: address, port, demand });
            }
            (Next::Close, _) => self.close(index, io),
            (Next::Remove | Next::Serve(..), _) => self.remove(index, io),
        }
        None
    }

    /// Closes a connection that has no links, in good order.
    pub(super) fn close(&mut self, index: u32, io: &mut Io) {
        self.leave_pool(index);
        let Some(connection) = self.table.get_mut(index) else { return };
        if let Phase::Multiplexed(multiplexed) = &mut connection.phase {
            multiplexed.codec.go_away();
            connection.socket.send(io.network, multiplexed.codec.output());
        }
        connection.enter(Phase::Closing, io.now, PROXY_LINGER_MS);
        connection.serial.drop_input();
        connection.socket.finish(io.network);
        connection.settle(io);
        io.schedule.wake(Task::Connection(index));
    }
}

impl Connection {
    /// Whether an idle connection to an instance can take a request. Bytes that nobody has asked for would
    /// be mistaken for the response.
    pub(super) fn is_fit(&self, io: &mut Io) -> bool {
        io.now < self.deadline
            && !self.socket.is_at_end(io.network)
            && self.socket.peek(io.network).is_none()
    }

    fn start(&mut self, port_use: PortUse, io: &mut Io) -> Next {
        match port_use {
            PortUse::Tcp => Next::Serve(0, Demand::Connection(None)),
            PortUse::Tls => {
                self.enter(Phase::Hello, io.now, PROXY_HEAD_TIMEOUT_MS);
                Next::Again
            }
            PortUse::FrontDoor { is_encrypted } => {
                self.entrance = Entrance::FrontDoor;
                match is_encrypted {
                    true => self.enter(Phase::Hello, io.now, PROXY_HEAD_TIMEOUT_MS),
                    false => self.enter(Phase::Idle, io.now, PROXY_CLIENT_IDLE_MS),
                }
                Next::Again
            }
            PortUse::Mesh => {
                self.enter(Phase::Sniffing, io.now, PROXY_CLIENT_IDLE_MS);
                self.sniff(io)
            }
        }
    }

    fn sniff(&mut self, io: &mut Io) -> Next {
        match self.socket.peek(io.network) {
            Some(tls::HANDSHAKE_RECORD) => {
                self.enter(Phase::Hello, io.now, PROXY_HEAD_TIMEOUT_MS);
                Next::Again
            }
            Some(_) => {
                self.phase = Phase::Idle;
                self.await_request(io)
            }
            None => self.wait_or_close(io),
        }
    }

    fn wait_or_close(&self, io: &Io) -> Next {
        if io.now >= self.deadline || self.socket.is_at_end(io.network) {
            Next::Close
        } else {
            Next::Wait
        }
    }

    fn await_hello(&mut self, port: u16, ports: &dyn Ports, io: &mut Io) -> Next {
        match self.serial.read_hello(&self.socket, io.network) {
            Hello::Complete(name) => match ports.termination(port, name.as_deref()) {
                Some(termination) => {
                    io.network.accept_encrypted(
                        self.socket.id,
                        &self.serial.take_input(),
                        &termination,
                    );
                    self.phase = Phase::Handshake(Box::new(termination));
                    Next::Wait
                }
                // Only the port of the mesh chooses a service by the name.
                None if ports.port_use(port) != PortUse::Mesh => Next::Remove,
                None => Next::Serve(0, Demand::Connection(name)),
            },
            Hello::Incomplete => self.wait_or_close(io),
            Hello::Invalid => Next::Remove,
        }
    }

    fn await_handshake(&mut self, io: &mut Io) -> Next {
        match (&self.phase, io.network.origin(self.socket.id)) {
            (_, Origin::Handshaking) if io.now < self.deadline => Next::Wait,
            (Phase::Handshake(it), Origin::Encrypted(_) | Origin::Region) if !it.is_http => {
                Next::Serve(0, Demand::Connection(Some(it.host.clone())))
            }
            (_, Origin::Encrypted(_) | Origin::Region) => {
                self.enter(Phase::Idle, io.now, PROXY_CLIENT_IDLE_MS);
                Next::Again
            }
            _ => Next::Remove,
        }
    }

    fn await_request(&mut self, io: &mut Io) -> Next {
        self.socket.flush(io.network);
        if self.socket.has_backlog() {
            return if io.now >= self.deadline { Next::Remove } else { Next::Wait };
        }
        if matches!(self.phase, Phase::Idle)
            && io.memory.must_queue()
            && self.socket.peek(io.network).is_some()
        {
            return Next::Queue;
        }
        self.read_request(io)
    }

    fn await_memory(&mut self, index: u32, ticket: u64, io: &mut Io) -> Next {
        let has_turn = io.memory.next_in_queue() == Some(index);
        if !has_turn && io.now < self.deadline {
            return Next::Wait;
        }
        io.memory.leave_queue(ticket);
        self.enter(Phase::Idle, io.now, PROXY_CLIENT_IDLE_MS);
        match self.read_request(io) {
            Next::Serve(key, Demand::Request(request)) if !has_turn => {
                Next::Serve(key, Demand::Overdue(request))
            }
            next => next,
        }
    }

    fn read_request(&mut self, io: &mut Io) -> Next {
        let invalid = match self.serial.read_request(&self.socket, io) {
            Ok(Some(Opening::Request(request))) => {
                return Next::Serve(0, Demand::Request(Box::new(request)));
            }
            Ok(Some(Opening::EmptyLine)) if io.now >= self.deadline => return Next::Close,
            Ok(Some(Opening::EmptyLine)) => return Next::Again,
            Ok(Some(Opening::Preface)) => {
                let mut codec = http2::Connection::server_for(PROXY_STREAMS_MAX, io.head_max_bytes);
                codec.receive(PREFACE_HEAD, io.now);
                self.enter(
                    Phase::Multiplexed(Box::new(Multiplexed::new(codec))),
                    io.now,
                    PROXY_CLIENT_IDLE_MS,
                );
                return Next::Again;
            }
            Ok(None) if !self.serial.has_input() => return self.wait_or_close(io),
            Ok(None) => {
                if matches!(self.phase, Phase::Idle) {
                    self.enter(Phase::Head, io.now, PROXY_HEAD_TIMEOUT_MS);
                }
                if io.now < self.deadline {
                    return self.wait_or_close(io);
                }
                HEAD_TIMEOUT
            }
            Err(invalid) => invalid,
        };
        self.serial.drop_input();
        Next::Serve(0, Demand::Invalid(invalid))
    }

    fn linger(&mut self, io: &mut Io) -> Next {
        self.socket.flush(io.network);
        let mut discarded = 0;
        self.socket.receive(io.network, &mut |bytes| {
            let count = bytes.len().min(PROXY_PORTION_MAX_BYTES - discarded);
            discarded += count;
            count
        });
        match discarded {
            _ if io.now >= self.deadline => Next::Remove,
            PROXY_PORTION_MAX_BYTES => Next::Again,
            _ => Next::Wait,
        }
    }

    fn multiplex(&mut self, task: Task, io: &mut Io) -> Next {
        let is_client = self.is_client();
        let Phase::Multiplexed(multiplexed) = &mut self.phase else { return Next::Wait };
        let mut has_moved = false;
        let mut request = multiplexed.handle_events(task, io);
        if request.is_none() && self.socket.is_connected && !self.socket.is_closed {
            // Requests that have waited for the connection go out with its preface.
            if !core::mem::replace(&mut multiplexed.has_started, true) {
                multiplexed.wake_all(io);
                return Next::Again;
            }
            has_moved = multiplexed.transfer(&self.socket, is_client, task, io);
            request = multiplexed.handle_events(task, io);
        }
        if let Some((key, request)) = request {
            self.deadline = NEVER;
            return Next::Serve(key, Demand::Request(request));
        }
        let is_at_end = self.socket.is_at_end(io.network);
        if !multiplexed.is_unused() {
            // Without window updates and acknowledgements, the streams cannot go on.
            if is_at_end {
                self.socket.abort(io.network);
                multiplexed.wake_all(io);
            }
            self.deadline = NEVER;
            return if has_moved { Next::Again } else { Next::Wait };
        }
        if self.socket.is_closed || !self.socket.is_connected {
            return Next::Remove;
        }
        if self.deadline == NEVER {
            let idle_ms = if is_client { PROXY_CLIENT_IDLE_MS } else { PROXY_INSTANCE_IDLE_MS };
            self.deadline = io.now + Duration::from_millis(idle_ms);
        }
        if is_at_end || multiplexed.codec.is_draining() || io.now >= self.deadline {
            Next::Close
        } else if has_moved {
            Next::Again
        } else {
            Next::Wait
        }
    }
}
