//! Devices without a bus: QEMU's microvm and Firecracker describe them on the kernel command line.

/// A virtio-mmio device, described as `virtio_mmio.device=SIZE@BASE:LINE` (Linux's format).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MmioDevice {
    /// Address of its registers.
    pub base: u64,
    /// Its interrupt line at the I/O APIC.
    pub line: u8,
}

/// The prefix of a word that describes a device.
pub const WORD: &str = "virtio_mmio.device=";

/// Parses a word of the command line; `None` if it does not describe a device.
pub fn parse(word: &str) -> Option<MmioDevice> {
    let (_size, index) = word.strip_prefix(WORD)?.split_once('@')?;
    let (base, line) = index.split_once(':')?;
    let base = u64::from_str_radix(base.strip_prefix("0x")?, 16).ok()?;
    Some(MmioDevice { base, line: line.parse().ok().filter(|line| *line < 24)? })
}
