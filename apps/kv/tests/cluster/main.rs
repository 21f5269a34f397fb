//! The services of several nodes on a model of the log.

mod exactly_once;
mod gaps;
mod harness;
mod named;
mod pipelines;
mod service;
mod versions;
