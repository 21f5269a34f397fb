//! Tests of the crate's public interface.

mod cluster_clock;
mod formats;
mod histogram;
mod peer_clock;
mod propagation;
mod sampling;
mod tracer;
