//! An HTTP connection. It has one request in progress; later ones stay in the receive buffer, so responses
//! are in the order of the requests.
//!
//! Values of up to 1 MiB travel in both directions. So the connection has an account in the store, and shares
//! the memory and the back pressure of Redis clients.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use base::Instant;
use kv::KvService;
use kv::service::ClientId;
use net::http::{self, Parser, Request, Response, Selection};
use service::RequestId;

use super::HttpServer;
use super::grpc::{self, Channel};
use crate::clients::protocol::Context;
use crate::clients::visitors::{self, Addressee};
use crate::clients::{ConnectionKey, discard_input};
use crate::web::{self, Gate};

/// Approximate memory that the node, a service and the store need to track a request in progress.
const PENDING_BYTES: usize = 1024;

/// The state of one connection to the HTTP port.
#[derive(Debug)]
pub(in crate::clients) struct HttpClient {
    /// The client of the store to which the memory of the connection is charged.
    account: ClientId,
    phase: Phase,
    /// The parser, while a part of a body is being handled.
    suspended: Option<Box<Parser>>,
    /// Bytes that the socket has not taken yet.
    output: Vec<u8>,
    /// The header fields that the gate adds to the next response.
    fields: String,
    /// When the client last made progress. Within a header only the first bytes count, so that a client
    /// cannot hold its connection by sending a header slowly.
    moved_at: Instant,
}

/// A period in which a connection waits for its client.
pub(super) struct Silence {
    pub(super) kind: SilenceKind,
    pub(super) since: Instant,
}

/// What a connection expects of its client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SilenceKind {
    /// Another request, if there is one.
    Idle,
    /// The rest of a request, or room for a response.
    Stalled,
}

/// Whether a service is told if the client of its request leaves.
#[derive(Clone, Copy, Debug)]
enum Watch {
    None,
    Short(RequestId),
    /// The request may take long.
    Long(RequestId),
}

#[derive(Debug)]
enum Phase {
    Receiving(Parser),
    /// The request is complete, and waits for its turn.
    Queued(Request),
    /// The request, without its body, waits for its response.
    Waiting {
        request: Request,
        watch: Watch,
    },
    /// The response is being sent; `lent` bytes of it are still in the store.
    Sending {
        lent: usize,
        keep_alive: bool,
    },
    /// The response is a stream of events, which ends with the connection.
    Events,
    /// The client speaks HTTP/2.
    Grpc(Box<Channel>),
}

impl HttpClient {
    pub(super) fn open(account: ClientId, kv: &mut KvService, now: Instant) -> HttpClient {
        kv.open_internal(account, now);
        let phase = Phase::Receiving(Parser::new(web::body_rule));
        HttpClient {
            account,
            phase,
            suspended: None,
            output: Vec::new(),
            fields: String::new(),
            moved_at: now,
        }
    }

    pub(super) fn account(&self) -> ClientId {
        self.account
    }

    /// The memory of the unsent output.
    pub(super) fn output_bytes(&self) -> usize {
        self.output.capacity()
    }

    pub(super) fn is_queued(&self) -> bool {
        matches!(self.phase, Phase::Queued(_))
    }

    pub(super) fn has_events(&self) -> bool {
        matches!(self.phase, Phase::Events)
    }

    /// Hands out the queued request.
    pub(super) fn take_request(&mut self, gate: &Gate) -> Option<Request> {
        let Phase::Queued(request) = &mut self.phase else { return None };
        let request = core::mem::take(request);
        self.fields = gate.fields(&request);
        let rest = Request {
            method: request.method.clone(),
            fields: request.fields.clone(),
            keep_alive: request.keep_alive,
            ..Request::default()
        };
        self.phase = Phase::Waiting { request: rest, watch: Watch::None };
        Some(request)
    }

    pub(super) fn channel_mut(&mut self) -> Option<&mut Channel> {
        if let Phase::Grpc(channel) = &mut self.phase { Some(channel) } else { None }
    }

    /// Remembers which request of a service to cancel if the client leaves. Returns `None` if the gRPC call
    /// with this key is already gone.
    pub(super) fn watch(&mut self, key: ConnectionKey, id: RequestId) -> Option<()> {
        match &mut self.phase {
            Phase::Waiting { watch, .. } => *watch = Watch::Short(id),
            Phase::Grpc(channel) => channel.call_mut(key)?.watch(id),
            _ => {}
        }
        Some(())
    }

    /// Marks the watched request as one that may take long.
    pub(super) fn defer(&mut self) {
        if let Phase::Waiting { watch, .. } = &mut self.phase
            && let Watch::Short(id) = *watch
        {
            *watch = Watch::Long(id);
        }
    }

    /// Gives up the requests of a client that is gone.
    pub(super) fn abandon(&self, server: &mut HttpServer) {
        match &self.phase {
            Phase::Waiting { watch: Watch::Short(id) | Watch::Long(id), .. } => {
                server.abandoned.push(*id)
            }
            Phase::Grpc(channel) => channel.abandon(server),
            _ => {}
        }
    }

    /// What the connection expects of the client, and since when; `None` while it is the node's turn.
    pub(super) fn silence(&mut self, now: Instant) -> Option<Silence> {
        let is_idle = match &self.phase {
            Phase::Receiving(parser) => parser.bytes() == 0,
            Phase::Sending { .. } => false,
            Phase::Grpc(channel) if !channel.is_waiting() => channel.is_idle(),
            // Streams of events have a limit of their own.
            _ => {
                self.moved_at = now;
                return None;
            }
        };
        let kind = if is_idle { SilenceKind::Idle } else { SilenceKind::Stalled };
        Some(Silence { kind, since: self.moved_at })
    }

    /// Begins to end the connection in an orderly way. Returns false if that is not possible.
    pub(super) fn take_leave(&mut self, now: Instant) -> bool {
        match &mut self.phase {
            Phase::Receiving(parser) if parser.bytes() == 0 => self.respond_and_close(&[]),
            Phase::Receiving(parser) => {
                let bytes = Response::text(408, "the rest of the request has not arrived in time")
                    .encode(false, parser.is_head());
                self.respond_and_close(&bytes);
            }
            Phase::Grpc(channel) if channel.is_idle() => channel.go_away(),
            _ => return false,
        }
        self.moved_at = now;
        true
    }

    /// Responds to the waiting request. For a part of a body, [`service::NEXT_PART`] asks for the next one.
    pub(super) fn answer(&mut self, response: &mut Response) {
        let Phase::Waiting { request, .. } = &self.phase else { return };
        if let Some(parser) =
            self.suspended.take().filter(|_| response.status == service::NEXT_PART)
        {
            self.phase = Phase::Receiving(*parser);
            return;
        }
        let keep_alive = request.keep_alive;
        add_fields(response, &mut self.fields);
        self.respond(&response.encode(keep_alive, request.method == "HEAD"), 0, keep_alive);
    }

    /// Responds to the waiting request with the current value of a key. Returns the status code.
    pub(super) fn answer_stored(&mut self, key: &[u8], kv: &mut KvService) -> Option<u16> {
        let Phase::Waiting { request, .. } = &self.phase else { return None };
        let Some(length) = kv.machine().value_length(key) else {
            self.answer(&mut Response::text(404, "no such key"));
            return Some(404);
        };
        if kv.machine().is_oversized(key) {
            self.answer(&mut Response::text(
                409,
                kv::machine::OVERSIZED.trim_start_matches("ERR "),
            ));
            return Some(409);
        }
        let Selection { mut response, part } = request.select(kv.machine().version(key).0, length);
        let Some(part) = part else {
            self.answer(&mut response);
            return Some(response.status);
        };
        add_fields(&mut response, &mut self.fields);
        let header = response.encode_header(part.len(), request.keep_alive);
        let lent = if request.method == "HEAD" { 0 } else { part.len() };
        if lent > 0 {
            kv.lend(self.account, key, part);
        }
        self.respond(&header, lent, request.keep_alive);
        Some(response.status)
    }

    /// Responds to the waiting request with the header of a stream of events.
    pub(super) fn begin_events(&mut self) {
        let is_head =
            matches!(&self.phase, Phase::Waiting { request, .. } if request.method == "HEAD");
        let header = http::events_header(&core::mem::take(&mut self.fields));
        self.respond_and_close(&header);
        if !is_head {
            self.phase = Phase::Events;
        }
    }

    /// Starts the last response of the connection.
    fn respond_and_close(&mut self, bytes: &[u8]) {
        self.respond(bytes, 0, false);
    }

    /// Starts a response that consists of `bytes`, followed by `lent` bytes from the store.
    fn respond(&mut self, bytes: &[u8], lent: usize, keep_alive: bool) {
        self.output.extend_from_slice(bytes);
        self.phase = Phase::Sending { lent, keep_alive };
    }

    /// Sends and receives as much as possible.
    #[inline(never)]
    pub(super) fn serve(&mut self, server: &mut HttpServer, context: &mut Context<'_>) {
        server.output_bytes -= self.output_bytes();
        self.send(context);
        if matches!(self.phase, Phase::Receiving(_)) {
            self.receive(server, context);
            self.answer_expectation(server, context);
            self.send(context);
        }
        server.output_bytes += self.output_bytes();
        let Context { socket, now, .. } = *context;
        let stack = &mut *context.stack;
        let id = socket.id;
        match self.phase {
            Phase::Sending { lent, keep_alive: false } => {
                // Many clients read the response only after they have sent the whole request.
                discard_input(stack, id);
                if lent + self.output.len() == 0 {
                    stack.close(id);
                }
            }
            Phase::Events => {
                discard_input(stack, id);
                if stack.is_finished(id) {
                    server.watchers.close(socket);
                    stack.close(id);
                } else if self.output.is_empty() {
                    context.kv.handle_input_buffered(self.account, 0, now);
                    server.watchers.write(socket, now, &mut |bytes| stack.send(id, bytes));
                }
            }
            Phase::Grpc(ref mut channel) => {
                let has_moved = channel.serve(server, context);
                if has_moved {
                    self.moved_at = now;
                }
            }
            // A client that gives up a long poll looks like one that has only closed its own side.
            Phase::Waiting { watch: Watch::Long(_), .. } if stack.has_peer_closed(id) => {
                stack.close(id)
            }
            Phase::Receiving(_) if stack.is_finished(id) => stack.close(id),
            _ => {}
        }
    }

    /// Fills the socket. After the end of a response, the next request may follow.
    fn send(&mut self, context: &mut Context<'_>) {
        let Context { socket, ref mut stack, ref mut kv, now, .. } = *context;
        loop {
            if let Phase::Sending { lent: lent @ 1.., .. } = &mut self.phase {
                let before = self.output.len();
                kv.write_replies(
                    self.account,
                    stack.send_portion(socket.id),
                    &mut self.output,
                    now,
                );
                *lent -= self.output.len() - before;
            }
            let sent = stack.send(socket.id, &self.output);
            if sent == 0 {
                break;
            }
            self.output = self.output[sent..].to_vec();
            self.moved_at = now;
        }
        if let Phase::Sending { lent: 0, keep_alive } = self.phase
            && self.output.is_empty()
        {
            kv.handle_input_buffered(self.account, 0, now);
            if keep_alive {
                self.phase = Phase::Receiving(Parser::new(web::body_rule));
            }
        }
    }

    /// Takes bytes from the receive buffer, at most up to the end of a request.
    fn receive(&mut self, server: &mut HttpServer, context: &mut Context<'_>) {
        let Context { socket, ref mut stack, ref mut kv, gate, now, .. } = *context;
        let is_shared = gate.is_port_shared && stack.session(socket.id).is_none();
        if is_shared
            && matches!(&self.phase, Phase::Receiving(parser) if parser.bytes() == 0 && !parser.has_head())
        {
            match visitors::peek(stack, socket.id, gate) {
                Addressee::Management => {}
                Addressee::FrontDoor => return server.visitors.push(socket),
                Addressee::Unknown => return stack.dismiss_news(socket.id),
            }
        }
        while let Phase::Receiving(parser) = &mut self.phase
            && stack.readable(socket.id) > 0
            && kv.may_buffer(self.account, parser.bytes())
        {
            let before = parser.bytes();
            let mut result = Ok((0, None));
            stack.receive(socket.id, |bytes| {
                result = parser.receive(bytes);
                match &result {
                    Ok((taken, _)) => *taken,
                    Err(_) if parser.has_only(grpc::FIRST_LINE) => grpc::FIRST_LINE.len() - before,
                    Err(_) => bytes.len(),
                }
            });
            if before == 0 || parser.has_head() || !matches!(result, Ok((_, None))) {
                self.moved_at = now;
            }
            let buffered = match result {
                Ok((0, _)) => break,
                Ok((_, None)) => parser.bytes(),
                Ok((taken, Some(mut request))) => {
                    // A load balancer might send the requests of visitors on the same connection.
                    request.keep_alive &= !is_shared;
                    if let Some(part) = &mut request.part {
                        part.connection = self.account.0;
                        self.suspended = (!part.is_last).then(|| Box::new(core::mem::take(parser)));
                    }
                    self.phase = Phase::Queued(request);
                    server.queue.push_back(socket);
                    before + taken + PENDING_BYTES
                }
                Err(_) if parser.has_only(grpc::FIRST_LINE) && self.output.is_empty() => {
                    self.phase = Phase::Grpc(Box::new(Channel::new(self.account, now)));
                    0
                }
                Err(error) => {
                    let response = Response::text(error.status(), &alloc::format!("{error}"));
                    let bytes = response.encode(false, parser.is_head());
                    self.respond_and_close(&bytes);
                    server.refused += 1;
                    0
                }
            };
            kv.handle_input_buffered(self.account, buffered, now);
        }
    }

    /// Responds to a client that waits before it sends the body of its request: asks for the body, unless the
    /// request would be refused anyway.
    fn answer_expectation(&mut self, server: &mut HttpServer, context: &Context<'_>) {
        let Phase::Receiving(parser) = &mut self.phase else { return };
        let Some(request) = parser.take_expectation() else { return };
        match web::refusal(request, context.transport(), context.gate) {
            None => self.output.extend_from_slice(http::CONTINUE),
            Some(mut response) => {
                add_fields(&mut response, &mut context.gate.fields(request));
                // The client may send the body nevertheless, which would look like the next request.
                let bytes = response.encode(false, request.method == "HEAD");
                self.respond_and_close(&bytes);
                server.answered += 1;
            }
        }
    }
}

/// Moves header fields into a response, except those that it has already.
fn add_fields(response: &mut Response, fields: &mut String) {
    for field in core::mem::take(fields).split_inclusive('\n') {
        if !response.fields.contains(field) {
            *response.fields.to_mut() += field;
        }
    }
}
