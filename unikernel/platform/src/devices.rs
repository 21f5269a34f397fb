//! Device discovery: maps the registers, and routes the interrupts.

use alloc::vec::Vec;
use core::fmt::{self, Write};

use pool::Region;
use virtio::transport::{
    DeviceType, InterruptMessage, InterruptSource, MMIO_BYTES, MmioError, MmioTransport, Pci,
    PciDevice, PciDeviceError, Place, Unsupported, mmio_type, open_mmio,
};

use crate::interrupts::Interrupts;
use crate::paging::map_registers;
use crate::serial::Serial;
use crate::{boot, mmio, pci};

/// Why a device cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiscoveryError {
    /// It needs an interrupt line whose routing is unknown.
    NoInterruptLine,
    /// Its MSI-X table is too small.
    NoInterruptMessage,
}

impl fmt::Display for DiscoveryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DiscoveryError::NoInterruptLine => {
                "a device without MSI-X has no usable interrupt line"
            }
            DiscoveryError::NoInterruptMessage => "the MSI-X table of a device is too small",
        })
    }
}

/// Prepares the virtio devices on the PCI bus, and passes them to `take`, one by one. Returns the disk
/// controllers and NICs that there is no driver for.
///
/// # Errors
/// If a device cannot be used, or `take` fails.
pub fn on_pci<E: From<DiscoveryError>>(
    ports: pci::ConfigurationPorts,
    interrupts: &mut Interrupts,
    mut take: impl FnMut(DeviceType, PciDevice) -> Result<(), E>,
) -> Result<Vec<Unsupported>, E> {
    let bus = Pci::new(ports);
    let (all, mut unsupported) = bus.discover();
    for found in all {
        // SAFETY: the mappings are permanent, and the kernel has no drivers for these devices.
        let mut device = match unsafe { bus.open(found, map_registers) } {
            Ok(device) => device,
            Err(error) => {
                // It may not be needed. Errors on the serial port are ignored.
                let index = found.device_function;
                let _ =
                    writeln!(Serial::new(), "coterie: the device at {index} is ignored: {error}");
                if error == PciDeviceError::Legacy {
                    unsupported
                        .splice(..0, Unsupported::legacy(found.device_type, Place::Pci(index)));
                }
                continue;
            }
        };
        if !interrupts_us(found.device_type) {
            // It is polled, or not used.
        } else if device.has_line() {
            let line = pci::interrupt_line(found.device_function.device);
            line.and_then(|line| interrupts.line(line)).ok_or(DiscoveryError::NoInterruptLine)?;
        } else {
            send_messages(&mut device, found.device_type, interrupts)?;
        }
        take(found.device_type, device)?;
    }
    Ok(unsupported)
}

fn interrupts_us(kind: DeviceType) -> bool {
    matches!(kind, DeviceType::Network | DeviceType::Block | DeviceType::ScsiHost)
}

/// Each queue in use has an interrupt of its own. Configuration changes share one among all devices.
fn send_messages(
    device: &mut PciDevice,
    device_type: DeviceType,
    interrupts: &mut Interrupts,
) -> Result<(), DiscoveryError> {
    let queues: &[u16] = match device_type {
        DeviceType::Network => &[virtio::net::RECEIVE_QUEUE, virtio::net::TRANSMIT_QUEUE],
        DeviceType::ScsiHost => &[virtio::blk::SCSI_QUEUE],
        _ => &[virtio::blk::REQUEST_QUEUE],
    };
    for &queue in queues {
        let Some(message) = interrupts.message() else { continue };
        let message = InterruptMessage { address: message.address, data: message.data };
        device
            .set_interrupt(InterruptSource::Queue(queue), message)
            .map_err(|_| DiscoveryError::NoInterruptMessage)?;
    }
    let message = interrupts.change_message();
    let message = InterruptMessage { address: message.address, data: message.data };
    // A device without space for it is polled occasionally, like all devices.
    let _ = device.set_interrupt(InterruptSource::Configuration, message);
    Ok(())
}

/// Routes the interrupts of another queue pair of a NIC to another processor. Returns false if the MSI-X
/// table of the NIC is too small: then the pair cannot be used.
pub fn send_pair_to(nic: &mut PciDevice, pair: u16, message: crate::interrupts::Message) -> bool {
    let message = InterruptMessage { address: message.address, data: message.data };
    [2 * pair, 2 * pair + 1].into_iter().all(|queue| {
        let source = InterruptSource::Queue(queue);
        nic.set_interrupt(source, message).is_ok()
    })
}

/// Prepares the devices described on the command line, or else in the ACPI tables, and passes them to
/// `take`, one by one. Returns the disks and NICs that are too old.
///
/// # Errors
/// If `take` fails.
pub fn on_board<E>(
    command_line: &str,
    interrupts: &mut Interrupts,
    mut take: impl FnMut(DeviceType, MmioTransport<'static>) -> Result<(), E>,
) -> Result<Vec<Unsupported>, E> {
    let mut unsupported = Vec::new();
    let named = command_line.split_ascii_whitespace().filter_map(mmio::parse);
    let is_any_named = named.clone().next().is_some();
    for index in named.chain(boot::tables().virtio.iter().copied().filter(|_| !is_any_named)) {
        let Some(base) = map_registers(index.base, MMIO_BYTES) else { continue };
        // SAFETY: the machine says that a device's registers are there, and they are mapped.
        match unsafe { open_mmio(base) } {
            Ok((kind, transport))
                if !interrupts_us(kind) || interrupts.line(index.line).is_some() =>
            {
                take(kind, transport)?;
            }
            Err(MmioError::UnsupportedVersion(1)) => {
                // SAFETY: as above.
                let kind = unsafe { mmio_type(base) };
                unsupported
                    .extend(kind.and_then(|it| Unsupported::legacy(it, Place::Memory(index.base))));
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(unsupported)
}

/// Takes whole pages from the start of the memory that devices can access; `None` if there is not enough.
pub fn cut(arena: &mut Option<Region>, bytes: usize) -> Option<Region> {
    let whole = arena.take()?;
    let length = bytes.next_multiple_of(pool::PAGE_BYTES);
    if length > whole.length() {
        *arena = Some(whole);
        return None;
    }
    let (piece, rest) = whole.split_at(length);
    *arena = (rest.length() > 0).then_some(rest);
    Some(piece)
}
