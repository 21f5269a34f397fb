//! Building blocks of distributed tracing, compatible with W3C Trace Context and OpenTelemetry.
//!
//! - [`propagation`] reads and writes a [`SpanContext`] in HTTP headers.
//! - A [`Sampler`] decides which traces are kept, so that totals can be estimated from them without bias.
//! - A [`Histogram`] provides latency percentiles, and can be merged with those of other nodes.
//! - A [`PeerClock`] measures the offset of another node's clock, with a bound on its error.
//!
//! The crate does no I/O, reads no clock, and uses no floating-point numbers.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod context;
mod hex;
mod histogram;
mod id;
mod peer_clock;
pub mod propagation;
mod sampling;

pub use context::{SamplingDecision, SpanContext};
pub use histogram::{Exemplar, Histogram, LatencyBucket};
pub use id::{SpanId, TraceId};
pub use peer_clock::{Offset, PeerClock, Timestamps, Trip};
pub use sampling::{Outcome, Policy, Randomness, Sampler, Threshold, Thresholds};
