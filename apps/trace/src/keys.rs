//! The names of attributes.

/// The number of the node, an attribute of its resource.
pub const NODE: &str = "coterie.node";
/// The other node of a span that involves two.
pub const PEER: &str = "coterie.peer";
/// What a span has waited for.
pub const WAIT: &str = "coterie.wait";
/// The traffic class in whose queue a frame has waited.
pub const TRAFFIC_CLASS: &str = "coterie.traffic_class";
/// How often a request was sent.
pub const ATTEMPTS: &str = "coterie.attempts";
/// The operation of a span that has another name.
pub const OPERATION: &str = "coterie.operation";
/// The service of the mesh, or the container, to which a request has gone.
pub const SERVICE: &str = "coterie.service";
/// The ID of its instance.
pub const INSTANCE: &str = "coterie.instance";
/// The rule that has chosen the service.
pub const RULE: &str = "coterie.rule";
/// Why the mesh has sent a request to an instance: `first`, `retry`, `hedge` or `mirror`.
pub const TRY: &str = "coterie.try";
/// Why a request through the mesh has failed.
pub const FAILURE: &str = "coterie.failure";
/// Why a trace was kept although it was not sampled.
pub const TRIGGER: &str = "coterie.trigger";
/// What was added to the node's monotonic clock to get the times of a span, in nanoseconds.
pub const CLOCK_OFFSET: &str = "coterie.clock.offset_ns";
/// By how much those times can differ from the cluster's time, in nanoseconds. Absent if it is not known.
pub const CLOCK_ERROR: &str = "coterie.clock.error_ns";
/// The type of an error (OpenTelemetry's semantic conventions).
pub const ERROR_TYPE: &str = "error.type";
/// The stack trace in the event of an error (likewise).
pub const STACK_TRACE: &str = "exception.stacktrace";
/// The kind of a link to the parent (likewise).
pub const REFERENCE_TYPE: &str = "opentracing.ref_type";
/// The value of [`REFERENCE_TYPE`] for [`Relation::FollowsFrom`](crate::Relation).
pub const FOLLOWS_FROM: &str = "follows_from";
