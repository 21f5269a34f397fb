//! The trace context of Redis clients, whose protocol has no header fields.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use trace::SpanContext;

use crate::requests::extract;

/// The Redis command that sets the context of its connection's next command.
pub const CONTEXT_COMMAND: &str = "trace.context";
/// Longer arguments cannot be valid.
const ARGUMENT_MAX_BYTES: usize = 17 * 1024;

/// The arguments of [`CONTEXT_COMMAND`] as header fields.
pub fn context_fields(arguments: &[Bytes]) -> Vec<(String, String)> {
    let text = |bytes: &Bytes| {
        String::from_utf8_lossy(&bytes[..bytes.len().min(ARGUMENT_MAX_BYTES)]).into_owned()
    };
    ["traceparent", "tracestate"]
        .iter()
        .zip(arguments)
        .map(|(name, value)| ((*name).into(), text(value)))
        .collect()
}

/// The span that the arguments of [`CONTEXT_COMMAND`] name.
pub fn parse_context(arguments: &[Bytes]) -> Option<SpanContext> {
    extract(&context_fields(arguments)).parent
}
