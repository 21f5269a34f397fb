//! Tests of whole nodes, through their ports.

mod admission;
mod containers;
mod mesh;
mod trace;
pub(crate) mod world;
