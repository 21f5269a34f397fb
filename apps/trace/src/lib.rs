//! Distributed tracing, compatible with W3C Trace Context and OpenTelemetry.
//!
//! - [`propagation`] reads and writes a [`SpanContext`] in HTTP headers.
//! - A [`Tracer`] starts and ends spans. It keeps those that a [`Sampler`] or a trigger selects in a
//!   [`SpanStore`], and all others in its flight recorder.
//! - A [`Histogram`] provides latency percentiles, and can be merged with those of other nodes.
//! - A [`ClusterClock`] gives the spans of all nodes the same time, with a bound on its error.
//! - [`otlp`] is the format of finished spans. A [`Span`] reads it, and a [`Trace`] is a tree of spans.
//!
//! The crate does no I/O, and reads no clock.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod cluster_clock;
mod context;
mod hex;
mod histogram;
mod id;
mod json;
pub mod keys;
pub mod otlp;
mod peer_clock;
pub mod propagation;
mod ring;
mod sampling;
mod span_data;
mod store;
mod tracer;
mod view;

pub use cluster_clock::{ClusterClock, Correction};
pub use context::{SamplingDecision, SpanContext};
pub use histogram::{Exemplar, Histogram, LatencyBucket};
pub use id::{SpanId, TraceId};
pub use peer_clock::{Offset, PeerClock, Timestamps, Trip};
pub use ring::Ring;
pub use sampling::{Outcome, Policy, Randomness, Sampler, Threshold, Thresholds};
pub use span_data::{Annotation, Name, Relation, SpanData, SpanError, SpanKind};
pub use store::{Batch, SpanStore};
pub use tracer::{
    Capacity, ClosedSpan, Description, Interest, Kept, Losses, OpenSpan, Operation, OperationId,
    SpanHandle, Subject, Template, Tracer,
};
pub use view::{Filter, Row, Span, Trace, printable, to_perfetto};
