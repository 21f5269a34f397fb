//! The proxy's interface, and the loop in which connections and exchanges take turns.
//!
//! An exchange is a request with its response, or a relayed connection. It is created in `admission`, waits
//! for its turn in `sharing`, gets its attempts in `attempts`, moves its bodies in `transfer`, and is timed
//! and ended in `progress` and `presence`.

mod admission;
mod attempts;
mod exchange;
mod presence;
mod progress;
mod sharing;
mod transfer;
mod upload;

use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::limits::{PROXY_HEAD_MAX_BYTES, PROXY_QUEUE_RETRY_MS};
use base::{Duration, Instant};

use crate::connections::{Connections, Io, Priority, Report};
use crate::date::Calendar;
use crate::local::Style;
use crate::memory::{Level, Memory};
use crate::schedule::{Schedule, Task};
use crate::shares::Shares;
use crate::slab::Slab;
use crate::{
    Director, Failure, Network, Plan, RequestHead, Resource, Shortage, StreamId, Tenant, Usage,
};
use exchange::{Exchange, Kind, Stage};
use presence::Presence;
use upload::Upload;

/// How many tasks get a turn in one call of [`Proxy::work`].
const TURNS_MAX: usize = 128;

/// How many requests of one connection are admitted in one turn.
const ARRIVALS_MAX: usize = 16;

/// How many slow clients are dropped before one turn.
const EVICTIONS_MAX: usize = 8;

/// The settings of a proxy.
#[derive(Clone, Debug)]
pub struct Config {
    /// The budget for connections, requests and their buffers.
    pub memory_bytes: usize,
    /// This node's pseudonym in `Via`. Loops are found by counting those that begin with `coterie`.
    pub via: String,
}

/// What a proxy is doing, and what it has done since its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// Connections of clients.
    pub client_connections: usize,
    /// Connections to instances, including idle ones.
    pub instance_connections: usize,
    /// Connections to instances that wait for a request.
    pub idle_connections: usize,
    /// Requests and relayed connections in progress.
    pub requests: usize,
    /// The part of [`Config::memory_bytes`] that is in use.
    pub used_bytes: usize,
    /// Connections that clients have opened.
    pub accepted_total: u64,
    /// Connections to instances that the proxy has tried to open.
    pub opened_total: u64,
    /// Requests that the director has seen, including mirrors and local ones.
    pub requests_total: u64,
    /// Requests that were rejected before routing as invalid, too large or too slow.
    pub invalid_total: u64,
    /// Requests that were rejected before routing for lack of memory.
    pub overloaded_total: u64,
    /// Requests that were rejected before routing because they are in a loop.
    pub loops_total: u64,
    /// Requests that were sent again because a pooled connection had ended.
    pub resent_total: u64,
    /// Slow clients and requests that were dropped for lack of memory.
    pub evicted_total: u64,
}

impl core::ops::Add for Status {
    type Output = Status;

    fn add(self, other: Status) -> Status {
        Status {
            client_connections: self.client_connections + other.client_connections,
            instance_connections: self.instance_connections + other.instance_connections,
            idle_connections: self.idle_connections + other.idle_connections,
            requests: self.requests + other.requests,
            used_bytes: self.used_bytes + other.used_bytes,
            accepted_total: self.accepted_total + other.accepted_total,
            opened_total: self.opened_total + other.opened_total,
            requests_total: self.requests_total + other.requests_total,
            invalid_total: self.invalid_total + other.invalid_total,
            overloaded_total: self.overloaded_total + other.overloaded_total,
            loops_total: self.loops_total + other.loops_total,
            resent_total: self.resent_total + other.resent_total,
            evicted_total: self.evicted_total + other.evicted_total,
        }
    }
}

/// The data plane. The `handle_` methods only take notes, and [`Proxy::work`] acts on them.
pub struct Proxy<D: Director> {
    via: String,
    connections: Connections,
    exchanges: Slab<Exchange<D>>,
    schedule: Schedule,
    memory: Memory,
    shares: Shares,
    calendar: Calendar,
    head_max_bytes: usize,
    /// When to ask the network for its room again.
    survey_at: Instant,
    staging: Vec<u8>,
    portion: Vec<u8>,
    totals: Status,
    /// When to look again for room, while anything waits for it.
    retry_at: Option<Instant>,
}

/// A proxy and its surroundings, during one call of [`Proxy::work`].
struct Engine<'a, D: Director> {
    io: Io<'a>,
    director: &'a mut D,
    via: &'a str,
    shares: &'a mut Shares,
    calendar: &'a mut Calendar,
    connections: &'a mut Connections,
    exchanges: &'a mut Slab<Exchange<D>>,
    /// The part of a body that is on its way from one link to another.
    portion: &'a mut Vec<u8>,
    totals: &'a mut Status,
}

impl<D: Director> Proxy<D> {
    /// A proxy without connections.
    pub fn new(config: Config) -> Proxy<D> {
        Proxy {
            via: config.via,
            connections: Connections::new(),
            exchanges: Slab::new(),
            schedule: Schedule::default(),
            memory: Memory::new(config.memory_bytes, Exchange::<D>::RECORD_BYTES),
            staging: Vec::new(),
            portion: Vec::new(),
            totals: Status::default(),
            retry_at: None,
            shares: Shares::default(),
            calendar: Calendar::default(),
            head_max_bytes: PROXY_HEAD_MAX_BYTES,
            survey_at: Instant::ORIGIN,
        }
    }

    /// Changes [`Config::memory_bytes`].
    pub fn set_memory_bytes(&mut self, bytes: usize) {
        self.memory.limit_bytes = bytes;
    }

    /// Reads heads up to this size, which is the largest [`Plan::head_max_bytes`].
    pub fn set_head_max_bytes(&mut self, bytes: usize) {
        self.head_max_bytes = bytes.max(PROXY_HEAD_MAX_BYTES);
    }

    /// [`Instant::ORIGIN`] is this many nanoseconds after the beginning of 1970.
    pub fn set_date(&mut self, origin_unix_nanos: u64) {
        self.calendar.origin_unix_nanos = origin_unix_nanos;
    }

    /// A client has opened a stream to this local port.
    pub fn handle_accepted(
        &mut self,
        id: StreamId,
        local_port: u16,
        client: SocketAddr,
        now: Instant,
    ) {
        self.survey_at = now;
        self.schedule.wake(self.connections.note_accepted(id, local_port, client, now));
    }

    /// A stream from [`Network::connect`] is open.
    pub fn handle_connected(&mut self, id: StreamId) {
        self.note(id, Report::Connected);
    }

    /// A stream has data, its end, or room.
    pub fn handle_ready(&mut self, id: StreamId) {
        self.note(id, Report::Ready);
    }

    /// A stream is gone. Streams that the proxy does not know are ignored.
    pub fn handle_closed(&mut self, id: StreamId) {
        self.note(id, Report::Closed);
    }

    fn note(&mut self, id: StreamId, report: Report) {
        if let Some(task) = self.connections.note(id, report) {
            self.schedule.wake(task);
        }
    }

    /// Starts a request without a client, whose response is discarded. Without a head it only opens a new
    /// connection, reports it to [`Director::handle_established`], and closes it.
    ///
    /// It is never refused for lack of memory, so the caller bounds how many there are. It does not wait
    /// for other requests: it ends with [`Failure::Overloaded`] if the node has neither room for a connection
    /// nor an idle one.
    pub fn start_local(&mut self, request: D::Request, head: Option<RequestHead>, plan: Plan) {
        self.start_local_with_body(request, head, Vec::new(), plan);
    }

    /// Starts a request without a client, as [`Self::start_local`] does, but with a body.
    /// [`Director::handle_body`] gets the body of the response.
    pub fn start_local_with_body(
        &mut self,
        request: D::Request,
        head: Option<RequestHead>,
        body: Vec<u8>,
        plan: Plan,
    ) {
        let index = self.exchanges.reserve();
        let kind = if head.is_some() { Kind::Http } else { Kind::Probe };
        let mut exchange = Exchange::new(index, request, plan, kind);
        exchange.priority = Priority::Urgent;
        exchange.message.head = head.unwrap_or_default();
        exchange.message.accepts_trailers = Style::of(&exchange.message.head) == Style::Grpc;
        exchange.message.framing.has_body = !body.is_empty();
        exchange.upload = Upload::whole(body);
        self.exchanges.put(index, exchange);
        self.totals.requests_total += 1;
        self.schedule.wake(Task::Exchange(index));
    }

    /// Sends no further request on the connections in HTTP/1 that are open to an address, and closes them.
    pub fn stop_reusing(&mut self, address: core::net::SocketAddrV4) {
        self.connections.retire(address, &mut self.schedule);
    }

    /// Closes the pooled connections to an address. Requests in progress go on.
    pub fn close_idle(&mut self, address: core::net::SocketAddrV4) {
        self.connections.expire_idle(address, &mut self.schedule);
    }

    /// While it drains, it ends each HTTP connection after the requests in progress, and pools none.
    pub fn set_draining(&mut self, is_draining: bool) {
        self.connections.set_draining(is_draining, &mut self.schedule);
    }

    /// Acts on notes and due timers. Each task moves one portion at a time, and the number of turns is
    /// bounded, so [`Proxy::has_work`] may still be true afterwards.
    pub fn work(&mut self, network: &mut dyn Network, director: &mut D, now: Instant) {
        self.schedule.wake_due(now, TURNS_MAX);
        if self.retry_at.take_if(|due| *due <= now).is_some() {
            self.connections.retry_queued();
        }
        let Proxy {
            via,
            connections,
            exchanges,
            schedule,
            memory,
            staging,
            portion,
            totals,
            shares,
            calendar,
            ..
        } = self;
        let io =
            Io { network, schedule, memory, staging, head_max_bytes: self.head_max_bytes, now };
        let mut engine =
            Engine { io, director, via, connections, exchanges, portion, totals, shares, calendar };
        let next_retry = now + Duration::from_millis(PROXY_QUEUE_RETRY_MS);
        if now >= self.survey_at {
            self.survey_at = next_retry;
            engine.survey();
        }
        for _ in 0..TURNS_MAX {
            engine.shed();
            match engine.next_task() {
                Some(Task::Connection(index)) => engine.serve(index),
                Some(Task::Exchange(index)) => engine.resume(index),
                None => break,
            }
        }
        let is_short =
            self.connections.queued() + self.memory.queued() > 0 || self.connections.is_crowded;
        self.retry_at = is_short.then_some(self.retry_at.unwrap_or(next_retry));
        if self.connections.len() == 0 && self.exchanges.len() == 0 {
            self.schedule = Schedule::default();
            self.exchanges = Slab::new();
            self.staging = Vec::new();
            self.portion = Vec::new();
        }
    }

    /// Whether [`Proxy::work`] has something to do now, apart from timers.
    pub fn has_work(&self) -> bool {
        self.schedule.has_work()
            || self.connections.may_grant()
            || self.memory.next_in_queue().is_some()
    }

    /// When to call [`Proxy::work`] at the latest.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.schedule.poll_timeout().into_iter().chain(self.retry_at).min()
    }

    /// The next resource for lack of which requests have failed since the last call.
    pub fn poll_shortage(&mut self) -> Option<Shortage> {
        self.shares.poll_shortage()
    }

    /// What a tenant has now.
    pub fn usage(&self, tenant: Tenant) -> Usage {
        self.shares.usage(tenant)
    }

    /// What each tenant has that has ever had a request.
    pub fn tenants(&self) -> impl Iterator<Item = (Tenant, Usage)> {
        (0..self.shares.tenant_count())
            .map(|number| Tenant(number as u16))
            .map(|it| (it, self.usage(it)))
    }

    /// The current counts.
    pub fn status(&self) -> Status {
        Status {
            client_connections: self.connections.clients,
            instance_connections: self.connections.len() - self.connections.clients,
            idle_connections: self.connections.idle,
            requests: self.exchanges.len(),
            used_bytes: self.memory.used_bytes(),
            accepted_total: self.connections.accepted_total,
            opened_total: self.connections.opened_total,
            ..self.totals
        }
    }

    /// An estimate of the allocated memory: what is charged to the budget, the tables and two buffers.
    pub fn memory_bytes(&self) -> usize {
        self.memory.used_bytes()
            + self.connections.memory_bytes()
            + self.exchanges.memory_bytes()
            + self.schedule.memory_bytes()
            + self.shares.memory_bytes()
            + self.memory.queued() * 2 * size_of::<(u64, u32)>()
            + self.staging.capacity()
            + self.portion.capacity()
    }

    /// Checks that the state is consistent.
    ///
    /// # Panics
    /// If it is not, which is a bug.
    pub fn check_invariants(&self) {
        let charged: usize =
            self.exchanges.iter().map(|(_, exchange)| exchange.account.bytes()).sum();
        assert!(self.connections.check_invariants() + charged == self.memory.used_bytes());
        let attempts =
            self.exchanges.iter().flat_map(|(_, exchange)| exchange.attempts.iter().flatten());
        let queued = attempts.filter(|attempt| attempt.access.link().is_none()).count();
        assert!(queued == self.connections.queued());
        let assumed =
            self.exchanges.iter().filter(|(_, it)| matches!(it.presence, Presence::Assumed(_)));
        assert!(assumed.count() == self.connections.half_closed);
        assert!(self.exchanges.iter().count() == self.exchanges.len());
        let mut started = Vec::new();
        let mut deferred = 0;
        for (_, exchange) in self.exchanges.iter() {
            match exchange.stage {
                Stage::New => {}
                Stage::Deferred(_) => deferred += 1,
                _ => started.push(exchange.held),
            }
        }
        self.shares.check_invariants(&started, deferred);
    }
}

impl<D: Director> Engine<'_, D> {
    /// Finds out how much there is to share. Other users of the network change that.
    fn survey(&mut self) {
        let room = self.io.network.room();
        let instances =
            room.outgoing.saturating_add(self.connections.len() - self.connections.clients);
        let clients = self.connections.relieve_crowding(room.incoming, &mut self.io);
        self.shares.limits = [self.io.memory.bytes_at(Level::HoldingInstances), clients, instances];
        if self.connections.clients >= clients.max(1) {
            self.run_out_of(Resource::ClientConnections);
        }
    }

    /// Whose turn it is. Those that have waited for a connection or for memory go first.
    fn next_task(&mut self) -> Option<Task> {
        if let Some(grant) = self.connections.grant(&mut self.io) {
            return Some(self.take_grant(grant));
        }
        self.io.memory.next_in_queue().map(Task::Connection).or_else(|| self.io.schedule.pop())
    }

    /// Gives a connection its turn.
    fn serve(&mut self, index: u32) {
        for _ in 0..ARRIVALS_MAX {
            let Some(arrival) = self.connections.step(index, &mut self.io, &*self.director) else {
                return;
            };
            self.admit(arrival);
        }
        self.io.schedule.wake(Task::Connection(index));
    }

    /// Gives an exchange its turn.
    fn resume(&mut self, index: u32) {
        if let Some(exchange) = self.exchanges.take(index) {
            self.drive(exchange);
        }
    }

    /// Drops the slowest clients while memory is short.
    fn shed(&mut self) {
        for _ in 0..EVICTIONS_MAX {
            match self.io.memory.victim(self.io.now) {
                Some(Task::Connection(index)) => self.connections.evict(index, &mut self.io),
                Some(Task::Exchange(index)) => {
                    let Some(exchange) = self.exchanges.take(index) else { return };
                    self.finish(exchange, Some(Failure::Overloaded));
                }
                None => return,
            }
            self.totals.evicted_total += 1;
            self.run_out_of(Resource::Memory);
        }
    }
}
