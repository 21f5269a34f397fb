//! Makes a span of each request through the mesh, with a child for each try, and passes the context on.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use base::Instant;
use mesh::ServiceMesh;
use mesh::config::Name;
use proxy::{
    AttemptKind, AttemptOutcome, Director, Failure, LocalResponse, Outcome, PortUse, RequestHead,
    ResponseHead, Routing, Target,
};
use telemetry::{HTTP, Probe};
use trace::propagation::{self, Baggage, Incoming, TraceState};
use trace::{
    Annotation, Interest, OperationId, Relation, SpanContext, SpanError, SpanHandle, SpanKind,
    Template, Tracer, keys,
};

/// So many host names have an operation of their own, with its sampling rate and its histogram. The tracer
/// has few, and other services need some.
const OPERATIONS_MAX: usize = 16;

const TRY: Template = Template {
    kind: SpanKind::Client,
    interest: Interest::Normal,
    attributes: &[Annotation::Text(&keys::WAIT, &"service")],
};

const STATUS: &str = "http.response.status_code";

/// The mesh, and the tracing of its requests.
pub(super) struct Traced {
    pub(super) mesh: ServiceMesh,
    pub(super) probe: Probe,
    operations: Vec<(Name, OperationId)>,
    /// For the other hosts, and for tries.
    shared: Option<[OperationId; 2]>,
}

pub(super) struct Request {
    inner: mesh::Request,
    /// A mirrored request has none.
    span: SpanHandle,
    /// The parent of its tries, unless it is not traced.
    context: Option<SpanContext>,
    state: TraceState,
}

pub(super) struct Attempt {
    inner: mesh::Attempt,
    span: SpanHandle,
    has_server_error: bool,
}

/// Ends a span. Failures of the client are not errors of the mesh.
fn end(
    tracer: &mut Tracer,
    span: SpanHandle,
    failure: Option<Failure>,
    has_server_error: bool,
    now: Instant,
) {
    let (kind, message) = match failure {
        Some(
            Failure::ClientGone | Failure::NoRoute | Failure::RateLimited | Failure::BadRequest,
        )
        | None
            if !has_server_error =>
        {
            return tracer.end(span, || now);
        }
        Some(failure) => (failure.name(), "no complete response from an instance"),
        None => ("5xx", "the instance has answered with an error"),
    };
    tracer.fail(span, SpanError { kind, message, stack: &[] }, now);
}

impl Traced {
    pub(super) fn new(mesh: ServiceMesh, probe: Probe) -> Traced {
        Traced { mesh, probe, operations: Vec::new(), shared: None }
    }

    pub(super) fn untraced(inner: mesh::Request) -> Request {
        Request { inner, span: SpanHandle::NONE, context: None, state: TraceState::default() }
    }

    /// How the trace of a request would be sampled.
    pub(super) fn describe_sampling(
        &self,
        host: &Name,
        head: &RequestHead,
        now: Instant,
    ) -> String {
        let telemetry = self.probe.get();
        let own =
            self.operations.iter().find(|(name, _)| name == host).map(|(_, operation)| *operation);
        let shared =
            self.shared.map(|[other, _]| other).filter(|_| self.operations.len() == OPERATIONS_MAX);
        match (propagation::extract(head.fields.iter()).parent, own.or(shared)) {
            _ if !telemetry.is_on() => "off".into(),
            (Some(parent), _) if parent.is_sampled() => "sampled, as its traceparent says".into(),
            (Some(_), _) => "not sampled, as its traceparent says".into(),
            (None, Some(id)) => {
                let millionths =
                    telemetry.tracer.get_operation(id).threshold(now).probability_millionths();
                format!(
                    "{}, now {}.{:04} %",
                    telemetry.sampling(),
                    millionths / 10_000,
                    millionths % 10_000
                )
            }
            (None, None) => format!("{}", telemetry.sampling()),
        }
    }

    /// Starts the span of a request that has been routed.
    fn start(
        &mut self,
        (inner, routing): (mesh::Request, Routing<mesh::Request>),
        head: Option<&RequestHead>,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        let mut request = Traced::untraced(inner);
        let telemetry = &mut *self.probe.get();
        if telemetry.is_on() && !request.inner.is_internal() {
            let incoming = head.filter(|head| head.fields.get("traceparent").is_some());
            let Incoming { parent, state, rejected, .. } =
                incoming.map(|head| propagation::extract(head.fields.iter())).unwrap_or_default();
            telemetry.count_rejected(rejected);
            let tracer = &mut telemetry.tracer;
            let [other, _] = *self.shared.get_or_insert_with(|| {
                [tracer.operation("mesh", HTTP), tracer.operation("mesh.try", TRY)]
            });
            let name = self.mesh.name_of(&request.inner);
            let operation = name
                .and_then(|name| operation_of(&mut self.operations, name, tracer))
                .unwrap_or(other);
            request.span = match parent {
                Some(parent) => tracer.start_remote(operation, &parent, now),
                None => tracer.start_root(operation, || now),
            };
            (request.context, request.state) = (tracer.context(request.span), state);
        }
        let routing = match routing {
            Routing::Respond(response) => Routing::Respond(response),
            Routing::Forward { plan, mirrors } => {
                let (span, context) = (SpanHandle::NONE, request.context);
                let copy = |(inner, plan)| {
                    (Request { inner, span, context, state: request.state.clone() }, plan)
                };
                Routing::Forward { plan, mirrors: mirrors.into_iter().map(copy).collect() }
            }
        };
        (request, routing)
    }

    /// A connection has become a plain byte stream, which may last for days: its spans end here.
    fn end_early(&mut self, request: &mut Request, attempt: &mut Attempt) {
        let mut telemetry = self.probe.get();
        let now = telemetry.now();
        for span in [&mut attempt.span, &mut request.span] {
            end(&mut telemetry.tracer, core::mem::take(span), None, false, now);
        }
    }
}

fn operation_of(
    known: &mut Vec<(Name, OperationId)>,
    name: &Name,
    tracer: &mut Tracer,
) -> Option<OperationId> {
    if let Some((_, operation)) = known.iter().find(|(other, _)| other == name) {
        return Some(*operation);
    }
    let operation =
        (known.len() < OPERATIONS_MAX).then(|| tracer.operation(&format!("mesh {name}"), HTTP))?;
    known.push((name.clone(), operation));
    Some(operation)
}

impl Director for Traced {
    type Request = Request;
    type Attempt = Attempt;

    fn port_use(&self, port: u16) -> PortUse {
        self.mesh.port_use(port)
    }

    fn route(
        &mut self,
        head: &mut RequestHead,
        client: SocketAddr,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        let routed = self.mesh.route(head, client, now);
        self.start(routed, Some(head), now)
    }

    fn route_connection(
        &mut self,
        port: u16,
        server_name: Option<&str>,
        client: SocketAddr,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        let routed = self.mesh.route_connection(port, server_name, client, now);
        self.start(routed, None, now)
    }

    fn begin_attempt(
        &mut self,
        request: &mut Request,
        kind: AttemptKind,
        mut head: Option<&mut RequestHead>,
        now: Instant,
    ) -> Result<(Attempt, Target), Failure> {
        let (inner, target) =
            self.mesh.begin_attempt(&mut request.inner, kind, head.as_deref_mut(), now)?;
        let mut attempt = Attempt { inner, span: SpanHandle::NONE, has_server_error: false };
        let Some((parent, [_, operation])) = request.context.zip(self.shared) else {
            return Ok((attempt, target));
        };
        let tracer = &mut self.probe.get().tracer;
        let is_mirrored = request.span == SpanHandle::NONE;
        let relation = if is_mirrored { Relation::FollowsFrom } else { Relation::ChildOf };
        attempt.span = tracer.start_child(operation, &parent, relation, || now);
        if let IpAddr::V4(address) = target.address.ip() {
            tracer.annotate(attempt.span, Annotation::Address(&"server.address", address));
        }
        tracer.annotate(
            attempt.span,
            Annotation::Integer(&"server.port", target.address.port().into()),
        );
        let why: trace::Name = match kind {
            _ if is_mirrored => &"mirror",
            AttemptKind::First => &"first",
            AttemptKind::Unsent | AttemptKind::Retry => &"retry",
            AttemptKind::Hedge => &"hedge",
        };
        tracer.annotate(attempt.span, Annotation::Text(&keys::TRY, why));
        if let Some(head) = head {
            // Baggage passes through as it is.
            let context = tracer.context(attempt.span).unwrap_or(parent);
            head.fields.remove("tracestate");
            for (name, value) in propagation::inject(&context, &request.state, &Baggage::default())
            {
                head.fields.set(name, value.as_bytes());
            }
        }
        Ok((attempt, target))
    }

    fn handle_response(
        &mut self,
        request: &mut Request,
        attempt: &mut Attempt,
        head: &mut ResponseHead,
        now: Instant,
    ) -> bool {
        self.probe
            .get()
            .tracer
            .annotate(attempt.span, Annotation::Integer(&STATUS, head.status.into()));
        attempt.has_server_error = head.status >= 500;
        if head.status == 101 {
            self.end_early(request, attempt);
        }
        self.mesh.handle_response(&mut request.inner, &mut attempt.inner, head, now)
    }

    fn handle_body(&mut self, request: &mut Request, data: &[u8]) {
        self.mesh.handle_body(&mut request.inner, data);
    }

    fn handle_established(&mut self, request: &mut Request, attempt: &mut Attempt, now: Instant) {
        self.end_early(request, attempt);
        self.mesh.handle_established(&mut request.inner, &mut attempt.inner, now);
    }

    fn end_attempt(
        &mut self,
        request: &mut Request,
        attempt: Attempt,
        outcome: AttemptOutcome,
        now: Instant,
    ) {
        let failure =
            if let AttemptOutcome::Failed(failure) = outcome { Some(failure) } else { None };
        end(&mut self.probe.get().tracer, attempt.span, failure, attempt.has_server_error, now);
        self.mesh.end_attempt(&mut request.inner, attempt.inner, outcome, now);
    }

    fn explain_failure(&self, request: &Request, response: &mut LocalResponse) {
        self.mesh.explain_failure(&request.inner, response);
    }

    fn end_request(&mut self, request: Request, outcome: Outcome, now: Instant) {
        let tracer = &mut self.probe.get().tracer;
        if let Some(status) = outcome.status {
            tracer.annotate(request.span, Annotation::Integer(&STATUS, status.into()));
        }
        if let Some(failure) = outcome.failure {
            tracer.annotate(
                request.span,
                Annotation::Text(&keys::FAILURE, &FAILURES[failure as usize]),
            );
        }
        end(tracer, request.span, outcome.failure, outcome.status >= Some(500), now);
        self.mesh.end_request(request.inner, outcome, now);
    }
}

/// An attribute needs a reference to the name.
static FAILURES: [&str; Failure::ALL.len()] = {
    let (mut names, mut index) = ([""; Failure::ALL.len()], 0);
    while index < names.len() {
        names[index] = Failure::ALL[index].name();
        index += 1;
    }
    names
};
