//! The ports of the host that lead into the service mesh.

pub mod exposed;
pub(super) mod port;

pub(super) use exposed::warn_of_busy_ports;
