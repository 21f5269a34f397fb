//! The HTTP protocol, including gRPC calls on the same port.
//!
//! The server does not answer requests itself. The node takes them from [`Clients::poll_request`], and passes
//! the responses to [`Clients::answer`].
//!
//! The responses of all clients must fit into one budget of memory, so requests wait in a queue while half of
//! it is in use. If it stays in use, because clients do not read, those with the most unread output are
//! disconnected. So is any client that stays silent for too long.

mod connection;
mod events;
mod grpc;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;

use acl::{Login, Transport};
use base::{Duration, Instant};
use kv::KvService;
use kv::service::ClientId;
use net::host::{ConnectionId, HostStack};
use net::http::{Request, Response};
use service::RequestId;

use self::connection::{HttpClient, Silence, SilenceKind};
use self::grpc::connection_of;
use super::protocol::{Connection, Context, Protocol};
use super::{Client, Clients, ConnectionKey, stack_mut};
use crate::memory::MemoryPlan;
use crate::settings::HTTP_PORT;
use crate::web::{Watchers, transport_of};

/// How long requests wait for other clients to read their responses.
const STALL_MAX: Duration = Duration::from_secs(1);
/// How long a client may take for a header, or pause within a body or a response.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long a client may pause between requests. Most clients close their idle connections earlier, which
/// avoids a race.
const IDLE_MAX: Duration = Duration::from_secs(600);
/// Replaces [`PAUSE_MAX`] and [`IDLE_MAX`] while the node refuses other clients.
const CROWDED_MAX: Duration = Duration::from_secs(10);
/// How often the server looks for silent clients.
const REVIEW_EVERY: Duration = Duration::from_secs(5);
/// A response up to this size is always sent: it may be the only record of a write.
const SHORT_BYTES: usize = 1024;
/// The status code that proxies log for a client that has left.
const CLIENT_GONE: u16 = 499;

/// What all HTTP clients share.
#[derive(Debug)]
pub(super) struct HttpServer {
    pub(super) watchers: Watchers<ConnectionKey>,
    /// The clients and gRPC calls that have a complete request, the oldest first.
    queue: VecDeque<ConnectionKey>,
    /// The connections that have turned out to be for the front door, until the end of this turn.
    pub(super) visitors: Vec<ConnectionKey>,
    /// Watched requests whose client is gone.
    abandoned: Vec<RequestId>,
    /// Invariant: the sum of [`HttpClient::output_bytes`] over all clients.
    output_bytes: usize,
    /// The budget for unsent output, including the events of `watchers`.
    bytes_max: usize,
    /// When to disconnect clients, if the queue has not moved until then.
    evict_at: Option<Instant>,
    /// When to look for silent clients.
    review_at: Option<Instant>,
    /// How many connections the node had rejected at the last review.
    rejected_before: u64,
    /// The number of responses so far.
    pub(super) answered: u64,
    /// The number of malformed requests, refused gRPC calls, and clients that were too slow.
    pub(super) refused: u64,
}

impl HttpServer {
    /// The memory of all unsent responses and events.
    pub(super) fn memory_bytes(&self) -> usize {
        self.output_bytes + self.watchers.bytes()
    }

    /// Whether it is time for [`Clients::end_silent_clients`], which plans the next review.
    #[inline]
    pub(super) fn take_due_review(&mut self, now: Instant) -> bool {
        self.review_at.take_if(|at| *at <= now).is_some()
    }

    /// Whether requests wait because too much output is unread.
    fn is_backed_up(&self) -> bool {
        self.output_bytes > self.bytes_max / 2 && !self.queue.is_empty()
    }

    fn plan_review(&mut self, now: Instant) {
        self.review_at.get_or_insert(now + REVIEW_EVERY);
    }
}

impl Protocol for HttpServer {
    const NAME: &'static str = "http";
    const PORT: u16 = HTTP_PORT;

    type Connection = Box<HttpClient>;

    fn new(memory: &MemoryPlan) -> HttpServer {
        HttpServer {
            watchers: Watchers::new(memory.services / 2),
            queue: VecDeque::new(),
            visitors: Vec::new(),
            abandoned: Vec::new(),
            output_bytes: 0,
            bytes_max: memory.services,
            evict_at: None,
            review_at: None,
            rejected_before: 0,
            answered: 0,
            refused: 0,
        }
    }

    fn open(&mut self, _: SocketAddr, context: Context<'_>) -> Box<HttpClient> {
        self.plan_review(context.now);
        Box::new(HttpClient::open(context.client, context.kv, context.now))
    }

    fn reject(&mut self, stack: &mut HostStack, id: ConnectionId, now: Instant) {
        self.plan_review(now);
        send_rejection(stack, id);
    }

    /// Complete requests only join the queue, so the store receives no commands here.
    #[inline(always)]
    fn serve(&mut self, client: &mut Box<HttpClient>, mut context: Context<'_>) -> bool {
        client.serve(self, &mut context);
        false
    }

    fn close(
        &mut self,
        client: Box<HttpClient>,
        account: ClientId,
        socket: ConnectionKey,
        kv: &mut KvService,
        now: Instant,
    ) {
        kv.close(account, now);
        self.output_bytes -= client.output_bytes();
        client.abandon(self);
        if client.has_events() {
            self.watchers.close(socket);
        }
        if client.is_queued() {
            self.queue.retain(|other| *other != socket);
        }
    }

    #[inline]
    fn poll_timeout(&self, _: Instant) -> Option<Instant> {
        Instant::earliest([self.evict_at, self.review_at, self.watchers.poll_timeout()])
    }
}

/// Tells a client in HTTP/1.1 that the node has too many connections.
pub(super) fn send_rejection(stack: &mut HostStack, id: ConnectionId) {
    let text = "max number of clients reached; try again later, or use another node";
    stack.send(id, &Response::text(503, text).encode(false, false));
}

impl Client {
    fn http_mut(&mut self) -> Option<&mut HttpClient> {
        match self {
            Client::Protocol { connection: Connection::Http(client), .. } => Some(client),
            _ => None,
        }
    }

    /// The memory of the unsent output of an HTTP client, or 0 for any other client.
    fn http_output_bytes(&self) -> usize {
        match self {
            Client::Protocol { connection: Connection::Http(client), .. } => client.output_bytes(),
            _ => 0,
        }
    }
}

impl Clients {
    /// The next HTTP request, if there is memory for its response. The caller must answer it.
    pub(crate) fn poll_request(
        &mut self,
        kv: &mut KvService,
        now: Instant,
    ) -> Option<(ConnectionKey, Request)> {
        while self.protocols.http.is_backed_up() {
            if now < *self.protocols.http.evict_at.get_or_insert(now + STALL_MAX) {
                return None;
            }
            self.evict_largest(kv, now)?;
        }
        let server = &mut self.protocols.http;
        // Once the time is over, the requests in the queue do not wait again.
        server.evict_at.take_if(|at| now < *at || server.queue.is_empty());
        let socket = server.queue.pop_front()?;
        let client = self.connections.get_mut(&connection_of(socket))?.http_mut()?;
        let request = match client.channel_mut() {
            Some(channel) => channel.call_mut(socket)?.take_request(),
            None => client.take_request(&self.gate)?,
        };
        Some((socket, request))
    }

    /// How the client of a request is connected.
    pub(crate) fn transport(&self, socket: ConnectionKey) -> Transport {
        let ConnectionKey { nic, id } = connection_of(socket);
        self.stack(nic).map(|stack| transport_of(stack, id, &self.gate.policy)).unwrap_or_default()
    }

    /// Records the user of a request that needs one.
    pub(crate) fn note_request(&mut self, transport: Transport, login: Login, now: Instant) {
        self.insecure.note(HttpServer::NAME, transport, login, now);
    }

    /// Disconnects the HTTP clients that have been silent for too long.
    #[cold]
    pub(super) fn end_silent_clients(&mut self, now: Instant) {
        let server = &mut self.protocols.http;
        let is_crowded = server.rejected_before < self.rejected;
        server.rejected_before = self.rejected;
        for (&socket, client) in &mut self.connections {
            let Some(client) = client.http_mut() else { continue };
            let Some(stack) = stack_mut(&mut self.stacks, socket.nic) else { continue };
            server.plan_review(now);
            let Some(Silence { kind, since }) = client.silence(now) else { continue };
            let limit = match kind {
                _ if is_crowded => CROWDED_MAX,
                SilenceKind::Idle => IDLE_MAX,
                SilenceKind::Stalled => PAUSE_MAX,
            };
            if now.since(since) >= limit {
                server.refused += u64::from(kind == SilenceKind::Stalled);
                server.output_bytes -= client.output_bytes();
                if !client.take_leave(now) {
                    stack.abort(socket.id);
                }
                server.output_bytes += client.output_bytes();
                self.touched.insert(socket);
            }
        }
    }

    /// Disconnects the client with the most unread output. Returns `None` if there is no client.
    #[inline(never)]
    fn evict_largest(&mut self, kv: &mut KvService, now: Instant) -> Option<()> {
        let (&socket, _) = self.connections.iter().max_by_key(|(_, it)| it.http_output_bytes())?;
        self.evict(socket, kv, now);
        Some(())
    }

    /// Disconnects a client that does not read, and frees its memory at once.
    fn evict(&mut self, socket: ConnectionKey, kv: &mut KvService, now: Instant) {
        self.protocols.http.refused += 1;
        self.forget(socket, kv, now);
        self.abort_socket(socket);
    }

    /// Sends the response to an HTTP client, if it is still connected.
    pub(crate) fn answer(&mut self, socket: ConnectionKey, mut response: Response) {
        // The queue does not bound this memory: services answer some requests later, and many at once.
        let server = &self.protocols.http;
        let room = server.bytes_max.saturating_sub(server.memory_bytes());
        if response.content.len() > room.max(SHORT_BYTES) {
            response =
                Response::text(503, "too many responses are waiting to be read: try again later");
        }
        self.answer_with(socket, &mut |client| match client.channel_mut() {
            Some(channel) => {
                if let Some(call) = channel.call_mut(socket) {
                    call.answer(response.clone());
                }
            }
            None => client.answer(&mut response),
        });
    }

    /// Sends the value of a key to an HTTP client, directly from the store. Returns the status code.
    pub(crate) fn answer_stored(
        &mut self,
        socket: ConnectionKey,
        key: &[u8],
        kv: &mut KvService,
    ) -> u16 {
        let mut status = CLIENT_GONE;
        self.answer_with(socket, &mut |client| {
            status = client.answer_stored(key, kv).unwrap_or(CLIENT_GONE)
        });
        status
    }

    /// Lets `answer` add a response to the output of a client, and accounts for it.
    fn answer_with(&mut self, socket: ConnectionKey, answer: &mut dyn FnMut(&mut HttpClient)) {
        let Some(client) = self.http_mut(socket) else { return };
        let before = client.output_bytes();
        answer(client);
        self.protocols.http.output_bytes += client.output_bytes() - before;
        self.protocols.http.answered += 1;
        self.touched.insert(connection_of(socket));
    }

    /// Makes [`Clients::poll_abandoned`] report this request if its client leaves.
    pub(crate) fn watch(&mut self, socket: ConnectionKey, id: RequestId) {
        if self.http_mut(socket).and_then(|client| client.watch(socket, id)).is_none() {
            self.protocols.http.abandoned.push(id);
        }
    }

    /// [Watches](Clients::watch) a request that may take long, such as a long poll. Its client counts as gone
    /// as soon as it closes its own side of the connection.
    pub(crate) fn defer(&mut self, socket: ConnectionKey, id: RequestId) {
        self.watch(socket, id);
        if let Some(client) = self.http_mut(socket) {
            client.defer();
        }
    }

    /// The next watched request whose client is gone.
    pub(crate) fn poll_abandoned(&mut self) -> Option<RequestId> {
        self.protocols.http.abandoned.pop()
    }

    /// The client of the store to which the memory of an HTTP connection is charged.
    pub(crate) fn account(&mut self, socket: ConnectionKey) -> Option<ClientId> {
        self.http_mut(socket).map(|client| client.account())
    }

    fn http_mut(&mut self, socket: ConnectionKey) -> Option<&mut HttpClient> {
        self.connections.get_mut(&connection_of(socket))?.http_mut()
    }
}
