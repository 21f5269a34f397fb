//! Accepts connections, and calls the guest's handler for one request after the other.
//!
//! In a pool, connections wait in the node until an instance is idle. So if the handler traps, the only other
//! clients that are lost with this instance are those in the middle of a slow transfer.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};

use http1::{Encoder, Fields, Framing, Invalid, Persistence, Response, ResponseHead, Version};

use super::connection::{Connection, Exchange, refuse};
use super::fields::text;
use super::messages::{IncomingRequest, OutgoingResponse, add_length, without_length};
use super::{Error, incoming, outgoing};
use crate::abi::{Slice, exports};
use crate::channel::{Channel, SMALL_BYTES};
use crate::handles::{self, Own, own};
use crate::system::{self, Errno, NONBLOCK, SECOND};
use crate::wait::{Events, Wait};
use crate::{Global, joiner, memory, pool};

/// How long the handler may wait for its client to move [`SMALL_BYTES`], while other requests are ready.
const STALL_MAX: u64 = 3 * SECOND;
/// How long no connection is accepted when there are no more descriptors.
const ACCEPT_PAUSE: u64 = SECOND / 10;

const NO_RESPONSE: Invalid =
    Invalid { status: 500, text: "The component has given no response: see its log." };

static SERVER: Global<Option<Server>> = Global::new(None);

#[derive(Default)]
struct Server {
    listener: u32,
    is_pooled: bool,
    paused_until: Option<u64>,
    connections: Vec<Connection>,
    ready: VecDeque<Box<Exchange>>,
    served: Option<Served>,
}

/// The client for which the handler is working.
struct Served {
    channel: Rc<Channel>,
    /// For how long it has held up others, since it had moved this many bytes.
    stalled: u64,
    moved_bytes: u64,
    /// When the current wait began, if it holds up others.
    since: Option<u64>,
    /// Whether the last wait has shown a connection for which the pool has no other instance.
    has_rival: bool,
}

/// Takes over the container's listener, or ends the program if there is none.
pub fn listen() {
    let Some(listener) = system::LISTENER.get().take() else {
        system::log("the component handles HTTP requests, but its container has no listener");
        system::proc_exit(1)
    };
    let is_pooled = pool::join(listener, joiner::reset_pages() == 0);
    *SERVER.get() = Some(Server { listener, is_pooled, ..Server::default() });
}

/// Whether a request is ready for the handler.
pub fn has_request() -> bool {
    with_server(|it| it.ready.is_empty()) == Some(false)
}

/// Calls the guest's handler for the next request that is ready.
pub fn serve_request() {
    let Some(exchange) = with_server(Server::take_request).flatten() else { return };
    let client = exchange.channel.fd;
    pool::begin_request(client, exchange.request.head.method != "HEAD");
    let mut connection = handle(*exchange);
    pool::end_request(client);
    with_server(|server| {
        server.served = None;
        connection.park_if_idle();
        server.keep(connection);
    });
    if memory::needs_reset() {
        handles::clear();
        memory::reset_guest();
        joiner::reset();
    }
}

pub fn stop() {
    SERVER.get().take();
}

pub fn subscribe(wait: &mut Wait) {
    with_server(|it| it.subscribe(wait));
}

pub fn handle_events(events: &Events) {
    with_server(|it| it.handle_events(events, system::now()));
}

fn with_server<T>(call: impl FnOnce(&mut Server) -> T) -> Option<T> {
    SERVER.get().as_mut().map(call)
}

impl Server {
    fn take_request(&mut self) -> Option<Box<Exchange>> {
        let exchange = self.ready.pop_front()?;
        let channel = exchange.channel.clone();
        let moved_bytes = exchange.channel.moved_bytes.get();
        self.served =
            Some(Served { channel, stalled: 0, moved_bytes, since: None, has_rival: false });
        Some(exchange)
    }

    /// So far, `wait` has only what the guest waits for.
    fn subscribe(&mut self, wait: &mut Wait) {
        let awaits_client = self.served.as_ref().is_some_and(|it| wait.includes(it.channel.fd));
        if let Some(served) = self.served.as_mut().filter(|_| awaits_client)
            && (served.has_rival || !self.ready.is_empty())
        {
            let moved_bytes = served.channel.moved_bytes.get();
            if moved_bytes >= served.moved_bytes + SMALL_BYTES as u64 {
                served.stalled = 0;
                served.moved_bytes = moved_bytes;
            } else if served.stalled >= STALL_MAX {
                system::log("a slow client has held up others, and is disconnected");
                served.channel.abort();
            }
            let now = *served.since.insert(system::now());
            wait.until(now + STALL_MAX.saturating_sub(served.stalled));
        }
        match self.paused_until {
            Some(time) => wait.until(time),
            None if self.may_accept() => wait.readable(self.listener),
            None if awaits_client && self.served.as_ref().is_some_and(|it| !it.has_rival) => {
                wait.readable(self.listener)
            }
            None => {}
        }
        self.connections.iter().for_each(|it| it.subscribe(wait));
    }

    fn handle_events(&mut self, events: &Events, now: u64) {
        if let Some(served) = &mut self.served {
            served.stalled += served.since.take().map_or(0, |since| now - since);
            served.has_rival = self.is_pooled && events.of(self.listener).is_some();
        }
        self.connections.retain_mut(|connection| {
            if let Some(exchange) = connection.advance(events, now) {
                self.ready.push_back(exchange);
            }
            !connection.is_over()
        });
        self.paused_until.take_if(|time| *time <= now);
        if self.may_accept() && events.of(self.listener).is_some() {
            self.accept(now);
        }
    }

    fn may_accept(&self) -> bool {
        !self.is_pooled || self.served.is_none()
    }

    /// In a pool, it stops at the first request that is ready.
    fn accept(&mut self, now: u64) {
        while self.paused_until.is_none() {
            match system::sock_accept(self.listener, NONBLOCK) {
                Ok(fd) => {
                    let mut connection = Connection::new(Channel::new(fd), now);
                    if self.is_pooled
                        && let Some(exchange) = connection.read(now)
                    {
                        return self.ready.push_back(exchange);
                    }
                    self.keep(connection);
                }
                Err(Errno::AGAIN) => return,
                Err(_) => self.paused_until = Some(now + ACCEPT_PAUSE),
            }
        }
    }

    fn keep(&mut self, connection: Connection) {
        if !connection.is_over() {
            self.connections.push(connection);
        }
    }
}

/// The resource `response-outparam`.
struct Reply {
    /// Until the request is answered.
    channel: Cell<Option<Rc<Channel>>>,
    version: Version,
    is_head: bool,
    is_last: bool,
    body: Cell<Option<outgoing::Shared>>,
}

fn handle(Exchange { channel, mut request, persistence, body }: Exchange) -> Connection {
    let reply = Rc::new(Reply {
        channel: Some(channel.clone()).into(),
        version: request.version,
        is_head: request.head.method == "HEAD",
        is_last: persistence == Persistence::Close || request.version == Version::Http10,
        body: None.into(),
    });
    add_length(&mut request.head.fields, request.framing);
    let body = Rc::new(RefCell::new(body));
    let request = IncomingRequest { head: request.head, body: incoming::Body::new(body.clone()) };
    joiner::handle(own(request).into(), Own(reply.clone()).into());
    // Handles that the guest has kept must not reach the next request.
    match reply.body.take() {
        Some(response) => _ = response.borrow_mut().finish(Fields::default()),
        None => reply.fail("the handler has returned without a response"),
    }
    if reply.is_last {
        channel.close_output();
    }
    let mut rest = body.borrow_mut().detach();
    rest.discard(&mut Wait::default());
    Connection::after_response(channel, rest, system::now())
}

impl Reply {
    fn fail(&self, reason: &str) {
        if let Some(channel) = self.channel.take() {
            system::log(reason);
            refuse(&channel, NO_RESPONSE, !self.is_head);
        }
    }

    fn respond(&self, response: &OutgoingResponse) {
        let status = response.status.get();
        let &Reply { version, is_head, is_last, .. } = self;
        if status < 200 {
            return self.fail("the handler's response has a status below 200");
        }
        let Some(channel) = self.channel.take() else { return };
        let head = ResponseHead { status, fields: without_length(&response.fields) };
        let write_head = move |length: Option<u64>, out: &mut Vec<u8>| {
            let has_body = !is_head && http1::status_allows_body(status);
            let length = length.filter(|length| has_body || *length > 0 && status != 204);
            let framing = Framing { length, has_body };
            let encoder = Encoder::new(framing, version);
            let response = Response { head, framing, ..Response::default() };
            http1::write_response(&response, encoder, is_last.then_some(Persistence::Close), out);
            has_body.then_some(encoder)
        };
        let mut body = response.body.borrow_mut();
        body.attach(channel, Box::new(write_head));
        body.send(&[]);
        self.body.set(Some(response.body.clone()));
    }
}

exports! { "wasi:http/types":
    "[static]response-outparam.set"(
        this: Own<Reply>, is_error: bool, value: u32,
        has_text: bool, at: u64, length: u32, _a: u32, _b: u32, _c: u32
    ) -> () {
        if !is_error {
            this.0.respond(&handles::take(value));
        } else if value == Error::Internal as u32 && has_text {
            this.0.fail(&format!("the handler has failed: {}", text(Slice { at: at as u32, length })));
        } else {
            this.0.fail(&format!("the handler has failed with case {value} of error-code"));
        }
    }
}
