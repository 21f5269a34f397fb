//! Base address registers (PCI local bus 3.0, section 6.2.5.1).

use core::ops::Range;

use virtio_drivers::transport::pci::bus::{Command, ConfigurationAccess, DeviceFunction};

use super::Pci;

/// Offset of the first register in the configuration space, and their number.
const FIRST: u8 = 0x10;
const COUNT: u8 = 6;
/// The low bits of a register are not part of the address.
const FLAGS: u32 = 0b1111;
const KIND: u32 = 0b111;
const MEMORY_32: u32 = 0b000;
const MEMORY_64: u32 = 0b100;

/// The physical addresses of a BAR; `None` unless it is an assigned memory BAR.
///
/// Each half of a 64-bit BAR is measured and restored before the other is touched. `virtio-drivers` restores
/// the upper half while the lower one still has all bits set, and Cloud Hypervisor, which takes a write of
/// the upper half as the end of a move, would move the device there.
pub(super) fn memory<C: ConfigurationAccess>(
    pci: &Pci<C>,
    device: DeviceFunction,
    bar: u8,
) -> Option<Range<u64>> {
    let register = |bar: u8| (bar < COUNT).then(|| FIRST + 4 * bar);
    let low = register(bar)?;
    let high = match pci.read_word(device, low) & KIND {
        MEMORY_32 => None,
        MEMORY_64 => Some(register(bar + 1)?),
        _ => return None,
    };
    let measure = |register| {
        let value = pci.read_word(device, register);
        pci.write_word(device, register, u32::MAX);
        let mask = pci.read_word(device, register);
        pci.write_word(device, register, value);
        (value, mask)
    };
    // The device must not decode addresses meanwhile.
    let (_status, command) = pci.root().get_status_command(device);
    pci.root().set_command(device, command - Command::IO_SPACE - Command::MEMORY_SPACE);
    let (low, low_mask) = measure(low);
    let (high, high_mask) = high.map_or((0, 0), measure);
    pci.root().set_command(device, command);
    let join = |high: u32, low: u32| u64::from(high) << 32 | u64::from(low & !FLAGS);
    let size = 1_u64.checked_shl(join(high_mask, low_mask).trailing_zeros())?;
    let address = join(high, low);
    (address > 0).then_some(address..address.checked_add(size)?)
}
