//! Tests of the detector.

mod accuracy;
mod cluster;
mod node;
