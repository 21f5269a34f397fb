//! Names the disk controllers and NICs that there is no driver for, and says what to use instead.

use core::fmt;

use virtio_drivers::transport::pci::bus::DeviceFunctionInfo;

use super::{DeviceFunction, DeviceType};

/// The vendors of devices that are known by name.
const INTEL: u16 = 0x8086;
const VMWARE: u16 = 0x15ad;
const REALTEK: u16 = 0x10ec;
const AMAZON: u16 = 0x1d0f;
const GOOGLE: u16 = 0x1ae0;
const LSI: u16 = 0x1000;
/// Classes of PCI devices.
const STORAGE: u8 = 1;
const NETWORK: u8 = 2;

/// Further devices are only counted, so that a message fits on the screen.
const NAMED_MAX: usize = 4;

/// What a device is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// It is a disk, or a controller for disks.
    Disks,
    /// It is a NIC.
    Network,
}

/// Where a device is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Place {
    /// On a PCI bus.
    Pci(DeviceFunction),
    /// At this physical address, without a bus.
    Memory(u64),
}

/// A device that a machine may have instead of the virtio device that is needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unsupported {
    purpose: Purpose,
    name: &'static str,
    place: Place,
    is_legacy: bool,
}

impl Unsupported {
    /// A virtio device from before version 1.0; `None` unless it is for disks or the network.
    pub fn legacy(kind: DeviceType, place: Place) -> Option<Unsupported> {
        let (purpose, name) = match kind {
            DeviceType::Block => (Purpose::Disks, "legacy virtio-blk device"),
            DeviceType::ScsiHost => (Purpose::Disks, "legacy virtio-scsi controller"),
            DeviceType::Network => (Purpose::Network, "legacy virtio-net device"),
            _ => return None,
        };
        Some(Unsupported { purpose, name, place, is_legacy: true })
    }

    /// A PCI device that is not virtio; `None` unless it is for disks or the network.
    pub(super) fn on_pci(at: DeviceFunction, device: &DeviceFunctionInfo) -> Option<Unsupported> {
        let name = match (device.class, device.subclass, device.vendor_id, device.device_id) {
            (STORAGE, _, VMWARE, 0x07c0) => "PVSCSI controller",
            (STORAGE, 0 | 4 | 7, LSI, _) => "LSI controller",
            (STORAGE, 0 | 7, ..) => "SCSI controller",
            (STORAGE, 1, ..) => "IDE controller",
            (STORAGE, 4, ..) => "RAID controller",
            (STORAGE, 6, ..) => "SATA controller",
            (STORAGE, 8, ..) => "NVMe controller",
            (STORAGE, ..) => "storage controller",
            (NETWORK, _, INTEL, 0x100c | 0x100e | 0x100f) => "e1000 NIC",
            (NETWORK, _, INTEL, 0x10d3) => "e1000e NIC",
            (NETWORK, _, INTEL, _) => "Intel NIC",
            (NETWORK, _, VMWARE, 0x07b0) => "vmxnet3 NIC",
            (NETWORK, _, REALTEK, 0x8139) => "rtl8139 NIC",
            (NETWORK, _, AMAZON, _) => "ENA NIC",
            (NETWORK, _, GOOGLE, _) => "gVNIC",
            (NETWORK, ..) => "NIC",
            _ => return None,
        };
        let purpose = if device.class == STORAGE { Purpose::Disks } else { Purpose::Network };
        Some(Unsupported { purpose, name, place: Place::Pci(at), is_legacy: false })
    }
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.place {
            Place::Pci(place) => write!(f, "the {} at {place}", self.name),
            Place::Memory(address) => write!(f, "the {} at {address:#x}", self.name),
        }
    }
}

/// The end of a message about something that is missing. It begins with a semicolon, names the devices with
/// this purpose, and says what to do. Without such devices it is empty.
///
/// It does not claim that anything is attached to a controller: most boards have one for SATA or IDE.
#[derive(Clone, Copy, Debug)]
pub struct Advice<'a>(pub Purpose, pub &'a [Unsupported]);

impl fmt::Display for Advice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Advice(purpose, all) = *self;
        let devices = all.iter().filter(|it| it.purpose == purpose);
        for (index, device) in devices.clone().take(NAMED_MAX).enumerate() {
            write!(f, "{} {device}", if index == 0 { "; there is no driver for" } else { " or" })?;
        }
        match devices.clone().count() {
            0 => return Ok(()),
            1..=NAMED_MAX => {}
            count => write!(f, " or {} more", count - NAMED_MAX)?,
        }
        let legacy = devices.clone().find(|it| it.is_legacy);
        f.write_str(match (legacy.map(|it| it.place), purpose) {
            (Some(Place::Pci(_)), _) => ": turn on virtio 1.0 (in QEMU: disable-modern=off)",
            (Some(Place::Memory(_)), _) => {
                ": turn on virtio 1.0 (in QEMU: -global virtio-mmio.force-legacy=off)"
            }
            (None, Purpose::Disks) => ": attach all drives with virtio-blk or virtio-scsi",
            (None, Purpose::Network) => ": change the model of the NIC to virtio",
        })
    }
}
