//! Devices without a bus: QEMU's microvm and Firecracker describe them on the kernel command line.

use acpi::Device;

/// The prefix of a word that describes a device.
pub const WORD: &str = "virtio_mmio.device=";

/// Parses `virtio_mmio.device=SIZE@BASE:LINE` (Linux's format); `None` for other words.
pub fn parse(word: &str) -> Option<Device> {
    let (_size, index) = word.strip_prefix(WORD)?.split_once('@')?;
    let (base, line) = index.split_once(':')?;
    let base = u64::from_str_radix(base.strip_prefix("0x")?, 16).ok()?;
    Some(Device { base, line: line.parse().ok()? })
}
