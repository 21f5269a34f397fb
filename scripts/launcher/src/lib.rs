//! The host's side of a cluster: creates, controls and inspects its virtual machines and their disks.

pub mod audit;
pub mod clock;
pub mod cluster;
mod file;
pub mod image;
pub mod interrupt;
pub mod program;
pub mod script;
mod toml_file;
