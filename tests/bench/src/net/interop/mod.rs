//! Interoperability tests with other devices, drivers and TCP stacks. They check that both sides count the
//! same frames and bytes, not the speed. `tests/vm` runs them.

pub mod linux;
mod peer;
pub mod rss;
pub mod tap;
pub mod testpmd;
pub mod virtio_user;
