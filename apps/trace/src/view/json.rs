//! A trace as plain JSON, for scripts.

use alloc::string::String;
use core::fmt::{Display, Write};

use base::NodeId;

use super::{Row, Span, Trace};
use crate::Relation;
use crate::otlp::plain_json;
use crate::otlp::protobuf::Message;
use crate::otlp::schema::{event, key_value, span};
use crate::otlp::to_json::{member, separate, string};

impl Trace<'_> {
    /// The trace as a JSON object, which also names the nodes whose spans are missing. Times within the trace
    /// are relative to its start.
    pub fn to_json(&self, missing: &[NodeId], is_truncated: bool) -> String {
        let (mut json, start) = (String::from("{"), self.start_unix_nanos());
        text(&mut json, "trace_id", self.rows.first().map(|row| &row.span.trace_id as _));
        text(&mut json, "start_unix_ns", Some(&start));
        number(&mut json, "duration_ns", Some(self.duration().as_nanos()));
        number(&mut json, "clock_error_ns", self.clock_error().map(|error| error.as_nanos()));
        // Writing to a string does not fail, here and below.
        let _ = write!(json, r#","truncated":{is_truncated},"missing_nodes":["#);
        for node in missing {
            separate(&mut json);
            let _ = write!(json, "{node}");
        }
        json.push_str(r#"],"spans":["#);
        self.rows.iter().for_each(|row| write_row(&mut json, row, start));
        json + "]}"
    }
}

fn write_row(json: &mut String, row: &Row<'_>, start: u64) {
    let span = &row.span;
    separate(json);
    json.push('{');
    text(json, "span_id", Some(&span.id));
    text(json, "parent_id", span.parent.as_ref().map(|id| id as _));
    text(json, "name", Some(&span.name()));
    text(json, "service", Some(&span.service()));
    number(json, "node", span.node().map(|node| node.get().into()));
    number(json, "depth", Some(row.depth as u64));
    number(json, "start_ns", Some(span.start_unix_nanos - start));
    number(json, "duration_ns", Some(span.duration.as_nanos()));
    text(json, "threshold", span.threshold().as_ref().map(|threshold| threshold as _));
    text(json, "error", span.error().as_ref().map(|(_, message)| message as _));
    let (follows, is_orphan) = (span.relation() == Relation::FollowsFrom, row.is_orphan());
    let _ = write!(json, r#","follows_from":{follows},"parent_missing":{is_orphan}"#);
    let _ = write!(json, r#","moved_ns":{}"#, row.moved_nanos);
    attributes(json, "attributes", &span.fields, span::ATTRIBUTES);
    write_events(json, span, start.saturating_sub_signed(row.moved_nanos));
    json.push('}');
}

fn write_events(json: &mut String, span: &Span<'_>, start: u64) {
    json.push_str(r#","events":["#);
    for fields in span.fields.all(span::EVENTS).map(|event| event.message()) {
        separate(json);
        json.push('{');
        text(json, "name", Some(&fields.get(event::NAME).text()));
        number(json, "time_ns", Some(fields.get(event::TIME).bits.saturating_sub(start)));
        attributes(json, "attributes", &fields, event::ATTRIBUTES);
        json.push('}');
    }
    json.push(']');
}

pub(super) fn attributes(json: &mut String, name: &str, fields: &Message<'_>, field: u8) {
    member(json, name);
    json.push('{');
    for pair in fields.all(field).map(|pair| pair.message()) {
        member(json, pair.get(key_value::KEY).text());
        plain_json(json, &pair.get(key_value::VALUE).message());
    }
    json.push('}');
}

pub(super) fn text(json: &mut String, name: &str, value: Option<&dyn Display>) {
    member(json, name);
    match value {
        Some(value) => string(json, &alloc::format!("{value}")),
        None => json.push_str("null"),
    }
}

fn number(json: &mut String, name: &str, value: Option<u64>) {
    member(json, name);
    match value {
        Some(value) => _ = write!(json, "{value}"),
        None => json.push_str("null"),
    }
}
