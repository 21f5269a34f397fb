//! Conditions for a search.

use alloc::string::String;

use base::Duration;
use base::codec::{DecodeError, Reader, Writer};
use base::limits::TRACE_MESSAGE_MAX_BYTES;

use crate::{Span, TraceId};

/// Selects spans. Without a trace or an operation, only spans that start a trace or serve a request match.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Filter {
    /// Only spans of this trace.
    pub trace_id: Option<TraceId>,
    /// Only those of this service, or of requests to it, unless it is empty.
    pub service: String,
    /// Only those with this name or operation in any letter case, unless it is empty.
    pub operation: String,
    /// Only those that took at least this long.
    pub duration_min: Duration,
    /// Only those that have failed, or only the others.
    pub error: Option<bool>,
}

impl Filter {
    pub(crate) fn wants_only_entries(&self) -> bool {
        self.trace_id.is_none() && self.operation.is_empty()
    }

    pub(crate) fn matches(&self, span: &Span<'_>) -> bool {
        self.trace_id.is_none_or(|id| id == span.trace_id)
            && span.duration >= self.duration_min
            && (self.operation.is_empty()
                || self.operation.eq_ignore_ascii_case(span.name())
                || self.operation.eq_ignore_ascii_case(span.operation()))
            && self.error.is_none_or(|error| error == span.error().is_some())
            && (self.service.is_empty()
                || self.service == span.service()
                || span.destinations().contains(&Some(&self.service)))
    }

    /// Encodes the filter for another node.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.bytes(&self.trace_id.map_or([0; 16], TraceId::to_bytes));
        writer.length_prefixed(self.service.as_bytes()).length_prefixed(self.operation.as_bytes());
        writer
            .u64(self.duration_min.as_nanos())
            .bool(self.error.is_some())
            .bool(self.error == Some(true));
    }

    /// Decodes the result of [`Filter::encode`].
    ///
    /// # Errors
    /// If it is malformed, or a name exceeds [`TRACE_MESSAGE_MAX_BYTES`].
    pub fn decode(reader: &mut Reader<'_>) -> Result<Filter, DecodeError> {
        let trace_id = TraceId::from_bytes(reader.bytes(16)?);
        let mut name = || {
            Ok(String::from_utf8_lossy(reader.length_prefixed(TRACE_MESSAGE_MAX_BYTES)?)
                .into_owned())
        };
        let (service, operation) = (name()?, name()?);
        let duration_min = Duration::from_nanos(reader.u64()?);
        Ok(Filter {
            trace_id,
            service,
            operation,
            duration_min,
            error: reader.bool()?.then_some(reader.bool()?),
        })
    }
}
