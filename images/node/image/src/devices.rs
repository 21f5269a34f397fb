//! Finds the devices on the bus or the board, identifies and starts them.

use alloc::vec::Vec;

use base::Duration;
use base::limits::{OUTSIDE_RECEIVE_BUFFERS, RING_SIZE, cluster_receive_buffers};
use node::Settings;
use platform::buttons::Buttons;
use platform::clock::Clock;
use platform::devices;
use platform::entropy::Seed;
use pool::{Pool, Region};
use virtio::blk::BlkConfig;
use virtio::net::NetConfig;
use virtio::transport::{DeviceType, Purpose, Transport};
use virtio::{InitError, VirtioBlk, VirtioNet, rng};

use crate::device_error::DeviceError;
use crate::disks::Controller;
use crate::note;
use crate::queues::{Bus, Shards};
use crate::recorder::RecordedDisk;
use crate::workers::Workers;

/// On the cluster's own network, NICs are identified by their MAC address, 02:77:KIND:00:HIGH:LOW, which ends
/// with the node ID.
const MAC_PREFIX: [u8; 2] = [0x02, 0x77];
const MAC_CLUSTER: u8 = 0;
const MAC_OUTSIDE: u8 = 1;

/// A small batch of the store has this many writes, and its flush waits for all of them.
const BATCH_WRITES: u16 = 4;

/// How long the entropy device may take.
const SEED_WITHIN: Duration = Duration::from_secs(2);
/// How long a SCSI controller may take to name its disks.
const SCAN_WITHIN: Duration = Duration::from_secs(30);

/// The devices of a node. All use the same transport: PCI, or MMIO on machines without a PCI bus.
pub struct Devices<T: Transport> {
    /// The NIC on the cluster network.
    pub cluster: VirtioNet<T>,
    /// The NIC on the clients' network, if there is one.
    pub outside: Option<VirtioNet<T>>,
    /// The disk.
    pub disk: RecordedDisk<T>,
    /// The sector of the disk that the node knows as 0.
    pub first_sector: u64,
    /// The requests of the hypervisor to shut down.
    pub buttons: Buttons,
    /// The further processors, which the event loop treats like a device.
    pub workers: Workers,
}

/// The devices found so far. NICs are started later, because that takes the settings, which may be on a disk.
pub struct Finder<'a, T: Transport> {
    arena: &'a mut Option<Region>,
    /// The NICs.
    pub nics: Vec<T>,
    /// The block devices and SCSI controllers.
    pub disks: Vec<Result<Controller<T>, InitError>>,
    /// The bits of the entropy device, if there is one.
    pub seed: Option<Seed>,
}

impl<'a, T: Transport> Finder<'a, T> {
    /// Starts without any. The drivers take their rings from `arena`.
    pub fn new(arena: &'a mut Option<Region>) -> Self {
        Finder { arena, nics: Vec::new(), disks: Vec::new(), seed: None }
    }

    /// Takes a device of the machine.
    ///
    /// # Errors
    /// Never: what is wrong with a device matters only if that is needed.
    #[optimize(size)]
    pub fn take(&mut self, kind: DeviceType, transport: T) -> Result<(), DeviceError> {
        let (arena, clock) = (&mut *self.arena, Clock::new());
        let (allocate, began) = (|bytes| devices::cut(arena, bytes), clock.now());
        match kind {
            DeviceType::Network => self.nics.push(transport),
            DeviceType::Block | DeviceType::ScsiHost => {
                let config = BlkConfig { coalesced_writes: BATCH_WRITES, ..BlkConfig::default() };
                let is_late = &mut || clock.now() > began + SCAN_WITHIN;
                self.disks.push(VirtioBlk::open(transport, config, allocate, is_late));
            }
            DeviceType::EntropySource => match rng::read_seed(transport, allocate, || {
                clock.now() > began + SEED_WITHIN
            }) {
                Ok(bytes) => {
                    self.seed =
                        Some(core::array::from_fn(|at| u64::from_le_bytes(bytes.as_chunks().0[at])))
                }
                // The processor may have random numbers.
                Err(error) => note(&format_args!("virtio-rng is ignored: {error}")),
            },
            // Other devices are ignored.
            _ => {}
        }
        Ok(())
    }
}

/// The NIC of the cluster, and that of the clients if there is one.
pub type Nics<T> = (VirtioNet<T>, Option<VirtioNet<T>>);

/// Starts the NICs. On a routed network that is the first one, whatever its MAC address is.
///
/// # Errors
/// If one is missing or cannot be used.
#[optimize(size)]
pub fn start_nics<T: Bus>(
    found: Vec<T>,
    settings: &Settings,
    packets: &Pool,
    mut shards: Option<&mut Shards>,
    arena: &mut Option<Region>,
) -> Result<Nics<T>, DeviceError> {
    let (mut cluster, mut outside, is_routed) = (None, None, settings.network.is_some());
    if is_routed && found.len() > 1 {
        note(&format_args!("using the first NIC of {}", found.len()));
    }
    for transport in found.into_iter().take(if is_routed { 1 } else { usize::MAX }) {
        let size = settings.ring_size;
        let is_of_cluster = is_routed || nic_kind(&transport) == Some(MAC_CLUSTER);
        let (name, place, queue_size_max, receive_buffers) = match is_of_cluster {
            true if is_routed => ("NIC", &mut cluster, size, cluster_receive_buffers(size)),
            true => ("NIC of the cluster", &mut cluster, size, cluster_receive_buffers(size)),
            false => ("NIC of the clients", &mut outside, RING_SIZE, OUTSIDE_RECEIVE_BUFFERS),
        };
        let config = NetConfig { queue_size_max, receive_buffers, ..NetConfig::default() };
        let shards = shards.take_if(|_| is_of_cluster);
        let nic = transport
            .start_nic((config, packets.clone()), shards, arena)
            .map_err(|error| DeviceError::Unusable(name, error))?;
        note(&format_args!("{name}: {} rings, {}", nic.ring_format(), nic.offloads()));
        match nic.mtu() {
            mtu @ ..Settings::MTU_MIN => return Err(DeviceError::Narrow(name, mtu)),
            mtu @ Settings::MTU_MIN..Settings::MTU_MAX => note(&format_args!("{name}: MTU {mtu}")),
            _ => {}
        }
        let [first, second, kind, ..] = nic.mac().0;
        if !is_routed && ([first, second] != MAC_PREFIX || kind > MAC_OUTSIDE) {
            return Err(DeviceError::Stranger(nic.mac()));
        } else if place.replace(nic).is_some() {
            return Err(DeviceError::Twice(name));
        }
    }
    let missing =
        if is_routed { "NIC of the type virtio-net" } else { "NIC of the cluster (02:77:00:…)" };
    Ok((cluster.ok_or(DeviceError::Missing(Purpose::Network, missing))?, outside))
}

/// The byte of the MAC address that identifies the NIC's network, read from the configuration space.
fn nic_kind<T: Transport>(transport: &T) -> Option<u8> {
    transport.read_config_space::<u8>(2).ok()
}
