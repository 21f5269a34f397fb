//! The numbers, JSON names and types of the fields of OTLP 1.x: for traces, and for the metrics and logs that
//! a node exports. The tables drive validation and the conversion between protobuf and JSON.

use super::protobuf::{DELIMITED, FIXED32, FIXED64, Message, VARINT};

/// Maximum depth of nested messages. It allows attribute values with five levels of maps.
pub(super) const DEPTH_MAX: usize = 24;

/// The type of a field.
#[derive(Clone, Copy)]
pub(super) enum Type {
    Text,
    /// This many bytes, or none; hexadecimal in JSON.
    Id(u8),
    Bytes,
    Bool,
    /// Also enumerations.
    Uint32,
    Int64,
    Fixed32,
    Fixed64,
    Double,
    Nested(&'static Schema),
}

/// The definition of a field.
pub(super) struct Definition {
    pub(super) number: u8,
    pub(super) is_repeated: bool,
    pub(super) name: &'static str,
    pub(super) value: Type,
}

impl Definition {
    /// For how many fields it counts, without its content.
    pub(super) fn weight(&self) -> usize {
        if matches!(self.value, Type::Nested(schema) if core::ptr::eq(schema, &span::SCHEMA)) {
            16
        } else {
            1
        }
    }
}

/// The fields of a message.
pub(super) struct Schema(pub(super) &'static [Definition]);

impl Schema {
    /// Whether a message is well-formed, so that a collector would accept it. Unknown fields are allowed. It
    /// must have fewer than `left`, which is counted down.
    pub(super) fn accepts(&self, mut message: Message<'_>, depth: usize, left: &mut usize) -> bool {
        let are_valid = message.by_ref().all(|field| {
            let known = self.0.iter().find(|known| u64::from(known.number) == field.number);
            *left = left.saturating_sub(known.map_or(1, Definition::weight));
            *left > 0
                && known.is_none_or(|known| match (known.value, field.wire_type) {
                    (Type::Text, DELIMITED) => field.text().len() == field.bytes.len(),
                    (Type::Id(bytes), DELIMITED) => [0, bytes.into()].contains(&field.bytes.len()),
                    (Type::Nested(schema), DELIMITED) => {
                        depth < DEPTH_MAX && schema.accepts(field.message(), depth + 1, left)
                    }
                    (Type::Bytes, DELIMITED)
                    | (Type::Bool | Type::Uint32 | Type::Int64, VARINT)
                    | (Type::Fixed64 | Type::Double, FIXED64)
                    | (Type::Fixed32, FIXED32) => true,
                    _ => false,
                })
        });
        are_valid && message.0.is_empty()
    }
}

const ONE: bool = false;
const MANY: bool = true;

/// Declares a module for each message, with its `SCHEMA` and a constant for the number of each field.
macro_rules! messages {
    ($($message:ident {
        $($field:ident = $number:literal $name:literal $count:ident
            $type:ident $(($bytes:literal))? $([$nested:ident])?,)*
    })*) => {$(
        pub(crate) mod $message {
            $(pub(crate) const $field: u8 = $number;)*
            pub(in crate::otlp) static SCHEMA: super::Schema = super::Schema(&[$(super::Definition {
                number: $field,
                is_repeated: super::$count,
                name: $name,
                value: super::Type::$type $(($bytes))? $((&super::$nested::SCHEMA))?,
            }),*]);
        }
    )*};
}

messages! {
    any_value {
        STRING = 1 "stringValue" ONE Text,
        BOOL = 2 "boolValue" ONE Bool,
        INT = 3 "intValue" ONE Int64,
        DOUBLE = 4 "doubleValue" ONE Double,
        ARRAY = 5 "arrayValue" ONE Nested[array],
        MAP = 6 "kvlistValue" ONE Nested[map],
        BYTES = 7 "bytesValue" ONE Bytes,
    }
    array {
        VALUES = 1 "values" MANY Nested[any_value],
    }
    map {
        VALUES = 1 "values" MANY Nested[key_value],
    }
    key_value {
        KEY = 1 "key" ONE Text,
        VALUE = 2 "value" ONE Nested[any_value],
    }
    resource {
        ATTRIBUTES = 1 "attributes" MANY Nested[key_value],
        DROPPED = 2 "droppedAttributesCount" ONE Uint32,
    }
    scope {
        NAME = 1 "name" ONE Text,
        VERSION = 2 "version" ONE Text,
        ATTRIBUTES = 3 "attributes" MANY Nested[key_value],
    }
    traces {
        RESOURCES = 1 "resourceSpans" MANY Nested[resource_spans],
    }
    resource_spans {
        RESOURCE = 1 "resource" ONE Nested[resource],
        SCOPES = 2 "scopeSpans" MANY Nested[scope_spans],
    }
    scope_spans {
        SCOPE = 1 "scope" ONE Nested[scope],
        SPANS = 2 "spans" MANY Nested[span],
    }
    span {
        TRACE_ID = 1 "traceId" ONE Id(16),
        SPAN_ID = 2 "spanId" ONE Id(8),
        TRACE_STATE = 3 "traceState" ONE Text,
        PARENT = 4 "parentSpanId" ONE Id(8),
        NAME = 5 "name" ONE Text,
        KIND = 6 "kind" ONE Uint32,
        START = 7 "startTimeUnixNano" ONE Fixed64,
        END = 8 "endTimeUnixNano" ONE Fixed64,
        ATTRIBUTES = 9 "attributes" MANY Nested[key_value],
        DROPPED_ATTRIBUTES = 10 "droppedAttributesCount" ONE Uint32,
        EVENTS = 11 "events" MANY Nested[event],
        DROPPED_EVENTS = 12 "droppedEventsCount" ONE Uint32,
        LINKS = 13 "links" MANY Nested[link],
        DROPPED_LINKS = 14 "droppedLinksCount" ONE Uint32,
        STATUS = 15 "status" ONE Nested[status],
        FLAGS = 16 "flags" ONE Fixed32,
    }
    event {
        TIME = 1 "timeUnixNano" ONE Fixed64,
        NAME = 2 "name" ONE Text,
        ATTRIBUTES = 3 "attributes" MANY Nested[key_value],
    }
    link {
        TRACE_ID = 1 "traceId" ONE Id(16),
        SPAN_ID = 2 "spanId" ONE Id(8),
        TRACE_STATE = 3 "traceState" ONE Text,
        ATTRIBUTES = 4 "attributes" MANY Nested[key_value],
        FLAGS = 6 "flags" ONE Fixed32,
    }
    status {
        MESSAGE = 2 "message" ONE Text,
        CODE = 3 "code" ONE Uint32,
    }
    logs {
        RESOURCES = 1 "resourceLogs" MANY Nested[resource_logs],
    }
    resource_logs {
        RESOURCE = 1 "resource" ONE Nested[resource],
        SCOPES = 2 "scopeLogs" MANY Nested[scope_logs],
    }
    scope_logs {
        SCOPE = 1 "scope" ONE Nested[scope],
        RECORDS = 2 "logRecords" MANY Nested[log],
    }
    log {
        TIME = 1 "timeUnixNano" ONE Fixed64,
        SEVERITY = 2 "severityNumber" ONE Uint32,
        SEVERITY_TEXT = 3 "severityText" ONE Text,
        BODY = 5 "body" ONE Nested[any_value],
        ATTRIBUTES = 6 "attributes" MANY Nested[key_value],
        TRACE_ID = 9 "traceId" ONE Id(16),
        SPAN_ID = 10 "spanId" ONE Id(8),
    }
    metrics {
        RESOURCES = 1 "resourceMetrics" MANY Nested[resource_metrics],
    }
    resource_metrics {
        RESOURCE = 1 "resource" ONE Nested[resource],
        SCOPES = 2 "scopeMetrics" MANY Nested[scope_metrics],
    }
    scope_metrics {
        SCOPE = 1 "scope" ONE Nested[scope],
        METRICS = 2 "metrics" MANY Nested[metric],
    }
    metric {
        NAME = 1 "name" ONE Text,
        DESCRIPTION = 2 "description" ONE Text,
        GAUGE = 5 "gauge" ONE Nested[sum],
        SUM = 7 "sum" ONE Nested[sum],
        HISTOGRAM = 9 "histogram" ONE Nested[histogram],
        SUMMARY = 11 "summary" ONE Nested[summary],
    }
    sum {
        POINTS = 1 "dataPoints" MANY Nested[point],
        TEMPORALITY = 2 "aggregationTemporality" ONE Uint32,
        IS_MONOTONIC = 3 "isMonotonic" ONE Bool,
    }
    point {
        START = 2 "startTimeUnixNano" ONE Fixed64,
        TIME = 3 "timeUnixNano" ONE Fixed64,
        DOUBLE = 4 "asDouble" ONE Double,
        INT = 6 "asInt" ONE Fixed64,
        ATTRIBUTES = 7 "attributes" MANY Nested[key_value],
    }
    histogram {
        POINTS = 1 "dataPoints" MANY Nested[histogram_point],
        TEMPORALITY = 2 "aggregationTemporality" ONE Uint32,
    }
    histogram_point {
        START = 2 "startTimeUnixNano" ONE Fixed64,
        TIME = 3 "timeUnixNano" ONE Fixed64,
        COUNT = 4 "count" ONE Fixed64,
        SUM = 5 "sum" ONE Double,
        COUNTS = 6 "bucketCounts" MANY Fixed64,
        BOUNDS = 7 "explicitBounds" MANY Double,
        ATTRIBUTES = 9 "attributes" MANY Nested[key_value],
    }
    summary {
        POINTS = 1 "dataPoints" MANY Nested[summary_point],
    }
    summary_point {
        START = 2 "startTimeUnixNano" ONE Fixed64,
        TIME = 3 "timeUnixNano" ONE Fixed64,
        COUNT = 4 "count" ONE Fixed64,
        SUM = 5 "sum" ONE Double,
        QUANTILES = 6 "quantileValues" MANY Nested[quantile],
        ATTRIBUTES = 7 "attributes" MANY Nested[key_value],
    }
    quantile {
        QUANTILE = 1 "quantile" ONE Double,
        VALUE = 2 "value" ONE Double,
    }
    response {
        PARTIAL_SUCCESS = 1 "partialSuccess" ONE Nested[partial_success],
    }
    partial_success {
        REJECTED = 1 "rejectedSpans" ONE Int64,
        REJECTED_POINTS = 1 "rejectedDataPoints" ONE Int64,
        REJECTED_LOGS = 1 "rejectedLogRecords" ONE Int64,
        MESSAGE = 2 "errorMessage" ONE Text,
    }
}
