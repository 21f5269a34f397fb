//! Makes a span of each request through the mesh, with a child for each try, and passes the context on.

mod describing;
mod handover;

use alloc::boxed::Box;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;

use base::Instant;
use mesh::ServiceMesh;
use mesh::config::Name;
use proxy::{
    Admission, AttemptKind, AttemptOutcome, Director, Entrance, Failure, Fields, LocalResponse,
    Outcome, PortUse, RequestHead, ResponseHead, Routing, Target,
};
use service::{StreamId, Streams};
use telemetry::conventions::Excerpt;
use telemetry::{Label, Probe};
use trace::propagation::{self, Baggage, Incoming, traceparent};
use trace::{
    Annotation, Interest, OperationId, SpanContext, SpanKind, Template, Threshold, Tracer, keys,
};

use crate::outside::Outside;
use describing::{Decisions, Protocol, RequestSpans, Source, TARGET, Try};
pub(super) use handover::{Handover, Samplers};

/// So many host names have an operation of their own, with its sampling rate and its histogram. The tracer
/// has few, and other services need some.
const OPERATIONS_MAX: usize = 16;

const REQUEST: Template = Template { kind: SpanKind::Server, attributes: &[], ..TRY };
const TRY: Template = Template {
    kind: SpanKind::Client,
    interest: Interest::Normal,
    attributes: &[Annotation::Text(&keys::WAIT, &"service")],
};

/// The operations that no host has for itself.
#[derive(Clone, Copy)]
struct SharedOperations {
    /// For the requests of all hosts beyond [`OPERATIONS_MAX`].
    other_hosts: OperationId,
    tries: OperationId,
}

impl SharedOperations {
    #[inline]
    fn get(known: &mut Option<SharedOperations>, tracer: &mut Tracer) -> SharedOperations {
        *known.get_or_insert_with(|| SharedOperations {
            other_hosts: tracer.operation("mesh", REQUEST),
            tries: tracer.operation("mesh.try", TRY),
        })
    }
}

/// The mesh, the tracing of its requests, and the calls that leave it.
pub(super) struct Traced {
    pub(super) mesh: ServiceMesh,
    pub(super) outside: Outside,
    pub(super) probe: Probe,
    operations: Vec<(Name, OperationId)>,
    /// `None` until the first request is traced.
    shared: Option<SharedOperations>,
    /// For connections to containers, until the proxy's turn is over.
    labels: Vec<(StreamId, Label)>,
    /// In a shard, the requests whose spans the first processor has yet to end.
    handover: Option<Handover>,
}

pub(super) struct Request {
    inner: mesh::Request,
    /// `None` if the request is not traced, or has become a plain byte stream.
    spans: Option<Box<RequestSpans>>,
}

pub(super) struct Attempt {
    inner: mesh::Attempt,
    /// The attempt's place among the tries of its request.
    number: usize,
    /// The attempt's connection, if that leads to a container and has its label.
    labelled: Option<StreamId>,
}

impl Traced {
    pub(super) fn new(mesh: ServiceMesh, outside: Outside, probe: Probe) -> Traced {
        Traced {
            mesh,
            outside,
            probe,
            operations: Vec::new(),
            shared: None,
            labels: Vec::new(),
            handover: None,
        }
    }

    pub(super) fn untraced(inner: mesh::Request) -> Request {
        Request { inner, spans: None }
    }

    /// The connections that [`Traced::label_streams`] is about to label.
    pub(super) fn relabelled(&self) -> impl Iterator<Item = StreamId> {
        self.labels.iter().map(|(id, _)| *id)
    }

    /// Tells containers which requests the proxy has sent them. They get no bytes before that.
    pub(super) fn label_streams(&mut self, streams: &mut dyn Streams) {
        for (id, label) in self.labels.drain(..) {
            streams.get(id).add_label(label);
        }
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
        let shared = self
            .shared
            .map(|it| it.other_hosts)
            .filter(|_| self.operations.len() == OPERATIONS_MAX);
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

    /// Starts the span of a request that has been routed. `asked` is how it has arrived.
    fn start(
        &mut self,
        request: &mesh::Request,
        mut asked: Excerpt,
        head: Option<&mut RequestHead>,
        client: &proxy::Client,
        now: Instant,
    ) -> Box<RequestSpans> {
        let proxy::Client { address: client, ref entrance, .. } = *client;
        let telemetry = &mut *self.probe.get();
        let tracer = &mut telemetry.tracer;
        let SharedOperations { other_hosts, .. } = SharedOperations::get(&mut self.shared, tracer);
        let name = self.mesh.name_of(request);
        let operation = name
            .and_then(|name| operation_of(&mut self.operations, name, tracer))
            .unwrap_or(other_hosts);
        let Some(head) = head else {
            let parent =
                telemetry.calls.iter().find(|it| it.from == client).and_then(|it| it.parent);
            let mut span = tracer.open(operation, parent.as_ref(), now);
            span.is_shared = parent.is_some();
            return RequestSpans::new(span, Protocol::Tcp, asked, client);
        };
        let incoming =
            head.fields.get("traceparent").map(|_| propagation::extract(head.fields.iter()));
        let of_program = if let Entrance::Program(it) = entrance { parent_of(it) } else { None };
        let parent = incoming.as_ref().and_then(|it| it.parent.as_ref()).or(of_program.as_deref());
        let mut span = tracer.open(operation, parent, now);
        let is_requested = parent.is_some_and(SpanContext::is_sampled);
        span.is_shared |= of_program.is_some();
        asked.push(if head.target == asked.get(TARGET) { "" } else { &head.target });
        if span.context.is_sampled() {
            asked.push(
                head.fields
                    .get("user-agent")
                    .and_then(|it| str::from_utf8(it).ok())
                    .unwrap_or_default(),
            );
        }
        if span.context.is_sampled() || incoming.is_some() {
            let incoming = incoming.unwrap_or_default();
            telemetry.count_rejected(incoming.rejected);
            pass_context_on(&mut head.fields, &incoming, &span.context);
        }
        let mut spans = RequestSpans::new(span, Protocol::of(head), asked, client);
        spans.is_requested = is_requested;
        spans
    }

    /// Ends the spans of a request. Those of a plain byte stream, which may last for days, end at its start.
    fn end(&mut self, request: &mut Request, outcome: Outcome, now: Instant) {
        if let (Some(mut spans), Some(SharedOperations { tries, .. })) =
            (request.spans.take(), self.shared)
        {
            if self.handover.is_some() {
                return self.hand_over(spans, &request.inner, outcome, now);
            }
            let decisions = Decisions { mesh: &self.mesh, source: Source::Request(&request.inner) };
            spans.end(outcome, tries, decisions, &mut self.probe.get(), now);
        }
    }
}

/// The span in which a program has opened its connection.
#[inline(never)]
fn parent_of(program: &proxy::Program) -> Option<Rc<SpanContext>> {
    if let Ok(Label::Span(context)) = Label::decode(&program.context) {
        Some(context)
    } else {
        None
    }
}

/// Sets the context that instances get, except for the ID of each try.
///
/// Applications follow the decision that they are given. So unless the mesh keeps its own spans, it leaves
/// the fields as they have come, and only removes what is invalid.
fn pass_context_on(fields: &mut Fields, incoming: &Incoming, own: &SpanContext) {
    if incoming.rejected.traceparent {
        fields.remove("traceparent");
    }
    if own.is_sampled() || incoming.rejected.traceparent || incoming.rejected.tracestate {
        fields.remove("tracestate");
    }
    if own.is_sampled() {
        // An application also samples requests that the mesh does not. With the mesh's threshold, its spans
        // would stand for those a second time.
        let threshold = own.threshold.filter(|it| *it == Threshold::ALWAYS);
        let context = incoming.parent.unwrap_or(SpanContext { threshold, ..*own });
        // Baggage passes through as it is.
        for (name, value) in propagation::inject(&context, &incoming.state, &Baggage::default()) {
            fields.set(name, value.as_bytes());
        }
    }
}

/// Joins a request and its mirrors to their spans.
#[inline]
fn with_spans(
    (inner, routing): (mesh::Request, Routing<mesh::Request>),
    spans: Option<Box<RequestSpans>>,
) -> (Request, Routing<Request>) {
    let routing = match routing {
        Routing::Respond(response) => Routing::Respond(response),
        Routing::Forward { plan, mirrors } => {
            let copy = |((inner, plan), number)| {
                (Request { inner, spans: spans.as_ref().map(|it| it.mirrored(number)) }, plan)
            };
            Routing::Forward { plan, mirrors: mirrors.into_iter().zip(1..).map(copy).collect() }
        }
    };
    (Request { inner, spans }, routing)
}

fn operation_of(
    known: &mut Vec<(Name, OperationId)>,
    name: &Name,
    tracer: &mut Tracer,
) -> Option<OperationId> {
    if let Some((_, operation)) = known.iter().find(|(other, _)| other == name) {
        return Some(*operation);
    }
    let operation = (known.len() < OPERATIONS_MAX)
        .then(|| tracer.operation(&format!("mesh {name}"), REQUEST))?;
    known.push((name.clone(), operation));
    Some(operation)
}

impl Director for Traced {
    type Request = Request;
    type Attempt = Attempt;

    /// With the excerpt of a typical head.
    const ALLOCATED_BYTES: usize = size_of::<RequestSpans>() + 64;

    fn port_use(&self, port: u16) -> PortUse {
        self.mesh.port_use(port)
    }

    fn termination(&self, port: u16, server_name: Option<&str>) -> Option<proxy::Termination> {
        self.mesh.termination(port, server_name)
    }

    fn admit_call(
        &mut self,
        call: proxy::Call<'_>,
        client: &proxy::Client,
        now: Instant,
    ) -> Admission {
        let mut admission = match call.kind {
            b"http" => self.mesh.admit_http_call(call.host),
            b"outside" => self.outside.adopt(call, client.caller.clone(), false, now),
            b"outside-tls" => self.outside.adopt(call, client.caller.clone(), true, now),
            _ => Admission::Refused(
                Failure::BadRequest.saying("this node does not know the kind of call"),
            ),
        };
        if let Admission::Requests(context) = &mut admission {
            let calls = &self.probe.get().calls;
            let parent = calls.iter().find(|it| it.from == client.address).and_then(|it| it.parent);
            *context = parent.map(|it| Label::Span(it.into()).encode()).unwrap_or_default();
        }
        admission
    }

    fn route(
        &mut self,
        head: &mut RequestHead,
        client: &proxy::Client,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        // A rule may rewrite the head.
        let asked = self
            .probe
            .get()
            .is_on()
            .then(|| Excerpt::new(&[&head.method, &head.authority, &head.target]));
        let routed = self.mesh.route(head, client, now);
        let spans = asked
            .filter(|_| !routed.0.is_internal())
            .map(|asked| self.start(&routed.0, asked, Some(head), client, now));
        with_spans(routed, spans)
    }

    fn route_connection(
        &mut self,
        port: u16,
        server_name: Option<&str>,
        client: &proxy::Client,
        now: Instant,
    ) -> (Request, Routing<Request>) {
        let routed = self.mesh.route_connection(port, server_name, client, now);
        let asked =
            self.probe.get().is_on().then(|| Excerpt::new(&["", server_name.unwrap_or_default()]));
        let spans = asked.map(|asked| self.start(&routed.0, asked, None, client, now));
        with_spans(routed, spans)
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
        let mut number = 0;
        if let Some(spans) = &mut request.spans {
            number = spans.add_try(Try::new(kind, target, inner.instance(), now));
            if let Some(head) = head.filter(|_| spans.span.context.is_sampled()) {
                head.fields
                    .set("traceparent", traceparent::format(&spans.context_of(number)).as_bytes());
            }
        }
        Ok((Attempt { inner, number, labelled: None }, target))
    }

    fn handle_sending(
        &mut self,
        request: &mut Request,
        attempt: &mut Attempt,
        stream: proxy::StreamId,
    ) {
        let id = StreamId::from_number(stream.0);
        if id.is_local()
            && let Some(spans) = &mut request.spans
            && attempt.labelled.replace(id) != Some(id)
        {
            spans.span.is_shared = true;
            self.labels.push((id, Label::Span(Rc::new(spans.context_of(attempt.number)))));
            if let Some(call) = self.probe.get().calls.iter_mut().find(|it| it.from == spans.client)
            {
                call.onward = Some(stream.0);
            }
        }
    }

    fn handle_response(
        &mut self,
        request: &mut Request,
        attempt: &mut Attempt,
        head: &mut ResponseHead,
        now: Instant,
    ) -> bool {
        if let Some(spans) = &mut request.spans {
            spans.try_mut(attempt.number).ending.status = Some(head.status);
        }
        if head.status == 101 {
            self.end(request, Outcome { status: Some(101), failure: None }, now);
        }
        self.mesh.handle_response(&mut request.inner, &mut attempt.inner, head, now)
    }

    fn handle_body(&mut self, request: &mut Request, data: &[u8]) {
        self.mesh.handle_body(&mut request.inner, data);
    }

    fn handle_established(&mut self, request: &mut Request, attempt: &mut Attempt, now: Instant) {
        self.end(request, Outcome { status: None, failure: None }, now);
        self.mesh.handle_established(&mut request.inner, &mut attempt.inner, now);
    }

    fn end_attempt(
        &mut self,
        request: &mut Request,
        attempt: Attempt,
        outcome: AttemptOutcome,
        now: Instant,
    ) {
        if let Some(spans) = &mut request.spans {
            spans.end_try(attempt.number, outcome, now);
            if let Some(id) = attempt.labelled {
                let is_complete = matches!(outcome, AttemptOutcome::Completed { .. });
                self.labels
                    .push((id, if is_complete { Label::Answered } else { Label::Abandoned }));
            }
        }
        self.mesh.end_attempt(&mut request.inner, attempt.inner, outcome, now);
    }

    fn explain_failure(&self, request: &Request, response: &mut LocalResponse) {
        self.mesh.explain_failure(&request.inner, response);
    }

    fn end_request(&mut self, mut request: Request, outcome: Outcome, now: Instant) {
        self.end(&mut request, outcome, now);
        self.mesh.end_request(request.inner, outcome, now);
    }
}
