//! Makes a span of each connection that is offered to a program, and a trace of each migration.
//!
//! A connection may last for days, so its span is made when it ends. Until then it would take one of the
//! tracer's few slots from requests.

use alloc::format;
use alloc::vec::Vec;

use base::{Instant, NodeId};
use sched::Name;
use sched::state::{self, Measurement};
use telemetry::Probe;
use trace::{Annotation, Interest, OperationId, Relation, SpanError, SpanKind, Template};

use super::runs::Assignment;

/// So many containers have an operation of their own, as in the mesh.
const OPERATIONS_MAX: usize = 16;

const CONNECTION: Template =
    Template { kind: SpanKind::Server, interest: Interest::Normal, attributes: &[] };

const MIGRATION: Template =
    Template { kind: SpanKind::Internal, interest: Interest::Rare, attributes: &[] };

/// When the copy of a migration and its pause have begun, and when it has ended.
#[derive(Clone, Copy)]
pub(super) struct MigrationTimes {
    pub(super) began: Instant,
    pub(super) paused: Option<Instant>,
    pub(super) ended: Instant,
}

/// What the span of a connection begins with.
pub(super) struct Opening {
    operation: OperationId,
    replica: Annotation,
    at: Instant,
}

/// How a connection has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CloseReason {
    Closed,
    /// By the client, which is no error of the program.
    Reset,
    Aborted,
    Refused,
    Stopped,
}

pub(super) struct Spans {
    probe: Probe,
    named: Vec<Name>,
}

impl Spans {
    pub(super) fn new(probe: Probe) -> Spans {
        Spans { probe, named: Vec::new() }
    }

    /// A connection that has arrived at this time is offered to a replica.
    pub(super) fn open(&mut self, assignment: &Assignment, at: Instant) -> Option<Opening> {
        let replica = &assignment.replica;
        let (mut telemetry, name) = (self.probe.get(), &replica.container);
        if !telemetry.is_on() {
            return None;
        }
        if self.named.len() < OPERATIONS_MAX && !self.named.contains(name) {
            self.named.push(name.clone());
        }
        // Attributes cannot hold a name. The first epoch is part of the instance's ID in the mesh.
        let (name, replica) = if self.named.contains(name) {
            let number = Annotation::Integer(&"container.replica", replica.number.into());
            (format!("container {name}"), number)
        } else {
            (
                "container".into(),
                Annotation::Integer(&"container.origin", assignment.origin.0 as i64),
            )
        };
        Some(Opening { operation: telemetry.tracer.operation(&name, CONNECTION), replica, at })
    }

    /// It has carried so many bytes to the program, and from it.
    pub(super) fn end(
        &mut self,
        opening: Opening,
        (received, sent): (u64, u64),
        reason: CloseReason,
    ) {
        let mut telemetry = self.probe.get();
        if !telemetry.is_on() {
            return;
        }
        let (outcome, error): (trace::Name, _) = match reason {
            CloseReason::Closed => (&"closed", None),
            CloseReason::Reset => (&"reset", None),
            CloseReason::Aborted => {
                (&"aborted", Some("the program has trapped, or left input unread"))
            }
            CloseReason::Refused => (&"refused", Some("the program has closed its listener")),
            CloseReason::Stopped => (&"stopped", Some("the replica was stopped")),
        };
        let (now, tracer) = (telemetry.now(), &mut telemetry.tracer);
        let span = tracer.start_root(opening.operation, || opening.at);
        for attribute in [
            opening.replica,
            Annotation::Integer(&"container.received_bytes", received as i64),
            Annotation::Integer(&"container.sent_bytes", sent as i64),
            Annotation::Text(&"container.outcome", outcome),
        ] {
            tracer.annotate(span, attribute);
        }
        match error {
            Some(message) => {
                tracer.fail(span, SpanError { kind: outcome, message, stack: &[] }, now)
            }
            None => telemetry.end_request(span, None),
        }
    }

    /// A migration from this node to another has ended.
    pub(super) fn migration(
        &self,
        times: &MigrationTimes,
        figures: &Measurement,
        to: NodeId,
        ending: state::Ending,
    ) {
        let mut telemetry = self.probe.get();
        if !telemetry.is_on() {
            return;
        }
        let (tracer, MigrationTimes { began, paused, ended }) = (&mut telemetry.tracer, *times);
        let operation = tracer.operation("migration", MIGRATION);
        let root = tracer.start_root(operation, || began);
        tracer.annotate(root, Annotation::Integer(&"migration.target", to.get().into()));
        tracer.annotate(root, Annotation::Integer(&"migration.rounds", figures.rounds.into()));
        tracer.annotate(
            root,
            Annotation::Integer(&"migration.sent_bytes", figures.sent_bytes as i64),
        );
        let copy = ("migration copy", began, paused.unwrap_or(ended));
        let pause = paused.map(|paused| ("migration pause", paused, ended));
        for (name, start, end) in [copy].into_iter().chain(pause) {
            let Some(parent) = tracer.context(root) else { break };
            let operation = tracer.operation(name, MIGRATION);
            let span = tracer.start_child(operation, &parent, Relation::ChildOf, || start);
            tracer.end(span, || end);
        }
        match ending {
            state::Ending::Moved => tracer.end(root, || ended),
            _ => tracer.fail(
                root,
                SpanError { kind: "aborted", message: ending.as_str(), stack: &[] },
                ended,
            ),
        }
    }
}
