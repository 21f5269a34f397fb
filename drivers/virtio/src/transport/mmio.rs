//! Memory-mapped devices without a bus (Virtio 1.3, section 4.2), as on QEMU's microvm.

use core::ptr::NonNull;

use virtio_drivers::transport::Transport as _;
use virtio_drivers::transport::mmio::{MmioError, MmioTransport, MmioVersion, VirtIOHeader};

use super::{DeviceType, Transport};

/// Size of the registers of a device, including its configuration space.
pub const MMIO_BYTES: usize = 0x200;

impl Transport for MmioTransport<'_> {
    /// Not supported: the transport in `virtio-drivers` does not write the register for it (`QueueReset`),
    /// and QEMU's devices do not have it. If a queue is only marked as not ready, it continues in its old
    /// state when it is ready again.
    fn resets_queues(&self) -> bool {
        false
    }
}

/// Opens the device whose registers are at `base`, and returns its type.
///
/// # Errors
/// If there is no device, or a legacy one from before version 1.0 (start QEMU with
/// `virtio-mmio.force-legacy=off`).
///
/// # Safety
/// [`MMIO_BYTES`] at `base` are permanently mapped registers, which nobody else uses.
pub unsafe fn open_mmio(
    base: NonNull<u8>,
) -> Result<(DeviceType, MmioTransport<'static>), MmioError> {
    if !base.cast::<VirtIOHeader>().is_aligned() {
        return Err(MmioError::MmioRegionTooSmall);
    }
    // SAFETY: the caller's promise, and the alignment was checked.
    let transport = unsafe { MmioTransport::new(base.cast(), MMIO_BYTES) }?;
    match transport.version() {
        MmioVersion::Modern => Ok((transport.device_type(), transport)),
        MmioVersion::Legacy => Err(MmioError::UnsupportedVersion(MmioVersion::Legacy.into())),
    }
}

/// The type of the device whose registers are at `base`, whatever its version is; `None` if it is unknown.
///
/// # Safety
/// [`MMIO_BYTES`] at `base` are mapped registers.
pub unsafe fn mmio_type(base: NonNull<u8>) -> Option<DeviceType> {
    const DEVICE_ID: usize = 2;
    let words = Some(base.cast::<u32>()).filter(|words| words.is_aligned())?;
    // SAFETY: the caller's promise, and the alignment was checked.
    unsafe { words.add(DEVICE_ID).read_volatile() }.try_into().ok()
}
