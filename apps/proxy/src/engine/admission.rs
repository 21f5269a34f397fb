//! Turns what clients want into exchanges, or answers it at once.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::limits::PROXY_PORTION_MAX_BYTES;
use http1::Request;

use super::Engine;
use super::exchange::{Exchange, Kind, Mirrors};
use super::upload::Upload;
use crate::connections::{Arrival, Demand, Link, Priority, Release};
use crate::local::{self, Style};
use crate::message::{Head, Piece};
use crate::{
    Admission, CALL_FIELD, CALLER_FIELD, Call, Client, Director, Entrance, Failure, Fields,
    LocalResponse, Origin, Outcome, Plan, Program, RequestHead, Resource, Routing, forwarded,
};

impl<D: Director> Engine<'_, D> {
    pub(super) fn admit(&mut self, Arrival { link, client, port, demand }: Arrival) {
        let head_bytes =
            if let Demand::Request(message) = &demand { message.memory_bytes() } else { 0 };
        let has_room = self.io.memory.can_admit(Exchange::<D>::RECORD_BYTES + head_bytes);
        match demand {
            Demand::Invalid(invalid) => {
                self.totals.invalid_total += 1;
                self.respond(link, invalid.into(), Style::Text);
            }
            Demand::Overdue(message) => self.reject_overloaded(link, &message),
            Demand::Request(message) if !has_room => self.reject_overloaded(link, &message),
            Demand::Connection(_) if !has_room => {
                self.totals.overloaded_total += 1;
                self.run_out_of(Resource::Memory);
                self.connections.release(link, Release::Abort, &mut self.io);
            }
            Demand::Request(mut message) if message.head.method == "CONNECT" => {
                self.admit_connect(link, client, port, &mut message.head)
            }
            Demand::Request(mut message) => self.admit_request(link, client, &mut message),
            Demand::Connection(server_name) => {
                let (client, _) = self.identify(link, client, None);
                let (request, routing) = self.director.route_connection(
                    port,
                    server_name.as_deref(),
                    &client,
                    self.io.now,
                );
                self.start(link, Kind::Relay, &mut Request::default(), request, routing);
            }
        }
    }

    #[inline(never)]
    fn admit_connect(
        &mut self,
        link: Link,
        address: SocketAddr,
        port: u16,
        head: &mut RequestHead,
    ) {
        let stream = self.connections.stream(link);
        let is_local = self.io.network.origin(stream) == Origin::Local;
        let kind = head.fields.get(CALL_FIELD).filter(|_| is_local).map(<[u8]>::to_vec);
        let (client, _) = self.identify(link, address, Some(&mut head.fields));
        if client.entrance != Entrance::Mesh {
            self.respond(
                link,
                Failure::Forbidden.saying("CONNECT is not allowed here."),
                Style::Text,
            );
            return;
        }
        let target = head.authority.rsplit_once(':');
        if let Some(kind) = &kind {
            let (host, port) = target.unwrap_or_default();
            let call = Call { kind, host, port: port.parse().unwrap_or(0), stream };
            if !self.admit_call(link, call, &client) {
                return;
            }
        }
        let host = target.map(|(host, _)| host);
        let (request, routing) = self.director.route_connection(port, host, &client, self.io.now);
        self.start(link, Kind::Tunnel, &mut Request::default(), request, routing);
    }

    /// Lets the director decide about the call of a program. Returns whether the call becomes a tunnel.
    fn admit_call(&mut self, link: Link, call: Call<'_>, client: &Client) -> bool {
        let (context, is_tunnel) = match self.director.admit_call(call, client, self.io.now) {
            Admission::Requests(context) => (context, false),
            Admission::Tunnel => (Vec::new(), true),
            Admission::Adopted => {
                self.connections.surrender(link, &mut self.io);
                return false;
            }
            Admission::Refused(refusal) => {
                self.respond(link, refusal.for_call(), Style::Text);
                return false;
            }
        };
        let program = Program { caller: client.caller.clone(), host: call.host.into(), context };
        *self.connections.entrance(link) = Entrance::Program(program.into());
        if !is_tunnel {
            self.connections.allow_reuse(link);
            let (fields, text) = Default::default();
            self.respond(
                link,
                LocalResponse { status: 200, fields, text, failure: None },
                Style::Text,
            );
        }
        is_tunnel
    }

    /// Who a client is, and whether it uses TLS.
    #[inline]
    fn identify(
        &mut self,
        link: Link,
        address: SocketAddr,
        fields: Option<&mut Fields>,
    ) -> (Client, bool) {
        let entrance = self.connections.entrance(link).clone();
        let claimed = fields.and_then(|fields| take_claims(fields, &entrance));
        let (caller, is_encrypted) = match self.io.network.origin(self.connections.stream(link)) {
            Origin::Clear | Origin::Handshaking => (None, false),
            Origin::Encrypted(proven) => (proven, true),
            Origin::Region => (claimed, true),
            Origin::Local => (claimed, false),
        };
        (Client { address, caller, entrance }, is_encrypted)
    }

    fn reject_overloaded(&mut self, link: Link, message: &Request) {
        self.totals.overloaded_total += 1;
        self.run_out_of(Resource::Memory);
        self.respond(link, Failure::Overloaded.into(), Style::of(&message.head));
    }

    fn admit_request(&mut self, link: Link, client: SocketAddr, message: &mut Request) {
        if let Some(response) = forwarded::count_down(&mut message.head) {
            self.respond(link, response, Style::Text);
            return;
        }
        let head_bytes = message.head.target.len() + message.head.fields.as_lines().len();
        let (client, is_encrypted) = self.identify(link, client, Some(&mut message.head.fields));
        let scheme = if is_encrypted { "https" } else { "http" };
        if let Err(failure) =
            forwarded::add_hop(message, client.address.ip(), scheme, self.via, self.portion)
        {
            self.totals.loops_total += 1;
            self.respond(link, failure.into(), Style::of(&message.head));
            return;
        }
        let (request, mut routing) = self.director.route(&mut message.head, &client, self.io.now);
        if let Routing::Forward { plan, mirrors } = &mut routing
            && let Some(refusal) = self.check_limits(link, head_bytes, plan)
        {
            self.drop_mirrors(core::mem::take(mirrors));
            routing = Routing::Respond(refusal);
        }
        self.start(link, Kind::Http, message, request, routing);
    }

    /// The response to a request that exceeds a limit of its own service.
    fn check_limits(
        &mut self,
        link: Link,
        head_bytes: usize,
        plan: &Plan,
    ) -> Option<LocalResponse> {
        if head_bytes > plan.head_max_bytes as usize {
            return Some(local::HEAD_TOO_LARGE.into());
        }
        (plan.streams_max > 0 && !self.connections.admit_stream(link, plan)).then(|| {
            self.shares.report(Resource::Streams, plan.tenant);
            let text =
                "The connection has too many streams: raise the service's streams_max.".into();
            LocalResponse { text, ..Failure::Overloaded.into() }
        })
    }

    fn start(
        &mut self,
        link: Link,
        kind: Kind,
        message: &mut Request,
        request: D::Request,
        routing: Routing<D::Request>,
    ) {
        self.totals.requests_total += 1;
        let style = Style::of(&message.head);
        let (plan, mirrors) = match routing {
            Routing::Forward { plan, mirrors } => (plan, mirrors),
            Routing::Respond(local) => {
                let failure = local.failure;
                let status = self.refuse(link, kind, local, style);
                return self.director.end_request(
                    request,
                    Outcome { status, failure },
                    self.io.now,
                );
            }
        };
        let mut exchange = Exchange::new(self.exchanges.reserve(), request, plan, kind);
        self.connections.set_owner(link, exchange.task());
        exchange.client = Some(link);
        exchange.priority = Priority::Normal;
        exchange.style = style;
        if kind != Kind::Http || message.framing.has_body {
            exchange.upload = Upload::default();
        }
        self.totals.requests_total += mirrors.len() as u64;
        if kind != Kind::Http {
            self.drop_mirrors(mirrors);
        } else if !mirrors.is_empty() {
            let message = Request { upgrade: None, ..message.clone() };
            exchange.mirrors = Some(Box::new(Mirrors { message, requests: mirrors }));
        }
        exchange.message = core::mem::take(message);
        self.drive(exchange);
    }

    /// Starts the mirrors of a request whose body is complete, as far as memory allows.
    pub(super) fn start_mirrors(&mut self, original: &mut Exchange<D>) {
        let Some(mirrors) = original.mirrors.take() else { return };
        let Mirrors { message, requests } = *mirrors;
        let bytes =
            Exchange::<D>::RECORD_BYTES + message.memory_bytes() + original.upload.memory_bytes();
        if !original.upload.is_replayable() || !self.io.memory.can_spare(bytes * requests.len()) {
            return self.drop_mirrors(requests);
        }
        for (request, plan) in requests {
            let mut mirror = Exchange::new(self.exchanges.reserve(), request, plan, Kind::Http);
            mirror.message = message.clone();
            mirror.upload = original.upload.clone();
            self.io.memory.charge(&mut mirror.account, bytes);
            self.io.schedule.wake(mirror.task());
            self.exchanges.put(mirror.index, mirror);
        }
    }

    pub(super) fn drop_mirrors(&mut self, mirrors: Vec<(D::Request, Plan)>) {
        for (request, _) in mirrors {
            let outcome = Outcome { status: None, failure: Some(Failure::Overloaded) };
            self.director.end_request(request, outcome, self.io.now);
        }
    }

    /// Tells a client that it gets nothing from an instance, and releases its link. Returns the status, if
    /// the client speaks HTTP.
    pub(super) fn refuse(
        &mut self,
        link: Link,
        kind: Kind,
        local: LocalResponse,
        style: Style,
    ) -> Option<u16> {
        if kind == Kind::Relay {
            self.connections.release(link, Release::Abort, &mut self.io);
            return None;
        }
        let is_call =
            kind == Kind::Tunnel && matches!(self.connections.entrance(link), Entrance::Program(_));
        Some(self.respond(link, if is_call { local.for_call() } else { local }, style))
    }

    fn respond(&mut self, link: Link, local: LocalResponse, style: Style) -> u16 {
        // If the rest of the request has arrived, the connection can carry another one.
        _ = self.connections.read_body(link, &mut self.io, self.portion, PROXY_PORTION_MAX_BYTES);
        let (mut response, text) = local::render(local, style);
        self.calendar.stamp(&mut response.head.fields, self.io.now);
        let end = Fields::default();
        let piece =
            Piece { head: Some(Head::Response(&response)), data: text.as_bytes(), end: Some(&end) };
        let is_whole = self.connections.send(link, &mut self.io, piece) == text.len();
        let release = if is_whole { Release::Complete } else { Release::Abort };
        self.connections.release(link, release, &mut self.io);
        response.head.status
    }
}

/// Removes what a client says about itself and must not pass on. Returns the caller that the request names,
/// or that its connection has.
#[inline]
fn take_claims(fields: &mut Fields, entrance: &Entrance) -> Option<base::Name> {
    let mut named = None;
    if let Some(name) = fields.get(CALLER_FIELD) {
        named = str::from_utf8(name).ok().and_then(|it| it.parse().ok());
        fields.remove(CALLER_FIELD);
    }
    fields.remove(CALL_FIELD);
    match entrance {
        Entrance::Mesh => named,
        Entrance::Program(program) => program.caller.clone(),
        Entrance::FrontDoor => {
            forwarded::forget_hops(fields);
            None
        }
    }
}
