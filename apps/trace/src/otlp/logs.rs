//! Log records.

use alloc::vec::Vec;

use protobuf::Encoder;

use super::WriteAttribute;
use super::schema::{any_value, log, scope_logs};
use crate::{SpanId, TraceId};

/// The severity of a log record, with OpenTelemetry's numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Severity {
    /// Details for developers.
    Debug = 5,
    /// Normal operation.
    Info = 9,
    /// Something is degraded.
    Warn = 13,
    /// Something has failed.
    Error = 17,
}

/// A line of a log.
#[derive(Clone, Copy, Debug)]
pub struct LogRecord<'a> {
    /// When it was written, in nanoseconds since 1970.
    pub unix_nanos: u64,
    /// Its severity.
    pub severity: Severity,
    /// The part of the node that wrote it.
    pub component: &'a str,
    /// The message.
    pub text: &'a str,
    /// The span that it belongs to.
    pub span: Option<(TraceId, SpanId)>,
}

impl LogRecord<'_> {
    /// Appends the record to the items for [`Source::batch`](super::Source::batch).
    pub fn encode(&self, items: &mut Vec<u8>) {
        let severity = match self.severity {
            Severity::Debug => "DEBUG",
            Severity::Info => "INFO",
            Severity::Warn => "WARN",
            Severity::Error => "ERROR",
        };
        let mut encoder = Encoder(items);
        let record = encoder.open(scope_logs::RECORDS);
        encoder.fixed64(log::TIME, self.unix_nanos).integer(log::SEVERITY, self.severity as u64);
        let body = encoder.text(log::SEVERITY_TEXT, severity).open(log::BODY);
        encoder.text(any_value::STRING, self.text).close(body);
        encoder.text_attribute(log::ATTRIBUTES, "coterie.component", self.component);
        if let Some((trace_id, span_id)) = self.span {
            encoder
                .bytes(log::TRACE_ID, &trace_id.to_bytes())
                .bytes(log::SPAN_ID, &span_id.to_bytes());
        }
        encoder.close(record);
    }
}
