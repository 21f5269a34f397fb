//! The PCI transport (Virtio 1.3, section 4.1).
//!
//! Buses and capabilities are read with the types of `virtio-drivers`. A circular
//! capability list is cut off at the maximum possible length.

mod bar;
mod capability;
mod device;
mod msix;

use alloc::vec::Vec;
use core::cell::RefCell;
use core::ptr::NonNull;

use virtio_drivers::transport::pci::bus::{
    Command, ConfigurationAccess, DeviceFunction, HeaderType, PciRoot,
};
use virtio_drivers::transport::pci::virtio_device_type;

use super::registers::Registers;
use super::{DeviceType, Unsupported};
use capability::Window;
pub use device::{PciDevice, PciDoorbell};
pub use msix::{InterruptError, InterruptMessage, InterruptSource};

/// Devices with a lower ID have the interface from before version 1.0, and perhaps the modern one as well.
const MODERN_ID_MIN: u32 = 0x1040;

/// A virtio device on a PCI bus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Found {
    /// The device type.
    pub device_type: DeviceType,
    /// Its PCI address.
    pub device_function: DeviceFunction,
}

/// Why a device cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PciDeviceError {
    /// A required structure is missing, too short, or misaligned (contains the capability type).
    #[error("virtio PCI capability {0} is missing or malformed")]
    MissingStructure(u8),
    /// A base address register is unassigned, not a memory BAR, too small for the structures in it, or out of
    /// reach.
    #[error("invalid PCI base address register {0}")]
    BaseAddress(u8),
    /// The device only has the interface from before version 1.0.
    #[error("it does not support virtio 1.0")]
    Legacy,
}

/// The PCI buses of a machine.
#[derive(Debug)]
pub struct Pci<C> {
    access: RefCell<C>,
}

impl<C: ConfigurationAccess> Pci<C> {
    /// Uses `access` for the configuration space.
    pub fn new(access: C) -> Pci<C> {
        Pci { access: RefCell::new(access) }
    }

    /// Finds all virtio devices, on the first bus and behind all bridges configured by the firmware. Also
    /// returns the other disk controllers and NICs.
    pub fn discover(&self) -> (Vec<Found>, Vec<Unsupported>) {
        let root = self.root();
        let (mut found, mut others) = (Vec::new(), Vec::new());
        let mut seen = [false; 256];
        let mut buses = alloc::vec![0_u8];
        while let Some(bus) = buses.pop() {
            if core::mem::replace(&mut seen[usize::from(bus)], true) {
                continue;
            }
            for (device_function, information) in root.enumerate_bus(bus) {
                if information.header_type == HeaderType::PciPciBridge {
                    buses.push(self.secondary_bus(device_function));
                } else if let Some(device_type) = virtio_device_type(&information) {
                    found.push(Found { device_type, device_function });
                } else {
                    others.extend(Unsupported::on_pci(device_function, &information));
                }
            }
        }
        (found, others)
    }

    /// Enables memory access and bus mastering of the device, and locates its registers. `map` returns the
    /// address where a physical range is mapped, or `None` if it is out of reach.
    ///
    /// # Errors
    /// If a required structure is missing or cannot be accessed.
    ///
    /// # Safety
    /// `map` returns permanently mapped registers of the requested length. No other driver uses the device.
    pub unsafe fn open(
        &self,
        found: Found,
        map: impl Fn(u64, usize) -> Option<NonNull<u8>>,
    ) -> Result<PciDevice, PciDeviceError> {
        let device_function = found.device_function;
        let registers = |window: Window| {
            let address = self.physical_address(device_function, &window)?;
            let length = window.length as usize;
            let base = map(address, length).ok_or(PciDeviceError::BaseAddress(window.bar))?;
            // SAFETY: the caller promises that what `map` gives is valid.
            Ok(unsafe { Registers::new(base, length) })
        };
        let structures = capability::read(self, device_function).map_err(|error| {
            let is_old = self.read_word(device_function, 0) >> 16 < MODERN_ID_MIN;
            if is_old { PciDeviceError::Legacy } else { error }
        })?;
        let mut root = self.root();
        let (_status, command) = root.get_status_command(device_function);
        let wanted = Command::MEMORY_SPACE | Command::BUS_MASTER | Command::INTERRUPT_DISABLE;
        let mut command = command | wanted;
        // The interrupt line is only used without MSI-X.
        command.set(Command::INTERRUPT_DISABLE, structures.msix.is_some());
        root.set_command(device_function, command);
        let interrupts = match structures.msix {
            Some(msix) => Some(msix::Table::new(self, device_function, msix, registers)?),
            None => None,
        };
        PciDevice::new(found.device_type, &structures, interrupts, registers)
    }

    /// A temporary PCI root.
    fn root(&self) -> PciRoot<Lent<'_, C>> {
        PciRoot::new(Lent(&self.access))
    }

    fn read_word(&self, device: DeviceFunction, register: u8) -> u32 {
        self.access.borrow().read_word(device, register)
    }

    fn write_word(&self, device: DeviceFunction, register: u8, data: u32) {
        self.access.borrow_mut().write_word(device, register, data);
    }

    /// The bus behind a bridge (PCI local bus 3.0; bridge architecture 1.2, section 3.2.5.4).
    fn secondary_bus(&self, bridge: DeviceFunction) -> u8 {
        self.read_word(bridge, 0x18).to_le_bytes()[1]
    }

    /// The physical address of a window, if its BAR is assigned and large enough.
    fn physical_address(
        &self,
        device: DeviceFunction,
        window: &Window,
    ) -> Result<u64, PciDeviceError> {
        let error = PciDeviceError::BaseAddress(window.bar);
        let bar = bar::memory(self, device, window.bar).ok_or(error)?;
        let end = u64::from(window.offset) + u64::from(window.length);
        (end <= bar.end - bar.start).then(|| bar.start + u64::from(window.offset)).ok_or(error)
    }
}

/// Access to the configuration space, shared by several temporary roots.
struct Lent<'a, C>(&'a RefCell<C>);

impl<C: ConfigurationAccess> ConfigurationAccess for Lent<'_, C> {
    fn read_word(&self, device: DeviceFunction, register: u8) -> u32 {
        self.0.borrow().read_word(device, register)
    }

    fn write_word(&mut self, device: DeviceFunction, register: u8, data: u32) {
        self.0.borrow_mut().write_word(device, register, data);
    }

    unsafe fn unsafe_clone(&self) -> Self {
        Lent(self.0)
    }
}
