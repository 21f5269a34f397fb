//! What a service gets when its node starts.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};

use base::{ClusterId, Name, NodeId};
use pool::Pool;
use store::{Kind, Partition};
use telemetry::{Probe, Tracing};

use crate::{Identity, Offer, Service};

/// The settings and the resources of a node, as far as they concern services.
#[derive(Debug)]
pub struct Start<'a> {
    /// The node.
    pub id: NodeId,
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The node's region.
    pub region: Option<&'a Name>,
    /// The node's zone.
    pub zone: Option<&'a Name>,
    /// The node's resources and labels.
    pub offer: &'a Offer,
    /// The number of processors that the node uses: the first one, and its workers.
    pub processors: usize,
    /// The number of workers that have a [shard](crate::Shard), from processor 1 on.
    pub shards: usize,
    /// Where machine code can run without being trusted, unless the machine is simulated.
    pub sandboxes: Option<&'static dyn sandbox::Sandboxes>,
    /// Whether those may be used for containers.
    pub compile: crate::Compile,
    /// The setting `coterie.witnesses`, which the ledger has checked.
    pub witnesses: &'a str,
    /// The node's settings for sampling and export.
    pub tracing: &'a Tracing,
    /// The node's address on the clients' network, if it has one.
    pub outside: Option<Ipv4Addr>,
    /// The DNS servers that resolve names for the node.
    pub resolvers: &'a [SocketAddrV4],
    /// The time at launch in milliseconds since 1970; 0 if unknown.
    pub wall_ms: u64,
    /// The node's keys, if it has any and the service has [`Signing`](crate::Capability::Signing).
    pub identity: Option<Identity>,
    /// The key of the cluster's secrets, if the node was given it and the service has
    /// [`Secrets`](crate::Capability::Secrets).
    pub sealing: Option<&'a crypto::SealingKey>,
    /// Whether the node founds a cluster that is to be locked from the start.
    pub starts_locked: bool,
    /// The hash of the cluster's token in the node's settings.
    pub token: Option<crypto::Digest>,
    /// The partitions of all services.
    pub volumes: &'a [Volume],
    /// Whether an empty partition may be formatted. Otherwise it has lost its data.
    pub may_format: bool,
    /// The node's own disk buffers.
    pub blocks: &'a Pool,
    /// The machine as a whole.
    pub machine: &'a Machine,
    /// How much memory there is.
    pub memory: MemorySizes,
    /// For spans beyond the one that the node makes of each request.
    pub probe: &'a Probe,
    /// Seed of all randomness in the service.
    pub seed: u64,
    /// Random bits for secrets. Unlike the seed, they cannot be worked out from what the node sends.
    pub entropy: u128,
}

impl Start<'_> {
    /// A partition, if the disk has it.
    pub fn volume(&self, kind: Kind) -> Option<&Volume> {
        self.volumes.iter().find(|volume| volume.partition.kind == kind)
    }
}

/// A partition of the disk, with buffers of its own.
#[derive(Clone, Debug)]
pub struct Volume {
    /// Where the partition is.
    pub partition: Partition,
    /// The buffers for requests to the partition.
    pub blocks: Pool,
}

/// The machine of a node.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The size of the disk, without what the machine boots from.
    pub disk_sectors: u64,
    /// The size of the heap.
    pub memory_bytes: usize,
    /// The images on the disk, if the machine has booted one of them.
    pub boot: Option<BootDisk>,
    /// The machine's area, if the disk has room for one.
    pub area: Option<MachineArea>,
}

/// What a start has found in the [machine's area](bootdisk::area).
#[derive(Clone, Debug)]
pub struct MachineArea {
    /// The first sector of the area.
    pub first_sector: u64,
    /// The changed settings, as they are on the disk.
    pub overrides: bootdisk::area::Overrides,
    /// The words that this start uses instead of the confirmed ones, until they are confirmed too.
    pub trial: Option<bootdisk::area::Trial>,
    /// The settings from the user data and the command line. A later one takes precedence.
    pub given: Vec<String>,
    /// Checks that a node with the `given` settings would start with these words as its overrides.
    pub check: fn(given: &[String], words: &str) -> Result<(), String>,
    /// The end of the previous run's log.
    pub last_log: Option<bootdisk::area::LastLog>,
}

/// The images on a bootable disk. They lie before the data, so the numbers of their sectors have wrapped
/// around.
#[derive(Clone, Debug)]
pub struct BootDisk {
    /// How the loader has started the node.
    pub start: bootdisk::Start,
    /// Where the images are, by [`bootdisk::Slot`].
    pub slots: [ImageSlot; 2],
    /// The sector with the loader's record.
    pub record_sector: u64,
    /// The loader's record, as it is on the disk.
    pub record: bootdisk::Record,
}

/// The place of one image on a bootable disk.
#[derive(Clone, Copy, Debug)]
pub struct ImageSlot {
    /// The first sector, relative to the data of the node.
    pub first_sector: u64,
    /// The size of the slot.
    pub sectors: u64,
}

/// The sizes by which services choose their limits.
#[derive(Clone, Copy, Debug)]
pub struct MemorySizes {
    /// What the node has beyond a machine of 64 MiB.
    pub extra_bytes: usize,
    /// What the smallest machine lacks of the usual memory for clients.
    pub ceded_client_bytes: usize,
    /// What the store has for data, and can lend.
    pub data_bytes: usize,
    /// What the store can lend of its memory for values that only replies need.
    pub reply_bytes: usize,
    /// For the spans of applications.
    pub imported_span_bytes: usize,
}

/// The started service, or `None` if this node does not run it.
pub type Started = Result<Option<Box<dyn Service>>, Stop>;

/// Why a node stops.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stop {
    /// An operator has stopped the node.
    PowerOff,
    /// The node must restart, on request or to recover.
    Restart,
    /// The disk has failed, or its contents are damaged, for this reason.
    Disk(String),
    /// A device has failed, for this reason.
    Device(String),
    /// The configuration is invalid or unsuitable, for this reason.
    Settings(String),
}
