//! What a machine gives to its node, and the node to its services.

use alloc::vec::Vec;

use base::Prng;
use crypto::{LinkKey, Random};
use pool::{PAGE_BYTES, Pool};
use service::{
    BootDisk, Capability, DiskLayout, Identity, Machine, MachineArea, Start, Stop, Volume,
    VolumeDefinition,
};
use shard::{Layout, Sharding};
use store::{Kind, Partition};
use telemetry::{Instruments, Probe};

use crate::memory::MemoryPlan;
use crate::services::{SERVICES, Services};
use crate::settings::Settings;

/// The resources of the machine.
#[derive(Debug)]
pub struct Hardware {
    /// The number of processors that run, of which all but the first take [jobs](crate::Output::Job).
    pub processors: usize,
    /// Set if several processors share the connections of the mesh: see [`Hardware::choose_shards`].
    pub sharding: Option<Sharding>,
    /// Frame buffers.
    pub packets: Pool,
    /// Disk buffers.
    pub blocks: Pool,
    /// Size of the disk.
    pub disk_sectors: u64,
    /// Size of the heap.
    pub memory_bytes: usize,
    /// The partitions of services that the disk has, even of those that this node does not run.
    pub volumes: Vec<Volume>,
    /// The images on the disk, if the machine has booted one of them.
    pub boot: Option<BootDisk>,
    /// The machine's area, if the disk has room for one.
    pub area: Option<MachineArea>,
    /// The MAC address of the NIC on a routed network.
    pub mac: [u8; 6],
    /// The MTU of the clients' NIC.
    pub outside_mtu: u16,
    /// The keys with which the node signs for the ledger, if it was given some.
    pub identity: Option<Identity>,
    /// Whether the clock is known to keep running while the machine is paused, whatever the reason.
    pub has_continuous_clock: bool,
    /// The node's key for the links, if it was given one.
    pub link_key: Option<LinkKey>,
    /// Random numbers for secrets. Unlike the seed, they cannot be worked out from what the node sends.
    pub random: Random,
    /// Bits that differ between two copies of the machine, for when it may have been restored from a
    /// snapshot.
    pub fresh_bits: fn() -> Vec<u8>,
    /// What the machine offers for tracing, unless it is simulated.
    pub instruments: Option<Instruments>,
    /// Where compiled programs run. Without them, all are interpreted.
    pub sandboxes: Option<&'static dyn sandbox::Sandboxes>,
}

impl Hardware {
    /// A machine without devices, keys or partitions for services, for tests and tools.
    pub fn simulated(packets: Pool, disk_sectors: u64, memory_bytes: usize) -> Hardware {
        Hardware {
            processors: 1,
            sharding: None,
            packets,
            blocks: Pool::on_heap(4, 4 * PAGE_BYTES),
            disk_sectors,
            memory_bytes,
            volumes: Vec::new(),
            boot: None,
            area: None,
            mac: [2, 0, 0, 0, 0, 1],
            outside_mtu: Settings::MTU_MAX,
            identity: None,
            has_continuous_clock: false,
            link_key: None,
            random: Random::predictable(1),
            fresh_bits: Vec::new,
            instruments: None,
            sandboxes: None,
        }
    }

    /// Up to `wanted` shards, as far as a machine has the processors and the heap for them.
    pub fn choose_shards(wanted: usize, processors: usize, memory_bytes: usize) -> Option<Layout> {
        let clients = MemoryPlan::of(memory_bytes).ok()?.connections.clients;
        Layout::choose(wanted, processors, memory_bytes, clients)
            .filter(|layout| MemoryPlan::of(memory_bytes - layout.memory_bytes()).is_ok())
    }

    /// The disk buffers to allocate for services, before it is known which partitions the disk has.
    pub fn volume_buffers(has_identity: bool) -> impl Iterator<Item = VolumeDefinition> {
        SERVICES.iter().flat_map(move |service| {
            let most =
                if service.has(Capability::Signing) && !has_identity { 1 } else { usize::MAX };
            service
                .volumes
                .iter()
                .map(move |it| VolumeDefinition { buffers: it.buffers.min(most), ..*it })
        })
    }

    /// The partitions of services on a disk of this size, given its [`DiskLayout::front`].
    pub fn partitions(front: &[u8], sectors: u64, has_identity: bool) -> Vec<Partition> {
        let mut disk = DiskLayout { front, sectors, has_identity, partitions: Vec::new() };
        for service in SERVICES {
            (service.locate_volumes)(&mut disk);
        }
        disk.partitions
    }

    /// Finds the volumes of services, given the [`DiskLayout::front`] of the disk. Those without buffers are
    /// left out.
    pub fn with_volumes(mut self, front: &[u8], buffers: &[(Kind, Pool)]) -> Hardware {
        let partitions = Hardware::partitions(front, self.disk_sectors, self.identity.is_some());
        let volume = |partition: Partition| {
            let (_, blocks) = buffers.iter().find(|(kind, _)| *kind == partition.kind)?;
            Some(Volume { partition, blocks: blocks.clone() })
        };
        self.volumes = partitions.into_iter().filter_map(volume).collect();
        self
    }

    /// Starts all services that this node should run.
    pub(crate) fn start_services(
        &mut self,
        settings: &Settings,
        memory: &MemoryPlan,
        probe: &Probe,
        prng: &mut Prng,
    ) -> Result<Services, Stop> {
        let table_bytes = memory.key_table_bytes_max();
        let mut identity = self
            .identity
            .take()
            .map(|it| Identity { keyring: it.keyring.with_tables_up_to(table_bytes), ..it });
        let (disk_sectors, memory_bytes) = (self.disk_sectors, self.memory_bytes);
        let machine =
            Machine { disk_sectors, memory_bytes, boot: self.boot.take(), area: self.area.take() };
        let sealing = self.link_key.as_ref().map(|key| &key.sealing);
        Services::start(settings.tracing.collector.is_some(), |service| {
            (service.start)(Start {
                id: settings.id,
                cluster: settings.cluster,
                region: settings.region.as_ref(),
                zone: settings.zone.as_ref(),
                offer: &settings.offer,
                processors: self.processors,
                shards: self.sharding.as_ref().map_or(0, |it| it.layout.workers),
                sandboxes: self.sandboxes,
                compile: settings.compile,
                witnesses: &settings.witnesses,
                tracing: &settings.tracing,
                outside: settings.outside.map(|it| it.address.into()),
                resolvers: &settings.resolvers,
                wall_ms: settings.wall_ms,
                identity: identity.take_if(|_| service.has(Capability::Signing)),
                sealing: sealing.filter(|_| service.has(Capability::Secrets)),
                starts_locked: settings.starts_locked(),
                token: settings.access.token,
                volumes: &self.volumes,
                may_format: settings.may_format,
                blocks: &self.blocks,
                machine: &machine,
                memory: memory.sizes(),
                probe,
                seed: prng.next_u64(),
                entropy: self.random.number(),
            })
        })
    }
}
