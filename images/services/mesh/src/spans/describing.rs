//! What is noted while a request lasts, and the spans that are made of it if its trace is kept.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::SocketAddr;

use base::Instant;
use mesh::ServiceMesh;
use mesh::config::InstanceKey;
use proxy::{AttemptKind, AttemptOutcome, Failure, Outcome, RequestHead, Target, Wire};
use telemetry::Telemetry;
use telemetry::conventions::{self, Excerpt, STATUS};
use trace::{Description, OpenSpan, OperationId, Relation, SpanContext, SpanKind, keys};

/// The parts of a request's excerpt.
const METHOD: usize = 0;
const AUTHORITY: usize = 1;
pub(super) const TARGET: usize = 2;
const REWRITTEN_TARGET: usize = 3;
const USER_AGENT: usize = 4;

/// The status of a gRPC call that has ended without one.
const GRPC_UNKNOWN: u8 = 2;

/// What spans say about the decisions on a request. Most are not kept, so that is only worked out on demand.
#[derive(Clone, Copy)]
pub(super) struct Decisions<'a> {
    pub(super) mesh: &'a ServiceMesh,
    pub(super) source: Source<'a>,
}

/// A request of this processor, or what a shard has decided about one of its own.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Request(&'a mesh::Request),
    Shard(&'a mesh::Decisions),
}

impl Decisions<'_> {
    fn look_up<T>(self, find: impl FnOnce(&mesh::Decisions) -> T) -> T {
        match self.source {
            Source::Request(request) => find(&self.mesh.decisions(request)),
            Source::Shard(decisions) => find(decisions),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Http,
    Grpc,
    Tcp,
}

/// What became of a request or a try.
#[derive(Clone, Copy, Default)]
pub(super) struct Ending {
    pub(super) status: Option<u16>,
    grpc_status: Option<u8>,
    failure: Option<Failure>,
}

pub(super) struct Try {
    kind: AttemptKind,
    target: Target,
    instance: Option<InstanceKey>,
    start: Instant,
    end: Option<Instant>,
    pub(super) ending: Ending,
}

pub(super) struct RequestSpans {
    pub(super) span: OpenSpan,
    pub(super) client: SocketAddr,
    protocol: Protocol,
    /// The number of a mirrored copy, which has only tries; 0 for the original.
    pub(super) mirror: u8,
    /// Whether its caller has sampled the trace.
    pub(super) is_requested: bool,
    /// The gRPC status of the try that has completed.
    grpc_status: Option<u8>,
    asked: Excerpt,
    /// Tries wait for the end of the request, when it is known whether they are kept. Most have only one.
    first_try: Option<Try>,
    later_tries: Vec<Try>,
}

const _: () = assert!(size_of::<RequestSpans>() <= 320);

impl Protocol {
    #[inline]
    pub(super) fn of(head: &RequestHead) -> Protocol {
        let content_type =
            if head.method == "POST" { head.fields.get("content-type") } else { None };
        // The status of gRPC-Web is in its body.
        match content_type.and_then(|it| it.strip_prefix(b"application/grpc")) {
            Some([] | [b'+' | b';', ..]) => Protocol::Grpc,
            _ => Protocol::Http,
        }
    }
}

impl Try {
    pub(super) fn new(
        kind: AttemptKind,
        target: Target,
        instance: Option<InstanceKey>,
        start: Instant,
    ) -> Try {
        Try { kind, target, instance, start, end: None, ending: Ending::default() }
    }
}

impl Ending {
    fn grpc_status(self) -> u8 {
        self.failure.map(Failure::grpc_status).or(self.grpc_status).unwrap_or(GRPC_UNKNOWN)
    }

    /// Failures of the client are not errors of the mesh.
    fn own_failure(self) -> Option<Failure> {
        use Failure::{BadRequest, ClientGone, NoRoute, RateLimited};
        self.failure.filter(|it| !matches!(it, ClientGone | NoRoute | RateLimited | BadRequest))
    }

    #[inline]
    fn is_error(self, protocol: Protocol, kind: SpanKind) -> bool {
        self.own_failure().is_some()
            || match (protocol, kind) {
                (Protocol::Grpc, SpanKind::Server) => {
                    conventions::is_grpc_server_error(self.grpc_status())
                }
                (Protocol::Grpc, _) => self.grpc_status() != 0,
                (_, SpanKind::Server) => self.status >= Some(500),
                (_, _) => self.status >= Some(400),
            }
    }

    fn describe(self, span: &mut Description, protocol: Protocol, kind: SpanKind) {
        if let Some(status) = self.status {
            span.integer(STATUS, status.into());
        }
        match self.own_failure() {
            Some(failure) => span.fail(&failure.name(), "no complete response from an instance"),
            None if !self.is_error(protocol, kind) => {}
            None if protocol == Protocol::Grpc => {
                span.fail(&conventions::grpc_status_name(self.grpc_status()), "the call has failed")
            }
            None => span
                .fail(&self.status.unwrap_or_default(), "the instance has answered with an error"),
        }
    }
}

impl RequestSpans {
    #[inline]
    pub(super) fn new(
        span: OpenSpan,
        protocol: Protocol,
        asked: Excerpt,
        client: SocketAddr,
    ) -> Box<Self> {
        Box::new(Self {
            span,
            client,
            protocol,
            mirror: 0,
            is_requested: false,
            grpc_status: None,
            asked,
            first_try: None,
            later_tries: Vec::new(),
        })
    }

    #[cold]
    pub(super) fn mirrored(&self, mirror: u8) -> Box<Self> {
        let asked = self.asked.clone();
        let later_tries = Vec::new();
        Box::new(Self { mirror, asked, first_try: None, later_tries, ..*self })
    }

    /// Adds a try, and returns its number.
    #[inline]
    pub(super) fn add_try(&mut self, next: Try) -> usize {
        match self.first_try {
            None => self.first_try = Some(next),
            Some(_) => self.later_tries.push(next),
        }
        self.later_tries.len()
    }

    #[inline]
    pub(super) fn try_mut(&mut self, number: usize) -> &mut Try {
        match &mut self.first_try {
            Some(first) if number == 0 => first,
            _ => &mut self.later_tries[number - 1],
        }
    }

    fn child_number(&self, number: usize) -> u64 {
        u64::from(self.mirror) << 32 | number as u64
    }

    /// The context of a try.
    pub(super) fn context_of(&self, number: usize) -> SpanContext {
        self.span.child_context(self.child_number(number))
    }

    #[inline]
    pub(super) fn end_try(&mut self, number: usize, outcome: AttemptOutcome, now: Instant) {
        let (grpc_status, failure) = match outcome {
            AttemptOutcome::Completed { grpc_status } => (grpc_status, None),
            AttemptOutcome::Failed(failure) => (None, Some(failure)),
            // The client of a try is the proxy.
            AttemptOutcome::Cancelled => (None, Some(Failure::ClientGone)),
        };
        self.grpc_status = grpc_status.or(self.grpc_status);
        let ended = self.try_mut(number);
        ended.end = Some(now);
        ended.ending = Ending { grpc_status, failure, ..ended.ending };
    }

    /// Ends the span of the request, and makes those of its tries with this operation.
    pub(super) fn end(
        &mut self,
        Outcome { status, failure }: Outcome,
        operation: OperationId,
        decisions: Decisions<'_>,
        telemetry: &mut Telemetry,
        now: Instant,
    ) {
        let ending = Ending { status, failure, grpc_status: self.grpc_status };
        let has_failed = ending.is_error(self.protocol, SpanKind::Server);
        if self.mirror == 0
            && let Some(closed) = telemetry.tracer.close(&mut self.span, has_failed, now)
        {
            telemetry.store(closed, &self.describe(ending, decisions));
        }
        let relation = if self.mirror == 0 { Relation::ChildOf } else { Relation::FollowsFrom };
        for (number, tried) in self.first_try.iter().chain(&self.later_tries).enumerate() {
            let mut span =
                self.span.child(operation, self.child_number(number), relation, tried.start);
            let has_failed = tried.ending.is_error(self.protocol, SpanKind::Client);
            if let Some(closed) =
                telemetry.tracer.close(&mut span, has_failed, tried.end.unwrap_or(now))
            {
                telemetry.store(closed, &self.describe_try(number, tried, decisions));
            }
        }
    }

    #[cold]
    fn describe(&self, ending: Ending, decisions: Decisions<'_>) -> Description {
        let mut span = Description::default();
        let (path, query) = split(self.asked.get(TARGET));
        let (rule, route) = decisions.look_up(|it| it.rule(path)).unzip();
        match self.protocol {
            Protocol::Http => {
                conventions::describe_method(
                    &mut span,
                    self.asked.get(METHOD),
                    &route.flatten().unwrap_or_default(),
                );
                span.text("url.scheme", "http").text("url.path", path);
                span.text("url.query", &conventions::redact_query(query));
            }
            Protocol::Grpc => conventions::describe_call(&mut span, path, ending.grpc_status()),
            Protocol::Tcp => _ = span.text("network.transport", "tcp"),
        }
        conventions::describe_parties(&mut span, Some(self.client), self.asked.get(AUTHORITY));
        span.text("user_agent.original", self.asked.get(USER_AGENT));
        span.text(keys::FAILURE, ending.failure.map_or("", Failure::name));
        if let Some(rule) = rule {
            span.display(keys::RULE, &rule);
        }
        // A hedge that has lost is the last try, but has no response.
        let tries = self.first_try.iter().chain(&self.later_tries);
        let decisive = tries.max_by_key(|tried| tried.ending.status == ending.status);
        describe_destination(&mut span, decisive, decisions);
        ending.describe(&mut span, self.protocol, SpanKind::Server);
        span
    }

    #[cold]
    fn describe_try(&self, number: usize, tried: &Try, decisions: Decisions<'_>) -> Description {
        let mut span = Description::default();
        let Target { address, wire, .. } = tried.target;
        let rewritten = Some(self.asked.get(REWRITTEN_TARGET)).filter(|it| !it.is_empty());
        let (path, query) = split(rewritten.unwrap_or(self.asked.get(TARGET)));
        match self.protocol {
            Protocol::Http => {
                conventions::describe_method(&mut span, self.asked.get(METHOD), "");
                let path = path.trim_start_matches('*');
                let query = conventions::redact_query(query);
                let mark = if query.is_empty() { "" } else { "?" };
                span.display("url.full", &format_args!("http://{address}{path}{mark}{query}"));
                span.text(
                    "network.protocol.version",
                    if wire == Wire::Http1 { "1.1" } else { "2" },
                );
            }
            Protocol::Grpc => {
                conventions::describe_call(&mut span, path, tried.ending.grpc_status())
            }
            Protocol::Tcp => {}
        }
        if number > 0 && self.protocol != Protocol::Tcp {
            span.integer("http.request.resend_count", number as u64);
        }
        let why = match tried.kind {
            _ if self.mirror > 0 => "mirror",
            AttemptKind::First => "first",
            AttemptKind::Unsent | AttemptKind::Retry => "retry",
            AttemptKind::Hedge => "hedge",
        };
        span.text(keys::TRY, why).display("server.address", &address.ip());
        describe_destination(
            span.integer("server.port", address.port().into()),
            Some(tried),
            decisions,
        );
        tried.ending.describe(&mut span, self.protocol, SpanKind::Client);
        span
    }
}

fn describe_destination(span: &mut Description, tried: Option<&Try>, decisions: Decisions<'_>) {
    let Some(service) = decisions.look_up(|it| it.service.clone()) else { return };
    span.text(keys::SERVICE, service.as_str());
    if let Some(id) = tried.and_then(|tried| decisions.mesh.instance_id(&service, tried.instance?))
    {
        span.text(keys::INSTANCE, id.as_str());
    }
}

/// The path and the query of a target.
fn split(target: &str) -> (&str, &str) {
    target.split_once('?').unwrap_or((target, ""))
}
