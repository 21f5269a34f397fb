//! The value of a `traceparent` header: `VERSION-TRACE-SPAN-FLAGS`.

use alloc::format;
use alloc::string::String;

use crate::{SamplingDecision, SpanContext, SpanId, TraceId, hex};

const SAMPLED: u8 = 1;
const RANDOM_ID: u8 = 2;
const INVALID_VERSION: u128 = 0xff;

/// Parses a value; `None` if it is invalid. Unknown flags, and the additional fields of later versions, are
/// ignored.
pub fn parse(value: &[u8]) -> Option<SpanContext> {
    let mut fields = super::trim(value).split(|byte| *byte == b'-');
    let version = hex::parse(fields.next()?, 2)?;
    let trace_id = TraceId::parse(fields.next()?)?;
    let span_id = SpanId::parse(fields.next()?)?;
    let flags = hex::parse(fields.next()?, 2)? as u8;
    if version == INVALID_VERSION || (version == 0 && fields.next().is_some()) {
        return None;
    }
    let is_sampled = flags & SAMPLED != 0;
    Some(SpanContext {
        trace_id,
        span_id,
        has_random_id: flags & RANDOM_ID != 0,
        explicit_randomness: None,
        decision: if is_sampled { SamplingDecision::Sampled } else { SamplingDecision::NotSampled },
        threshold: None,
    })
}

/// Formats a value of version 0.
pub fn format(context: &SpanContext) -> String {
    let sampled = if context.is_sampled() { SAMPLED } else { 0 };
    let random = if context.has_random_id { RANDOM_ID } else { 0 };
    format!("00-{}-{}-{:02x}", context.trace_id, context.span_id, sampled | random)
}
