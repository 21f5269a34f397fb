//! Message-signalled interrupts (MSI-X; PCI local bus 3.0, section 6.8.2).

use alloc::vec::Vec;

use virtio_drivers::transport::pci::bus::{CapabilityInfo, ConfigurationAccess, DeviceFunction};

use super::capability::Window;
use super::{Pci, PciDeviceError};
use crate::transport::registers::Registers;

const ENABLE: u32 = 1 << 31;
const MASK_ALL: u32 = 1 << 30;
const TABLE_SIZE: u16 = 0x7ff;
const ENTRY_BYTES: u32 = 16;

/// The source of an interrupt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum InterruptSource {
    /// A configuration change: the link state, or a needed reset.
    Configuration,
    /// A completion in this queue.
    Queue(u16),
}

/// The address and the data of an interrupt message. For a local APIC: `0xFEE0_0000 | id << 12`, and the
/// vector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InterruptMessage {
    /// The address to write to.
    pub address: u64,
    /// The data to write.
    pub data: u32,
}

/// Why an interrupt cannot be assigned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InterruptError {
    /// The device does not support MSI-X.
    #[error("the device does not support MSI-X")]
    Unsupported,
    /// The MSI-X table of the device is full.
    #[error("the MSI-X table of the device is full")]
    TableFull,
}

/// The MSI-X table of a device, which is enabled when this is created.
#[derive(Debug)]
pub(super) struct Table {
    registers: Registers,
    /// Number of entries in the table.
    entries: u16,
    /// The messages in its first entries. A message is only written once, even if several sources share it.
    messages: Vec<InterruptMessage>,
}

impl Table {
    /// Locates the table, masks all entries, and enables MSI-X.
    pub(super) fn new<C: ConfigurationAccess>(
        pci: &Pci<C>,
        device: DeviceFunction,
        capability: CapabilityInfo,
        registers: impl Fn(Window) -> Result<Registers, PciDeviceError>,
    ) -> Result<Table, PciDeviceError> {
        let entries = (capability.private_header & TABLE_SIZE) + 1;
        let location = pci.read_word(device, capability.offset + 4);
        let window = Window {
            bar: (location & 7) as u8,
            offset: location & !7,
            length: u32::from(entries) * ENTRY_BYTES,
        };
        let table = Table { registers: registers(window)?, entries, messages: Vec::new() };
        // The whole table is masked while its entries, whose content is undefined, are masked one by one.
        let control = pci.read_word(device, capability.offset);
        pci.write_word(device, capability.offset, control | ENABLE | MASK_ALL);
        for entry in 0..entries {
            table.registers.write(Table::entry(entry) + 12, 1_u32);
        }
        pci.write_word(device, capability.offset, (control | ENABLE) & !MASK_ALL);
        Ok(table)
    }

    const fn entry(index: u16) -> usize {
        index as usize * ENTRY_BYTES as usize
    }

    /// The entry with `message`, which is added if necessary.
    pub(super) fn entry_for(&mut self, message: InterruptMessage) -> Result<u16, InterruptError> {
        if let Some(index) = self.messages.iter().position(|known| *known == message) {
            return Ok(index as u16);
        }
        let index = self.messages.len() as u16;
        if index == self.entries {
            return Err(InterruptError::TableFull);
        }
        let entry = Table::entry(index);
        self.registers.write(entry, message.address as u32);
        self.registers.write(entry + 4, (message.address >> 32) as u32);
        self.registers.write(entry + 8, message.data);
        self.registers.write(entry + 12, 0_u32);
        self.messages.push(message);
        Ok(index)
    }
}
