//! Scenarios in the simulator, and tests of the simulator itself. One program is built sooner than many.

mod backups;
mod clocks;
mod conformance;
mod containers;
mod costs;
mod hardships;
mod large;
mod liars;
mod members;
mod memory;
mod mesh_core;
mod mesh_nodes;
#[cfg(feature = "mutants")]
mod mutants;
mod overload;
mod rot;
mod runs;
mod scenes;
mod silence;
mod tracing;
