//! Finds the devices on the bus or the board, identifies and starts them.

use core::fmt::{self, Write};

use base::limits::{OUTSIDE_RECEIVE_BUFFERS, RING_SIZE, cluster_receive_buffers};
use node::Settings;
use platform::devices::{self, DiscoveryError};
use platform::interrupts::Interrupts;
use platform::pci;
use platform::serial::Serial;
use pool::{Pool, Region};
use virtio::blk::{BlkConfig, WithoutFlush};
use virtio::net::NetConfig;
use virtio::transport::{DeviceType, MmioTransport, PciDevice, Transport};
use virtio::{InitError, VirtioBlk, VirtioNet};

/// NICs are identified by their MAC address, 02:77:KIND:00:HIGH:LOW, which ends with the node ID.
const MAC_PREFIX: [u8; 2] = [0x02, 0x77];
const MAC_CLUSTER: u8 = 0;
const MAC_OUTSIDE: u8 = 1;

/// A small batch of the store has this many writes, and its flush waits for all of them.
const BATCH_WRITES: u16 = 4;

/// The devices of a node. All use the same transport: PCI, or MMIO on machines without a PCI bus.
pub struct Devices<T: Transport> {
    /// The NIC on the cluster network.
    pub cluster: VirtioNet<T>,
    /// The NIC on the clients' network, if there is one.
    pub outside: Option<VirtioNet<T>>,
    /// The disk.
    pub disk: VirtioBlk<T>,
}

/// Why the devices cannot be used.
pub enum DeviceError {
    /// A required device is missing.
    Missing(&'static str),
    /// There are two devices of a kind.
    Twice(&'static str),
    /// A device cannot be used.
    Unusable(&'static str, InitError),
    /// A NIC whose MAC address does not identify its network.
    Stranger(virtio::net::MacAddress),
    /// A device could not be set up.
    Unready(DiscoveryError),
}

impl From<DiscoveryError> for DeviceError {
    fn from(error: DiscoveryError) -> DeviceError {
        DeviceError::Unready(error)
    }
}

impl fmt::Display for DeviceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DeviceError::Missing(device) => write!(f, "there is no {device}"),
            DeviceError::Unready(error) => write!(f, "{error}"),
            DeviceError::Twice(device) => write!(f, "there are two: {device}"),
            DeviceError::Unusable(device, error) => {
                write!(f, "the {device} cannot be used: {error}")
            }
            DeviceError::Stranger(mac) => {
                write!(f, "the NIC {mac} is neither 02:77:00:… (cluster) nor 02:77:01:… (clients)")
            }
        }
    }
}

/// The devices found so far.
struct Finder<'a, T: Transport> {
    arena: &'a mut Option<Region>,
    packets: &'a Pool,
    settings: &'a Settings,
    cluster: Option<VirtioNet<T>>,
    outside: Option<VirtioNet<T>>,
    disk: Option<VirtioBlk<T>>,
}

/// Finds and starts the devices on the PCI bus.
///
/// # Errors
/// If a required device is missing or cannot be used.
#[optimize(size)]
pub fn on_pci(
    ports: pci::ConfigurationPorts,
    interrupts: &mut Interrupts,
    arena: &mut Option<Region>,
    packets: &Pool,
    settings: &Settings,
) -> Result<Devices<PciDevice>, DeviceError> {
    let mut finder = Finder::new(arena, packets, settings);
    devices::on_pci(ports, interrupts, |kind, device| finder.take(kind, device))?;
    finder.complete()
}

/// Finds and starts the MMIO devices that the command line describes.
///
/// # Errors
/// If a required device is missing or cannot be used.
#[optimize(size)]
pub fn on_board(
    command_line: &str,
    interrupts: &mut Interrupts,
    arena: &mut Option<Region>,
    packets: &Pool,
    settings: &Settings,
) -> Result<Devices<MmioTransport<'static>>, DeviceError> {
    let mut finder = Finder::new(arena, packets, settings);
    devices::on_board(command_line, interrupts, |kind, device| finder.take(kind, device))?;
    finder.complete()
}

impl<'a, T: Transport> Finder<'a, T> {
    fn new(arena: &'a mut Option<Region>, packets: &'a Pool, settings: &'a Settings) -> Self {
        Finder { arena, packets, settings, cluster: None, outside: None, disk: None }
    }

    fn take(&mut self, kind: DeviceType, transport: T) -> Result<(), DeviceError> {
        match kind {
            DeviceType::Network => self.take_nic(transport),
            DeviceType::Block => self.take_disk(transport),
            // Other devices are ignored.
            _ => Ok(()),
        }
    }

    fn take_nic(&mut self, transport: T) -> Result<(), DeviceError> {
        let kind = nic_kind(&transport);
        let (name, index, queue_size_max, receive_buffers) = match kind {
            Some(MAC_CLUSTER) => {
                let size = self.settings.ring_size;
                ("NIC of the cluster", &mut self.cluster, size, cluster_receive_buffers(size))
            }
            _ => ("NIC of the clients", &mut self.outside, RING_SIZE, OUTSIDE_RECEIVE_BUFFERS),
        };
        let config = NetConfig { queue_size_max, receive_buffers, ..NetConfig::default() };
        let arena = &mut *self.arena;
        let nic = VirtioNet::new(transport, config, self.packets.clone(), |bytes| {
            devices::cut(arena, bytes)
        })
        .map_err(|error| DeviceError::Unusable(name, error))?;
        // Informational only, so errors on the serial port are ignored.
        let (rings, offloads) = (nic.ring_format(), nic.offloads());
        let _ = writeln!(Serial::new(), "coterie: {name}: {rings} rings, {offloads}");
        let [first, second, kind, ..] = nic.mac().0;
        if [first, second] != MAC_PREFIX || kind > MAC_OUTSIDE {
            return Err(DeviceError::Stranger(nic.mac()));
        }
        match index.replace(nic) {
            None => Ok(()),
            Some(_) => Err(DeviceError::Twice(name)),
        }
    }

    fn take_disk(&mut self, transport: T) -> Result<(), DeviceError> {
        let without_flush = match self.settings.without_flush {
            true => WithoutFlush::Accept,
            false => WithoutFlush::Refuse,
        };
        let config =
            BlkConfig { without_flush, coalesced_writes: BATCH_WRITES, ..BlkConfig::default() };
        let arena = &mut *self.arena;
        let disk = VirtioBlk::new(transport, config, |bytes| devices::cut(arena, bytes))
            .map_err(|error| DeviceError::Unusable("disk", error))?;
        match self.disk.replace(disk) {
            None => Ok(()),
            Some(_) => Err(DeviceError::Twice("disk")),
        }
    }

    fn complete(self) -> Result<Devices<T>, DeviceError> {
        Ok(Devices {
            cluster: self.cluster.ok_or(DeviceError::Missing("NIC of the cluster (02:77:00:…)"))?,
            outside: self.outside,
            disk: self.disk.ok_or(DeviceError::Missing("disk"))?,
        })
    }
}

/// The byte of the MAC address that identifies the NIC's network, read from the configuration space.
fn nic_kind<T: Transport>(transport: &T) -> Option<u8> {
    transport.read_config_space::<u8>(2).ok()
}
