//! Schedules the requests of all HTTP clients, so that their responses fit into the memory for them.
//!
//! Requests wait in a queue while half of that memory is in use. If it stays in use, because clients do not
//! read, those with the most unread output are disconnected. So is any client that stays silent too long.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{Duration, Instant};
use kv::KvService;
use kv::service::ClientId;
use net::http::{Request, Response};
use service::RequestId;

use super::grpc::connection_of;
use super::http::{HttpClient, Silence};
use super::{Client, Clients, ConnectionKey, stack_mut};
use crate::web::{Gate, Watchers};

/// How long requests wait for other clients to read their responses.
const STALL_MAX: Duration = Duration::from_secs(1);
/// How long a client may take for a header, or pause within a body or a response …
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// … and between requests. Most clients close their idle connections earlier, which avoids a race.
const IDLE_MAX: Duration = Duration::from_secs(600);
/// Both, while the node refuses other clients.
const CROWDED_MAX: Duration = Duration::from_secs(10);
const REVIEW_EVERY: Duration = Duration::from_secs(5);
/// A response up to this size is always sent: it may be the only record of a write.
const SHORT_BYTES: usize = 1024;
/// The status code that proxies log for a client that has left.
const CLIENT_GONE: u16 = 499;

/// The state that all HTTP clients share.
#[derive(Debug)]
pub(super) struct Pages {
    pub(super) gate: Gate,
    pub(super) watchers: Watchers<ConnectionKey>,
    /// Clients with a complete request.
    pub(super) queue: VecDeque<ConnectionKey>,
    /// Watched requests whose client is gone.
    pub(super) abandoned: Vec<RequestId>,
    /// Unsent output, and its limit.
    pub(super) bytes: usize,
    bytes_max: usize,
    /// When to disconnect clients, if the queue has not moved until then.
    evict_at: Option<Instant>,
    /// When to look for silent clients, and how many connections had been rejected at the last time.
    pub(super) review_at: Option<Instant>,
    rejected_before: u64,
    pub(super) answered: u64,
    pub(super) refused: u64,
}

impl Pages {
    pub(super) fn new(bytes_max: usize, gate: Gate) -> Pages {
        Pages {
            gate,
            watchers: Watchers::new(bytes_max / 2),
            queue: VecDeque::new(),
            abandoned: Vec::new(),
            bytes: 0,
            bytes_max,
            evict_at: None,
            review_at: None,
            rejected_before: 0,
            answered: 0,
            refused: 0,
        }
    }

    /// When there is something to do without any input.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        Instant::earliest([self.evict_at, self.review_at, self.watchers.poll_timeout()])
    }

    pub(super) fn plan_review(&mut self, now: Instant) {
        self.review_at.get_or_insert(now + REVIEW_EVERY);
    }

    /// A client is gone.
    pub(super) fn forget(&mut self, socket: ConnectionKey, client: &HttpClient) {
        self.bytes -= client.output_bytes();
        client.abandon(self);
        if client.has_events() {
            self.watchers.close(socket);
        }
        if client.is_queued() {
            self.queue.retain(|other| *other != socket);
        }
    }
}

impl Clients {
    /// The next HTTP request, if there is memory for its response. It must be answered.
    pub(crate) fn poll_request(
        &mut self,
        kv: &mut KvService,
        now: Instant,
    ) -> Option<(ConnectionKey, Request)> {
        while self.pages.bytes > self.pages.bytes_max / 2 && !self.pages.queue.is_empty() {
            if now < *self.pages.evict_at.get_or_insert(now + STALL_MAX) {
                return None;
            }
            self.evict_largest(kv, now)?;
        }
        // Once the time is over, those in the queue do not wait again.
        self.pages.evict_at.take_if(|at| now < *at || self.pages.queue.is_empty());
        let socket = self.pages.queue.pop_front()?;
        let Client::Http(client) = self.connections.get_mut(&connection_of(socket))? else {
            return None;
        };
        match client.channel_mut() {
            Some(channel) => Some((socket, channel.call_mut(socket)?.take_request())),
            None => Some((socket, client.take_request(&self.pages.gate)?)),
        }
    }

    #[cold]
    pub(super) fn end_silent_clients(&mut self, now: Instant) {
        let is_crowded =
            core::mem::replace(&mut self.pages.rejected_before, self.rejected) < self.rejected;
        for (&socket, client) in &mut self.connections {
            let (Client::Http(client), Some(stack)) =
                (client, stack_mut(&mut self.stacks, socket.0))
            else {
                continue;
            };
            self.pages.plan_review(now);
            let Some((silence, since)) = client.silence(now) else { continue };
            let usual = if silence == Silence::Idle { IDLE_MAX } else { PAUSE_MAX };
            if now.since(since) >= if is_crowded { CROWDED_MAX } else { usual } {
                self.pages.refused += u64::from(silence != Silence::Idle);
                self.pages.bytes -= client.output_bytes();
                if !client.take_leave(now) {
                    stack.abort(socket.1);
                }
                self.pages.bytes += client.output_bytes();
                self.touched.insert(socket);
            }
        }
    }

    #[inline(never)]
    fn evict_largest(&mut self, kv: &mut KvService, now: Instant) -> Option<()> {
        let (&socket, _) = self.connections.iter().max_by_key(|(_, client)| match client {
            Client::Http(client) => client.output_bytes(),
            Client::Resp(..) | Client::Etcd(_) | Client::Service { .. } => 0,
        })?;
        self.pages.refused += 1;
        self.forget(socket, kv, now);
        stack_mut(&mut self.stacks, socket.0)?.abort(socket.1);
        Some(())
    }

    /// Sends the response to an HTTP client, if it is still connected.
    pub(crate) fn answer(&mut self, socket: ConnectionKey, mut response: Response) {
        // Services answer some requests later, many at once.
        let room =
            self.pages.bytes_max.saturating_sub(self.pages.bytes + self.pages.watchers.bytes());
        if response.content.len() > room.max(SHORT_BYTES) {
            response =
                Response::text(503, "too many responses are waiting to be read: try again later");
        }
        self.answer_with(socket, &mut |client| match client.channel_mut() {
            Some(channel) => {
                channel.call_mut(socket).into_iter().for_each(|it| it.answer(response.clone()))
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

    pub(super) fn answer_with(
        &mut self,
        socket: ConnectionKey,
        answer: &mut dyn FnMut(&mut HttpClient),
    ) {
        let Some(client) = self.http_mut(socket) else { return };
        let before = client.output_bytes();
        answer(client);
        self.pages.bytes += client.output_bytes() - before;
        self.pages.answered += 1;
        self.touched.insert(connection_of(socket));
    }

    /// [`Clients::poll_abandoned`] is to report if the client of this request leaves.
    pub(crate) fn watch(&mut self, socket: ConnectionKey, id: RequestId) {
        if self.http_mut(socket).and_then(|client| client.watch(socket, id)).is_none() {
            self.pages.abandoned.push(id);
        }
    }

    /// The same for a request that may take long.
    pub(crate) fn defer(&mut self, socket: ConnectionKey, id: RequestId) {
        self.watch(socket, id);
        self.http_mut(socket).into_iter().for_each(HttpClient::defer);
    }

    /// The next watched request whose client is gone.
    pub(crate) fn poll_abandoned(&mut self) -> Option<RequestId> {
        self.pages.abandoned.pop()
    }

    /// The client of the store to which the memory of an HTTP connection is charged.
    pub(crate) fn account(&mut self, socket: ConnectionKey) -> Option<ClientId> {
        self.http_mut(socket).map(|client| client.account())
    }

    pub(super) fn http_mut(&mut self, socket: ConnectionKey) -> Option<&mut HttpClient> {
        match self.connections.get_mut(&connection_of(socket))? {
            Client::Http(client) => Some(client),
            Client::Resp(..) | Client::Etcd(_) | Client::Service { .. } => None,
        }
    }
}
