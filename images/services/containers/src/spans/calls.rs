//! The spans of what a program does for a request: calls to the store, and uses of streams to services.

use alloc::format;
use alloc::rc::Rc;
use alloc::vec::Vec;

use base::Instant;
use sched::{Epoch, Name};
use service::Outcome;
use telemetry::{Label, Probe};
use trace::{Annotation, Description, OpenSpan, Relation, SpanContext, SpanKind, Template, keys};
use wasi::StreamId;

use super::{CALLS_MAX, REQUEST, RequestSpan, Spans};
use crate::ids::ProgramStream;

/// A kind of call that a program makes.
struct CallKind {
    /// The operation of its spans.
    name: &'static str,
    attributes: &'static [Annotation],
}

const STORE: CallKind = CallKind {
    name: "container.store",
    attributes: &[
        Annotation::Text(&keys::WAIT, &"store"),
        Annotation::Text(&"db.system.name", &"redis"),
    ],
};
const NET: CallKind =
    CallKind { name: "container.net", attributes: &[Annotation::Text(&keys::WAIT, &"service")] };

/// A stream to a service. It has a span for each request for which the program uses it.
pub(super) struct Outgoing {
    stream: StreamId,
    /// `None` after a migration, which does not carry the name along.
    service: Option<Name>,
    span: Option<OpenSpan>,
    /// When the stream has last carried bytes.
    active: Option<Instant>,
}

impl RequestSpan {
    pub(crate) fn context(&self) -> SpanContext {
        self.span.context
    }

    fn start_call(
        &mut self,
        CallKind { name, attributes }: CallKind,
        probe: &Probe,
        now: Instant,
    ) -> Option<OpenSpan> {
        self.calls += 1;
        (self.calls <= CALLS_MAX).then(|| {
            let template = Template { kind: SpanKind::Client, attributes, ..REQUEST };
            let operation = probe.get().tracer.operation(name, template);
            self.span.child(operation, self.calls, Relation::ChildOf, now)
        })
    }
}

impl Outgoing {
    fn is_used_for(&self, request: &RequestSpan) -> bool {
        self.span.is_some_and(|span| span.parent() == Some(request.span.context.span_id))
    }

    /// Ends the stream's current span. Returns whether there was one.
    fn end(&mut self, probe: &Probe, is_reset: bool) -> bool {
        let Some(mut span) = self.span.take() else { return false };
        let mut telemetry = probe.get();
        let end = self.active.filter(|_| !is_reset).unwrap_or(telemetry.iteration);
        if let Some(closed) = telemetry.tracer.close(&mut span, is_reset, end) {
            let mut description = Description::default();
            if let Some(service) = &self.service {
                description.text("server.address", service.as_str()).name =
                    format!("net {service}");
            }
            if is_reset {
                description.fail(&"reset", "the connection was refused or reset");
            }
            telemetry.store(closed, &description);
        }
        true
    }
}

impl Spans {
    pub(crate) fn start_store_call(
        &self,
        request: &mut RequestSpan,
        now: Instant,
    ) -> Option<OpenSpan> {
        request.start_call(STORE, &self.probe, now)
    }

    pub(crate) fn end_store_call(
        &self,
        span: &mut OpenSpan,
        operation: wasi::Operation,
        outcome: &Outcome,
        now: Instant,
    ) {
        let error = if let Outcome::Failed(error) = outcome { Some(error) } else { None };
        let mut telemetry = self.probe.get();
        let Some(closed) = telemetry.tracer.close(span, error.is_some(), now) else { return };
        let mut description = Description::default();
        let command = crate::keys::name_of(operation);
        description.text("db.operation.name", command).name = format!("{command} /kv");
        if let Some(error) = error {
            description.fail(&format_args!("{:?}", error.code()), error.text());
        }
        telemetry.store(closed, &description);
    }

    /// A program opens a stream.
    pub(crate) fn open_stream(
        &mut self,
        id: ProgramStream,
        service: Name,
        request: Option<&mut RequestSpan>,
        now: Instant,
    ) {
        let span = request.and_then(|request| request.start_call(NET, &self.probe, now));
        let outgoing = self.outgoing(id);
        outgoing.service = Some(service);
        outgoing.span = span;
    }

    fn outgoing(&mut self, ProgramStream { epoch, stream }: ProgramStream) -> &mut Outgoing {
        let all = self.outgoing.entry(epoch).or_default();
        let index = all.iter().position(|it| it.stream == stream).unwrap_or(all.len());
        if index == all.len() {
            all.push(Outgoing { stream, service: None, span: None, active: None });
        }
        &mut all[index]
    }

    /// The context of a stream's current span.
    pub(crate) fn context_of(&mut self, id: ProgramStream) -> Option<SpanContext> {
        self.outgoing(id).span.map(|span| span.context)
    }

    /// A service has sent something.
    pub(crate) fn note_input(&mut self, id: ProgramStream, now: Instant) {
        self.outgoing(id).active = Some(now);
    }

    /// A program has written to a service. Returns the new label, if that was for another request.
    pub(crate) fn note_output(
        &mut self,
        id: ProgramStream,
        request: Option<&mut RequestSpan>,
        now: Instant,
    ) -> Option<Label> {
        let probe = self.probe.clone();
        let mut label = None;
        let outgoing = self.outgoing(id);
        if !request.as_ref().is_some_and(|request| outgoing.is_used_for(request)) {
            // A stream that has migrated may still have the label of a request.
            let had_label = outgoing.end(&probe, false) || outgoing.service.is_none();
            outgoing.span = request.and_then(|request| request.start_call(NET, &probe, now));
            label = outgoing.span.map(|span| Label::Span(Rc::new(span.context)));
            label = label.or(had_label.then_some(Label::Shared));
        }
        outgoing.active = Some(now);
        label
    }

    /// Ends the spans of the streams that a request has left open, and returns those streams.
    pub(crate) fn release_streams(&mut self, epoch: Epoch, request: &RequestSpan) -> Vec<StreamId> {
        let mut released = Vec::new();
        for outgoing in self.outgoing.get_mut(&epoch).into_iter().flatten() {
            if outgoing.is_used_for(request) && outgoing.end(&self.probe, false) {
                released.push(outgoing.stream);
            }
        }
        released
    }

    /// A stream of a program is gone.
    pub(crate) fn close_stream(
        &mut self,
        ProgramStream { epoch, stream }: ProgramStream,
        is_reset: bool,
    ) {
        if let Some(all) = self.outgoing.get_mut(&epoch)
            && let Some(index) = all.iter().position(|it| it.stream == stream)
        {
            all.swap_remove(index).end(&self.probe, is_reset);
        }
    }

    /// A program is gone, and so are its requests.
    pub(crate) fn forget(&mut self, epoch: Epoch) {
        self.outgoing.remove(&epoch);
    }
}
