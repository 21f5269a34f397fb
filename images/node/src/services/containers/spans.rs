//! Makes a span of each connection that is offered to a program.
//!
//! A connection may last for days, so its span is made when it ends. Until then it would take one of the
//! tracer's few slots from requests.

use alloc::format;
use alloc::vec::Vec;

use base::Instant;
use sched::{Name, ReplicaId};
use trace::{Annotation, Interest, OperationId, SpanError, SpanKind, Template};

use crate::telemetry::Probe;

/// So many containers have an operation of their own, as in the mesh.
const OPERATIONS_MAX: usize = 16;

const CONNECTION: Template =
    Template { kind: SpanKind::Server, interest: Interest::Normal, attributes: &[] };

/// The bytes that a connection has carried, as the program sees them.
#[derive(Clone, Copy, Default)]
pub(super) struct Traffic {
    pub(super) received: usize,
    pub(super) sent: usize,
}

/// What the span of a connection begins with.
pub(super) struct Opening {
    operation: OperationId,
    replica: Annotation,
    at: Instant,
}

/// How a connection has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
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

    /// A connection that has arrived at this time and port is offered to a replica.
    pub(super) fn open(&mut self, replica: &ReplicaId, port: u16, at: Instant) -> Option<Opening> {
        let (mut telemetry, name) = (self.probe.get(), &replica.container);
        if !telemetry.is_on() {
            return None;
        }
        if self.named.len() < OPERATIONS_MAX && !self.named.contains(name) {
            self.named.push(name.clone());
        }
        // Attributes cannot hold a name. The port is part of the instance's ID in the mesh.
        let (name, replica) = if self.named.contains(name) {
            let number = Annotation::Integer(&"container.replica", replica.number.into());
            (format!("container {name}"), number)
        } else {
            ("container".into(), Annotation::Integer(&"server.port", port.into()))
        };
        Some(Opening { operation: telemetry.tracer.operation(&name, CONNECTION), replica, at })
    }

    pub(super) fn end(&mut self, opening: Opening, traffic: Traffic, ending: Ending) {
        let mut telemetry = self.probe.get();
        if !telemetry.is_on() {
            return;
        }
        let (outcome, error): (trace::Name, _) = match ending {
            Ending::Closed => (&"closed", None),
            Ending::Reset => (&"reset", None),
            Ending::Aborted => (&"aborted", Some("the program has trapped, or left input unread")),
            Ending::Refused => (&"refused", Some("the program has closed its listener")),
            Ending::Stopped => (&"stopped", Some("the replica was stopped")),
        };
        let (now, tracer) = (telemetry.now(), &mut telemetry.tracer);
        let span = tracer.start_root(opening.operation, || opening.at);
        for attribute in [
            opening.replica,
            Annotation::Integer(&"container.received_bytes", traffic.received as i64),
            Annotation::Integer(&"container.sent_bytes", traffic.sent as i64),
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
}
