//! Limits of distributed tracing.

/// Maximum number of members in a `tracestate` header (W3C Trace Context). A longer list is invalid.
pub const TRACESTATE_MEMBERS_MAX: usize = 32;

/// Maximum length of a `tracestate` header that is passed on, which is the minimum that W3C recommends.
pub const TRACESTATE_MAX_BYTES: usize = 512;

/// Maximum number of members in a `baggage` header that is passed on, which is the minimum of W3C Baggage.
pub const BAGGAGE_MEMBERS_MAX: usize = 64;

/// Maximum length of a `baggage` header that is passed on, which is the minimum of W3C Baggage.
pub const BAGGAGE_MAX_BYTES: usize = 8_192;

/// How many requests per second and operation are traced because their caller asks for it. More are sampled.
pub const TRACE_REQUESTED_PER_SECOND: u32 = 2_000;

/// The longest latency that a histogram resolves, about 18 minutes. Longer ones share its last bucket.
pub const TRACE_LATENCY_MAX_NANOS: u64 = (1 << 40) - 1;

/// Maximum difference between the clock rates of two nodes for which the error of an offset is correct.
pub const TRACE_CLOCK_DRIFT_PPM: u64 = 1_000;

/// How many spans can be live on the smallest node.
pub const TRACE_LIVE_SPANS_MIN: usize = 1_024;

/// Maximum number of attributes and events that are added to a live span.
pub const TRACE_ANNOTATIONS_MAX: usize = 4;

/// Maximum length of the message of an error in a span, and of a name in a search.
pub const TRACE_MESSAGE_MAX_BYTES: usize = 256;

/// Maximum number of addresses in a stack trace.
pub const TRACE_STACK_FRAMES_MAX: usize = 8;

/// Maximum size of an encoded span, and of the description of its source.
pub const TRACE_SPAN_MAX_BYTES: usize = 8 * 1_024;

/// How many traces per second and operation are kept by triggers, on each node.
pub const TRACE_TRIGGERS_PER_SECOND: u32 = 10;

/// Maximum size of an application's batch, before and after decompression. It is the default limit of gRPC.
pub const TRACE_IMPORT_MAX_BYTES: usize = 4 * 1_024 * 1_024;

/// Maximum number of traces in the result of a search.
pub const TRACE_SEARCH_MAX: usize = 100;

const _: () = assert!(TRACE_SPAN_MAX_BYTES <= u16::MAX as usize);
const _: () = assert!(8 * TRACE_MESSAGE_MAX_BYTES <= TRACE_SPAN_MAX_BYTES / 2);
