//! `export`: clusters on several hosts, run by other tools.

pub mod files;
pub mod guide;
pub mod kubevirt;
pub mod libvirt;
pub mod nomad;
mod rig;
pub mod systemd;
