//! The virtual machines of nodes: their command lines, memory, starts, stops and pauses.

pub mod launch;
pub mod machine;
pub mod memory;
pub mod paused;
