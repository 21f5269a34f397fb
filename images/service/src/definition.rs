//! What a service declares, so that the node need not know it by name.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use acl::Area;
use store::{Kind, Partition};
use wire::ServiceId;

use crate::{
    MachineDefinition, Offer, RedisCommand, Route, Shard, ShardStart, ShellCommand, Start, Started,
};

/// Static description of a service.
#[derive(Debug)]
pub struct Definition {
    /// The name of the service in the log.
    pub name: &'static str,
    /// The category of the service's permissions, and of its lines in the log.
    pub area: Area,
    /// Identifies the service's messages. Numbers are never reused.
    pub messages: ServiceId,
    /// Starts the service; `None` if this node does not run it.
    pub start: fn(Start<'_>) -> Started,
    /// Starts one of the service's shards, if it has [`Capability::Shards`].
    pub start_shard: Option<fn(ShardStart) -> Box<dyn Shard>>,
    /// The error message on a node that does not run the service.
    pub absence: &'static str,
    /// The parts of the contract that the service uses beside the common one.
    pub capabilities: &'static [Capability],
    /// The service's Redis commands.
    pub redis: &'static [RedisCommand],
    /// The service's shell commands.
    pub shell: &'static [ShellCommand],
    /// The service's HTTP routes.
    pub routes: &'static [Route],
    /// The TCP ports on which the service listens, on both NICs.
    pub ports: &'static [u16],
    /// The UDP ports whose datagrams the service gets.
    pub udp_ports: &'static [RangeInclusive<u16>],
    /// Connections of other services to IPv4 addresses with these first bytes stay in the node, and lead to
    /// this service. It has to [accept](crate::Stream::accept) or refuse each within five seconds.
    pub networks: &'static [u8],
    /// The state machine on the replicated log that its proposals are for: one of its own, or the node's
    /// [`SECURITY_MACHINE`](crate::SECURITY_MACHINE). A service with a state machine runs on every node.
    pub machine: Option<MachineDefinition>,
    /// The budget that the service's memory counts against.
    pub account: Account,
    /// The partitions that the service uses, if the disk has them.
    pub volumes: &'static [VolumeDefinition],
    /// Adds the service's partitions to the layout of a disk.
    pub locate_volumes: fn(&mut DiskLayout<'_>),
    /// Checks the node's resources and labels. The error says what is wrong with the labels.
    pub check_offer: fn(&Offer) -> Result<(), &'static str>,
    /// Checks the setting `coterie.witnesses`. The error is its syntax.
    pub check_witnesses: fn(&str) -> Result<(), &'static str>,
}

impl Definition {
    /// A service that declares nothing else.
    pub const fn new(
        name: &'static str,
        area: Area,
        messages: ServiceId,
        start: fn(Start<'_>) -> Started,
    ) -> Definition {
        Definition {
            name,
            area,
            messages,
            start,
            start_shard: None,
            absence: "",
            capabilities: &[],
            redis: &[],
            shell: &[],
            routes: &[],
            ports: &[],
            udp_ports: &[],
            networks: &[],
            machine: None,
            account: Account::Shared,
            volumes: &[],
            locate_volumes: |_| (),
            check_offer: |_| Ok(()),
            check_witnesses: |_| Ok(()),
        }
    }

    /// Whether the service has asked for a capability.
    pub fn has(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }
}

impl PartialEq for Definition {
    fn eq(&self, other: &Definition) -> bool {
        self.messages == other.messages
    }
}

impl Eq for Definition {}

/// A part of the contract that a service has to ask for. The variants of [`Effect`](crate::Effect) and
/// [`Event`](crate::Event) with the same name belong to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Capability {
    /// Learn of the requests of clients that the node has refused.
    Audit,
    /// Read and write the service's [partitions](crate::Definition::volumes).
    Disk,
    /// Replace the node's disk and image.
    Machine,
    /// Borrow memory from the store and from the node's clients.
    Memory,
    /// Use TCP connections and UDP.
    Network,
    /// Know the users, certificates and secrets, and the [key](crate::Start::sealing) that opens them.
    Secrets,
    /// Exchange letters with the service's [shards](Definition::start_shard). Only one service can.
    Shards,
    /// Sign with the node's [`Identity`](crate::Identity). Only one service can.
    Signing,
    /// Do background work in the processor time that the node can spare.
    Slice,
    /// Show and export the node's telemetry. The service's requests get no spans, which would displace
    /// others. With a collector, the service's deadline may change without any input.
    Telemetry,
    /// Lend [jobs](crate::Job) to the node's further processors.
    Workers,
}

/// A memory budget of the node. Names are those of components in `node memory`.
#[derive(Clone, Copy, Debug)]
pub enum Account {
    /// The small budget that services share.
    Shared,
    /// The budget of clients: see [`crate::MemoryEffect::BorrowFromClients`].
    Clients,
    /// What the store has lent, under this name: see [`crate::MemoryEffect::BorrowFromStore`].
    Store(&'static str),
    /// A budget with this name, and its size in bytes as a function of [`crate::MemorySizes::extra_bytes`].
    Own(&'static str, fn(usize) -> usize),
}

/// A partition of a service, and the disk buffers for it.
#[derive(Clone, Copy, Debug)]
pub struct VolumeDefinition {
    /// Identifies the partition in the partition table.
    pub kind: Kind,
    /// The number of buffers.
    pub buffers: usize,
    /// The size of each buffer.
    pub buffer_bytes: usize,
}

/// A disk on which services look for their partitions, or place them if it is empty.
#[derive(Debug)]
pub struct DiskLayout<'a> {
    /// The first [`store::Table::FRONT_SECTORS`] sectors of the disk. They may be left out for an empty disk.
    pub front: &'a [u8],
    /// The size of the disk.
    pub sectors: u64,
    /// Whether the node has an identity.
    pub has_identity: bool,
    /// The partitions of the services so far. The replicated log gets the rest.
    pub partitions: Vec<Partition>,
}
