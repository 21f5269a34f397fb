//! Scenarios in the simulator, and tests of the simulator itself. One program is built sooner than many.

mod backups;
mod byzantine;
mod clocks;
mod command_line;
mod conformance;
mod containers;
mod corruption;
mod costs;
mod disasters;
mod etcd;
mod faults;
mod large;
mod members;
mod memory;
mod mesh_core;
mod mesh_nodes;
#[cfg(feature = "mutants")]
mod mutants;
mod overload;
mod queues;
mod runs;
mod scenario_files;
mod scenarios;
mod sched_core;
mod security;
mod silence;
mod tracing;
