//! Device discovery and register access.
//!
//! The drivers are generic over [`Transport`], which extends the trait of the same name in `virtio-drivers`
//! by one function. There are two transports:
//!
//! - [`PciDevice`], implemented here and found with [`Pci::discover`]. It uses MSI-X: call
//!   [`PciDevice::set_interrupt`] before passing it to a driver. A device without MSI-X has an interrupt
//!   line.
//! - [`MmioTransport`] from `virtio-drivers`, opened with [`open_mmio`]. It has an interrupt line.
//!
//! A line stays high until it is acknowledged. The drivers do so whenever they enable interrupts, so that the
//! line rises again.

mod doorbell;
mod mmio;
mod pci;
mod registers;
mod unsupported;

pub use doorbell::{Doorbell, Doorbells};
pub use mmio::{MMIO_BYTES, mmio_type, open_mmio};
pub use pci::{
    Found, InterruptError, InterruptMessage, InterruptSource, Pci, PciDevice, PciDeviceError,
    PciDoorbell,
};
pub use unsupported::{Advice, Place, Purpose, Unsupported};
pub use virtio_drivers::transport::DeviceType;
pub use virtio_drivers::transport::mmio::{MmioError, MmioTransport};
pub use virtio_drivers::transport::pci::bus::{ConfigurationAccess, DeviceFunction};

/// Access to the registers of a device.
pub trait Transport: virtio_drivers::transport::Transport {
    /// Whether the device resets a queue that is disabled, which `VIRTIO_F_RING_RESET` requires (Virtio 1.3,
    /// section 2.6.1). Devices offer this feature whether or not the transport supports it.
    fn resets_queues(&self) -> bool;
}
