//! The numbers, JSON names and types of the fields of OTLP 1.x, for traces, metrics and logs. The tables
//! drive validation and the conversion between protobuf and JSON.

protobuf::messages! {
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
        ENTITIES = 3 "entityRefs" MANY Nested[entity],
    }
    entity {
        SCHEMA_URL = 1 "schemaUrl" ONE Text,
        TYPE = 2 "type" ONE Text,
        ID_KEYS = 3 "idKeys" MANY Text,
        DESCRIPTION_KEYS = 4 "descriptionKeys" MANY Text,
    }
    scope {
        NAME = 1 "name" ONE Text,
        VERSION = 2 "version" ONE Text,
        ATTRIBUTES = 3 "attributes" MANY Nested[key_value],
        DROPPED = 4 "droppedAttributesCount" ONE Uint32,
    }
    traces {
        RESOURCES = 1 "resourceSpans" MANY Nested[resource_spans],
    }
    resource_spans {
        RESOURCE = 1 "resource" ONE Nested[resource],
        SCOPES = 2 "scopeSpans" MANY Nested[scope_spans],
        SCHEMA_URL = 3 "schemaUrl" ONE Text,
    }
    scope_spans {
        SCOPE = 1 "scope" ONE Nested[scope],
        SPANS = 2 "spans" ITEMS Nested[span],
        SCHEMA_URL = 3 "schemaUrl" ONE Text,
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
        DROPPED = 4 "droppedAttributesCount" ONE Uint32,
    }
    link {
        TRACE_ID = 1 "traceId" ONE Id(16),
        SPAN_ID = 2 "spanId" ONE Id(8),
        TRACE_STATE = 3 "traceState" ONE Text,
        ATTRIBUTES = 4 "attributes" MANY Nested[key_value],
        DROPPED = 5 "droppedAttributesCount" ONE Uint32,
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
        SCHEMA_URL = 3 "schemaUrl" ONE Text,
    }
    scope_logs {
        SCOPE = 1 "scope" ONE Nested[scope],
        RECORDS = 2 "logRecords" ITEMS Nested[log],
        SCHEMA_URL = 3 "schemaUrl" ONE Text,
    }
    log {
        TIME = 1 "timeUnixNano" ONE Fixed64,
        SEVERITY = 2 "severityNumber" ONE Uint32,
        SEVERITY_TEXT = 3 "severityText" ONE Text,
        BODY = 5 "body" ONE Nested[any_value],
        ATTRIBUTES = 6 "attributes" MANY Nested[key_value],
        DROPPED = 7 "droppedAttributesCount" ONE Uint32,
        FLAGS = 8 "flags" ONE Fixed32,
        TRACE_ID = 9 "traceId" ONE Id(16),
        SPAN_ID = 10 "spanId" ONE Id(8),
        OBSERVED = 11 "observedTimeUnixNano" ONE Fixed64,
        EVENT_NAME = 12 "eventName" ONE Text,
    }
    metrics {
        RESOURCES = 1 "resourceMetrics" MANY Nested[resource_metrics],
    }
    resource_metrics {
        RESOURCE = 1 "resource" ONE Nested[resource],
        SCOPES = 2 "scopeMetrics" MANY Nested[scope_metrics],
        SCHEMA_URL = 3 "schemaUrl" ONE Text,
    }
    scope_metrics {
        SCOPE = 1 "scope" ONE Nested[scope],
        METRICS = 2 "metrics" MANY Nested[metric],
        SCHEMA_URL = 3 "schemaUrl" ONE Text,
    }
    metric {
        NAME = 1 "name" ONE Text,
        DESCRIPTION = 2 "description" ONE Text,
        UNIT = 3 "unit" ONE Text,
        GAUGE = 5 "gauge" ONE Nested[sum],
        SUM = 7 "sum" ONE Nested[sum],
        HISTOGRAM = 9 "histogram" ONE Nested[histogram],
        EXPONENTIAL = 10 "exponentialHistogram" ONE Nested[exponential],
        SUMMARY = 11 "summary" ONE Nested[summary],
        METADATA = 12 "metadata" MANY Nested[key_value],
    }
    sum {
        POINTS = 1 "dataPoints" ITEMS Nested[point],
        TEMPORALITY = 2 "aggregationTemporality" ONE Uint32,
        IS_MONOTONIC = 3 "isMonotonic" ONE Bool,
    }
    point {
        START = 2 "startTimeUnixNano" ONE Fixed64,
        TIME = 3 "timeUnixNano" ONE Fixed64,
        DOUBLE = 4 "asDouble" ONE Double,
        EXEMPLARS = 5 "exemplars" MANY Nested[exemplar],
        INT = 6 "asInt" ONE Sfixed64,
        ATTRIBUTES = 7 "attributes" MANY Nested[key_value],
        FLAGS = 8 "flags" ONE Uint32,
    }
    histogram {
        POINTS = 1 "dataPoints" ITEMS Nested[histogram_point],
        TEMPORALITY = 2 "aggregationTemporality" ONE Uint32,
    }
    histogram_point {
        START = 2 "startTimeUnixNano" ONE Fixed64,
        TIME = 3 "timeUnixNano" ONE Fixed64,
        COUNT = 4 "count" ONE Fixed64,
        SUM = 5 "sum" ONE Double,
        COUNTS = 6 "bucketCounts" MANY Fixed64,
        BOUNDS = 7 "explicitBounds" MANY Double,
        EXEMPLARS = 8 "exemplars" MANY Nested[exemplar],
        ATTRIBUTES = 9 "attributes" MANY Nested[key_value],
        FLAGS = 10 "flags" ONE Uint32,
        MIN = 11 "min" ONE Double,
        MAX = 12 "max" ONE Double,
    }
    exponential {
        POINTS = 1 "dataPoints" ITEMS Nested[exponential_point],
        TEMPORALITY = 2 "aggregationTemporality" ONE Uint32,
    }
    exponential_point {
        ATTRIBUTES = 1 "attributes" MANY Nested[key_value],
        START = 2 "startTimeUnixNano" ONE Fixed64,
        TIME = 3 "timeUnixNano" ONE Fixed64,
        COUNT = 4 "count" ONE Fixed64,
        SUM = 5 "sum" ONE Double,
        SCALE = 6 "scale" ONE Sint32,
        ZERO_COUNT = 7 "zeroCount" ONE Fixed64,
        POSITIVE = 8 "positive" ONE Nested[buckets],
        NEGATIVE = 9 "negative" ONE Nested[buckets],
        FLAGS = 10 "flags" ONE Uint32,
        EXEMPLARS = 11 "exemplars" MANY Nested[exemplar],
        MIN = 12 "min" ONE Double,
        MAX = 13 "max" ONE Double,
        ZERO_THRESHOLD = 14 "zeroThreshold" ONE Double,
    }
    buckets {
        OFFSET = 1 "offset" ONE Sint32,
        COUNTS = 2 "bucketCounts" MANY Uint64,
    }
    exemplar {
        TIME = 2 "timeUnixNano" ONE Fixed64,
        DOUBLE = 3 "asDouble" ONE Double,
        SPAN_ID = 4 "spanId" ONE Id(8),
        TRACE_ID = 5 "traceId" ONE Id(16),
        INT = 6 "asInt" ONE Sfixed64,
        ATTRIBUTES = 7 "filteredAttributes" MANY Nested[key_value],
    }
    summary {
        POINTS = 1 "dataPoints" ITEMS Nested[summary_point],
    }
    summary_point {
        START = 2 "startTimeUnixNano" ONE Fixed64,
        TIME = 3 "timeUnixNano" ONE Fixed64,
        COUNT = 4 "count" ONE Fixed64,
        SUM = 5 "sum" ONE Double,
        QUANTILES = 6 "quantileValues" MANY Nested[quantile],
        ATTRIBUTES = 7 "attributes" MANY Nested[key_value],
        FLAGS = 8 "flags" ONE Uint32,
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
