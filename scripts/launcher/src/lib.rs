//! The host's side of a cluster: creates, controls and inspects its virtual machines and their disks.

pub mod arguments;
pub mod clock;
pub mod cluster;
pub mod file;
pub mod image;
pub mod interrupt;
pub mod program;
pub mod script;
