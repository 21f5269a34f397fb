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
