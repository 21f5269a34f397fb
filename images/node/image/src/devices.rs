//! Finds the devices on the bus or the board, identifies and starts them.

use alloc::vec::Vec;
use core::fmt;

use base::Duration;
use base::limits::{OUTSIDE_RECEIVE_BUFFERS, RING_SIZE, cluster_receive_buffers};
use node::Settings;
use platform::buttons::Buttons;
use platform::clock::Clock;
use platform::devices::{self, DiscoveryError};
use platform::entropy::Seed;
use platform::interrupts::Interrupts;
use platform::pci;
use pool::{Pool, Region};
use virtio::blk::{BlkConfig, WithoutFlush};
use virtio::net::NetConfig;
use virtio::transport::{DeviceType, MmioTransport, PciDevice, Transport};
use virtio::{InitError, VirtioBlk, VirtioNet, rng};

use crate::{disks, note};

/// NICs are identified by their MAC address, 02:77:KIND:00:HIGH:LOW, which ends with the node ID.
const MAC_PREFIX: [u8; 2] = [0x02, 0x77];
const MAC_CLUSTER: u8 = 0;
const MAC_OUTSIDE: u8 = 1;

/// A small batch of the store has this many writes, and its flush waits for all of them.
const BATCH_WRITES: u16 = 4;

/// How long the entropy device may take.
const SEED_WITHIN: Duration = Duration::from_secs(2);

/// The devices of a node. All use the same transport: PCI, or MMIO on machines without a PCI bus.
pub struct Devices<T: Transport> {
    /// The NIC on the cluster network.
    pub cluster: VirtioNet<T>,
    /// The NIC on the clients' network, if there is one.
    pub outside: Option<VirtioNet<T>>,
    /// The disk.
    pub disk: VirtioBlk<T>,
    /// The requests of the hypervisor to shut down.
    pub buttons: Buttons,
}

/// The devices, and what was read from them.
pub struct Found<T: Transport> {
    /// The devices that stay in use.
    pub devices: Devices<T>,
    /// The first sectors of the disk.
    pub front: Vec<u8>,
    /// The bits of the entropy device, if there is one.
    pub seed: Option<Seed>,
}

/// Why the devices cannot be used.
pub enum DeviceError {
    /// A required device is missing.
    Missing(&'static str),
    /// There are two devices of a kind.
    Twice(&'static str),
    /// Two disks have data of this node.
    TwoDisks,
    /// A NIC announces this MTU, which is too small.
    Narrow(&'static str, u16),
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
            DeviceError::TwoDisks => {
                f.write_str("two disks have data of this node: detach the older one")
            }
            DeviceError::Narrow(device, mtu) => {
                write!(
                    f,
                    "the {device} has an MTU of {mtu}: it needs {} or more",
                    Settings::MTU_MIN
                )
            }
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
pub struct Finder<'a, T: Transport> {
    arena: &'a mut Option<Region>,
    packets: &'a Pool,
    blocks: &'a Pool,
    settings: &'a Settings,
    cluster: Option<VirtioNet<T>>,
    outside: Option<VirtioNet<T>>,
    disks: Vec<Result<VirtioBlk<T>, InitError>>,
    seed: Option<Seed>,
}

impl Finder<'_, PciDevice> {
    /// Finds and starts the devices on the PCI bus.
    ///
    /// # Errors
    /// If a required device is missing or cannot be used.
    #[optimize(size)]
    pub fn on_pci(
        mut self,
        ports: pci::ConfigurationPorts,
        interrupts: &mut Interrupts,
    ) -> Result<Found<PciDevice>, DeviceError> {
        devices::on_pci(ports, interrupts, |kind, device| self.take(kind, device))?;
        self.complete(interrupts)
    }
}

impl Finder<'_, MmioTransport<'static>> {
    /// Finds and starts the MMIO devices.
    ///
    /// # Errors
    /// If a required device is missing or cannot be used.
    #[optimize(size)]
    pub fn on_board(
        mut self,
        command_line: &str,
        interrupts: &mut Interrupts,
    ) -> Result<Found<MmioTransport<'static>>, DeviceError> {
        devices::on_board(command_line, interrupts, |kind, device| self.take(kind, device))?;
        self.complete(interrupts)
    }
}

impl<'a, T: Transport> Finder<'a, T> {
    /// Starts without any. The drivers take their rings from `arena`, and their buffers from the pools.
    pub fn new(
        arena: &'a mut Option<Region>,
        packets: &'a Pool,
        blocks: &'a Pool,
        settings: &'a Settings,
    ) -> Self {
        Finder {
            arena,
            packets,
            blocks,
            settings,
            cluster: None,
            outside: None,
            disks: Vec::new(),
            seed: None,
        }
    }

    fn take(&mut self, kind: DeviceType, transport: T) -> Result<(), DeviceError> {
        match kind {
            DeviceType::Network => self.take_nic(transport)?,
            DeviceType::Block => self.take_disk(transport),
            DeviceType::EntropySource => self.take_seed(transport),
            // Other devices are ignored.
            _ => {}
        }
        Ok(())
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
        note(&format_args!("{name}: {} rings, {}", nic.ring_format(), nic.offloads()));
        match nic.mtu() {
            mtu @ ..Settings::MTU_MIN => return Err(DeviceError::Narrow(name, mtu)),
            mtu @ Settings::MTU_MIN..Settings::MTU_MAX => note(&format_args!("{name}: MTU {mtu}")),
            _ => {}
        }
        let [first, second, kind, ..] = nic.mac().0;
        if [first, second] != MAC_PREFIX || kind > MAC_OUTSIDE {
            return Err(DeviceError::Stranger(nic.mac()));
        }
        match index.replace(nic) {
            None => Ok(()),
            Some(_) => Err(DeviceError::Twice(name)),
        }
    }

    fn take_disk(&mut self, transport: T) {
        let without_flush = match self.settings.without_flush {
            true => WithoutFlush::Accept,
            false => WithoutFlush::Refuse,
        };
        let config =
            BlkConfig { without_flush, coalesced_writes: BATCH_WRITES, ..BlkConfig::default() };
        let arena = &mut *self.arena;
        self.disks.push(VirtioBlk::new(transport, config, |bytes| devices::cut(arena, bytes)));
    }

    fn take_seed(&mut self, transport: T) {
        let (arena, clock) = (&mut *self.arena, Clock::new());
        let deadline = clock.now() + SEED_WITHIN;
        match rng::read_seed(
            transport,
            |bytes| devices::cut(arena, bytes),
            || clock.now() > deadline,
        ) {
            Ok(bytes) => {
                self.seed =
                    Some(core::array::from_fn(|at| u64::from_le_bytes(bytes.as_chunks().0[at])))
            }
            // The processor may have random numbers.
            Err(error) => note(&format_args!("virtio-rng is ignored: {error}")),
        }
    }

    fn complete(self, interrupts: &Interrupts) -> Result<Found<T>, DeviceError> {
        let cluster =
            self.cluster.ok_or(DeviceError::Missing("NIC of the cluster (02:77:00:…)"))?;
        let (disk, front) = disks::choose(self.disks, self.blocks, self.settings)?;
        let devices =
            Devices { cluster, outside: self.outside, disk, buttons: Buttons::enable(interrupts) };
        Ok(Found { devices, front, seed: self.seed })
    }
}

/// The byte of the MAC address that identifies the NIC's network, read from the configuration space.
fn nic_kind<T: Transport>(transport: &T) -> Option<u8> {
    transport.read_config_space::<u8>(2).ok()
}
