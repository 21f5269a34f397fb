//! A finished span of any node or application.

use alloc::vec::Vec;

use base::{Duration, NodeId};
use protobuf::{Field, Message};

use crate::otlp::ReadAttribute;
use crate::otlp::schema::{event, link, resource, span, status};
use crate::span_data::STATUS_ERROR;
use crate::{Relation, SpanId, SpanKind, Threshold, TraceId, keys, otlp};

/// A view of a span in an OTLP batch.
#[derive(Clone, Debug)]
pub struct Span<'a> {
    /// Its trace.
    pub trace_id: TraceId,
    /// Its ID.
    pub id: SpanId,
    /// Its parent, unless it is the root.
    pub parent: Option<SpanId>,
    /// When it started, in nanoseconds since 1970.
    pub start_unix_nanos: u64,
    /// How long it took.
    pub duration: Duration,
    resource: Message<'a>,
    pub(super) fields: Message<'a>,
}

impl<'a> Span<'a> {
    /// The spans of a batch. What is malformed is skipped.
    pub fn decode_all(batch: &'a [u8]) -> Vec<Span<'a>> {
        let mut spans = Vec::new();
        otlp::for_each_span(batch, &mut |resource, _, fields| {
            spans.extend(Span::decode(resource, fields))
        });
        spans
    }

    /// `None` if an ID is missing.
    pub(crate) fn decode(resource: &'a [u8], fields: &'a [u8]) -> Option<Span<'a>> {
        let mut first = [Field::default(); span::END as usize + 1];
        for field in Message(fields).filter(|field| field.number <= span::END.into()) {
            first[field.number as usize] = field;
        }
        let get = |number: u8| first[usize::from(number)];
        Some(Span {
            trace_id: TraceId::from_bytes(get(span::TRACE_ID).bytes)?,
            id: SpanId::from_bytes(get(span::SPAN_ID).bytes)?,
            parent: SpanId::from_bytes(get(span::PARENT).bytes),
            start_unix_nanos: get(span::START).bits,
            duration: Duration::from_nanos(
                get(span::END).bits.saturating_sub(get(span::START).bits),
            ),
            resource: Message(resource),
            fields: Message(fields),
        })
    }

    /// Its name.
    pub fn name(&self) -> &'a str {
        self.fields.get(span::NAME).text()
    }

    /// The name under which it is sampled and timed.
    pub fn operation(&self) -> &'a str {
        self.text(keys::OPERATION).unwrap_or(self.name())
    }

    /// The service or container to which it has gone, and the name that its client has asked for.
    pub fn destinations(&self) -> [Option<&'a str>; 2] {
        // A span from the flight recorder has nothing but its operation.
        let asked =
            self.operation().split_once(' ').filter(|it| matches!(it.0, "mesh" | "container"));
        [self.text(keys::SERVICE), asked.filter(|_| self.node().is_some()).map(|it| it.1)]
    }

    /// When it ended, in nanoseconds since 1970.
    pub fn end_unix_nanos(&self) -> u64 {
        self.start_unix_nanos.saturating_add(self.duration.as_nanos())
    }

    /// The name of its service.
    pub fn service(&self) -> &'a str {
        self.resource
            .attribute(resource::ATTRIBUTES, "service.name")
            .map_or("unknown_service", Field::text)
    }

    /// Its node, unless it belongs to an application.
    pub fn node(&self) -> Option<NodeId> {
        NodeId::new(
            self.resource.attribute(resource::ATTRIBUTES, keys::NODE)?.bits.try_into().ok()?,
        )
    }

    /// The value of an attribute with a text.
    pub fn text(&self, key: &str) -> Option<&'a str> {
        self.fields.attribute(span::ATTRIBUTES, key).map(Field::text)
    }

    /// The value of an attribute with a number that is not negative.
    pub fn integer(&self, key: &str) -> Option<u64> {
        self.fields.attribute(span::ATTRIBUTES, key).map(|value| value.bits)
    }

    /// How it relates to its parent.
    pub fn relation(&self) -> Relation {
        let follows = self.fields.all(span::LINKS).any(|link| {
            let reference = link.message().attribute(link::ATTRIBUTES, keys::REFERENCE_TYPE);
            reference.is_some_and(|reference| reference.text() == keys::FOLLOWS_FROM)
        });
        if follows { Relation::FollowsFrom } else { Relation::ChildOf }
    }

    /// The type and the message of its error, if it has failed.
    pub fn error(&self) -> Option<(&'a str, &'a str)> {
        let fields = self.fields.get(span::STATUS).message();
        let has_failed = fields.get(status::CODE).bits == STATUS_ERROR;
        has_failed.then(|| {
            (self.text(keys::ERROR_TYPE).unwrap_or("error"), fields.get(status::MESSAGE).text())
        })
    }

    /// The stack trace of its error. A node writes one return address on each line.
    pub fn stack_trace(&self) -> Option<&'a str> {
        let mut events = self.fields.all(span::EVENTS);
        events
            .find_map(|event| event.message().attribute(event::ATTRIBUTES, keys::STACK_TRACE))
            .map(Field::text)
    }

    /// The threshold by which it was sampled.
    pub fn threshold(&self) -> Option<Threshold> {
        let mut members = self.fields.get(span::TRACE_STATE).text().split(',');
        let mut fields = members.find_map(|member| member.strip_prefix("ot="))?.split(';');
        Threshold::parse(fields.find_map(|field| field.strip_prefix("th:"))?)
    }

    /// By how much its times can differ from the cluster's time, if that is known.
    pub fn clock_error(&self) -> Option<Duration> {
        self.integer(keys::CLOCK_ERROR).map(Duration::from_nanos)
    }

    /// Whether it starts a trace or serves a request.
    pub(crate) fn is_entry(&self) -> bool {
        self.parent.is_none() || self.fields.get(span::KIND).bits == SpanKind::Server as u64
    }
}
