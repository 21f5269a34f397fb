//! Simulated devices for tests, which access the driver's rings in memory like real ones.
//!
//! [`device`] returns the two ends of a device: a [`FakeTransport`] for the driver, and a [`FakeDevice`] for
//! a test that acts as the device, on the same thread or another one. [`FakeNetwork`] and [`FakeDisk`] work
//! correctly, [`FaultInjector`] misbehaves in every possible way; a test that needs a specific violation uses
//! [`DeviceRing`] directly.
//!
//! A device accesses the driver's memory only within [`FakeDevice::with_ring`], and a reset waits for that.
//! So there are no accesses after a reset, which the drivers rely on.

mod bell;
mod disk;
mod injector;
mod network;
mod ring;
mod transport;

pub use bell::Bell;
pub use disk::{FakeDisk, STATUS_IO_ERROR, STATUS_OK, STATUS_UNSUPPORTED};
pub use injector::FaultInjector;
pub use network::FakeNetwork;
pub use ring::{Chain, DeviceRing};
pub use transport::{FakeDevice, FakeDoorbell, FakeOptions, FakeTransport, InterruptKind, device};

/// `VIRTIO_F_EVENT_IDX`.
pub const EVENT_INDEX: u64 = 1 << 29;
/// `VIRTIO_F_RING_PACKED`.
pub const PACKED: u64 = 1 << 34;
/// `VIRTIO_F_VERSION_1`.
pub const VERSION_1: u64 = 1 << 32;

/// Allocates memory for rings, with the signature that the drivers expect.
pub fn allocate(bytes: usize) -> Option<pool::Region> {
    Some(pool::Region::on_heap(bytes))
}
