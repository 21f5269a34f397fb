//! The description of a cluster. A local cluster saves it; that of a remote one is derived from its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;

use anyhow::Context;
use base::ClusterId;
use serde::{Deserialize, Serialize};

/// The maximum number of nodes in a cluster.
pub const NODES_MAX: u16 = 64;
/// The highest node number: it is the last byte of the node's IP address.
pub const NUMBER_MAX: u16 = 254;
/// The size of the smallest disk.
pub const DISK_MIB_MIN: u32 = base::limits::DISK_MIB_MIN;
/// The size of the largest disk.
pub const DISK_MIB_MAX: u32 = 65_536;
/// The least memory that can be asked for. It was enough for earlier releases.
pub const MEMORY_MIB_MIN: u32 = 32;
/// The memory of the smallest supported machine. One for which less was asked gets this much.
pub const SMALLEST_MACHINE_MIB: u32 = 48;
/// The most memory that a machine may have.
pub const MEMORY_MIB_MAX: u32 = 32_768;
/// So much of a machine's memory is not heap, at most.
pub const NOT_HEAP_BYTES: usize = 14 << 20;

/// The memory in MiB of a machine for which this much was asked.
pub fn at_least_smallest(memory_mib: u32) -> u32 {
    memory_mib.max(SMALLEST_MACHINE_MIB)
}

/// The network between the machines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Net {
    /// Our switch, over vhost-user.
    Switch,
    /// Our switch, over Unix sockets.
    Socket,
    /// A bridge of the kernel, with TAP devices, in a network namespace.
    Bridge,
    /// Open vSwitch with DPDK, over vhost-user.
    Ovs,
}

impl Net {
    /// Whether the network is our switch.
    pub fn is_own_switch(self) -> bool {
        matches!(self, Net::Switch | Net::Socket)
    }

    /// Whether the machines share their memory with the switch (vhost-user).
    pub fn shares_memory(self) -> bool {
        matches!(self, Net::Switch | Net::Ovs)
    }
}

/// How clients on the host reach the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Clients {
    /// Through the gateway, on the cluster's network.
    #[default]
    Gateway,
    /// Through QEMU's user network, on the second NIC.
    User,
}

/// The QEMU machine type.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Machine {
    /// A PC with PCI Express.
    Q35,
    /// A minimal machine without PCI.
    Microvm,
}

/// The accelerator.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Accel {
    /// Hardware virtualisation.
    Kvm,
    /// Emulation by QEMU.
    Tcg,
}

/// How the leader serves linearizable reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Reads {
    /// After a round trip to a majority (ReadIndex).
    #[default]
    Index,
    /// With a lease, without a round trip.
    Lease,
}

/// The services of the nodes. Every node has the replicated log, which contains the membership.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Services {
    /// The key-value store only. The replicated log uses the whole disk.
    Raft,
    /// The ledger is required: founding nodes without keys do not boot.
    Bft,
    /// The store, and the ledger unless there are too many founding nodes for it.
    #[default]
    Both,
}

/// Who the replicas of the ledger are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LedgerMembers {
    /// The founders, whom verifiers of 0.2.0 and earlier know.
    #[default]
    Fixed,
    /// The replicas change when nodes are added and removed.
    Dynamic,
}

/// The option `--http`: which requests need the token.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Http {
    /// Changes by browsers, and the shell.
    #[default]
    Open,
    /// All but those for the health pages and the files of the console.
    Token,
}

/// What the nodes of a cluster are told about their links.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Links {
    /// The cluster is older than its keys. Its nodes find out when frames in clear are no longer needed.
    #[default]
    Mixed,
    /// The nodes never speak in clear.
    Encrypted,
}

/// The TCP service to which a port of the host leads.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Exposure {
    /// The name of the service.
    pub service: String,
    /// The port that the service had on the nodes when it was exposed.
    pub node_port: u16,
}

/// What a cluster consists of, and how its machines are configured.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Description {
    /// The name of the cluster.
    pub name: String,
    /// The cluster's identity in hexadecimal digits, which the nodes check.
    pub id: String,
    /// The number of founding nodes, which are numbered from 1.
    pub founders: u16,
    /// The numbers of the current nodes. Invariant: all are below `next_node`.
    pub nodes: BTreeSet<u16>,
    /// The number of the next node that joins. Numbers are never reused.
    pub next_node: u16,
    /// The network between the nodes.
    pub net: Net,
    /// The database socket of an external Open vSwitch.
    #[serde(default)]
    pub ovs_db: Option<PathBuf>,
    /// How clients reach the nodes.
    #[serde(default)]
    pub clients: Clients,
    /// The loopback ports of the host to which the nodes may connect.
    #[serde(default)]
    pub allowed_ports: BTreeSet<u16>,
    /// The loopback ports of the host that lead to TCP services.
    #[serde(default)]
    pub exposed: BTreeMap<u16, Exposure>,
    /// The machine type.
    pub machine: Machine,
    /// The accelerator.
    pub accel: Accel,
    /// Processors per node.
    #[serde(default = "one")]
    pub cpus: u16,
    /// How many of them share the connections of the mesh.
    #[serde(default = "one")]
    pub shards: u16,
    /// The memory per node that was asked for, in MiB: see [`Description::machine_mib`].
    pub memory_mib: u32,
    /// Disk per node, in MiB.
    pub disk_mib: u32,
    /// Node N listens on this port + N (RESP), + 1000 + N (HTTP), + 2000 + N (mesh) and + 3000 + N (DNS).
    pub port_base: u16,
    /// The port of node 1 for etcd clients, unless it is the default.
    pub etcd_port: Option<u16>,
    /// The image that the nodes boot. A relative path begins in the cluster's folder.
    pub image: PathBuf,
    /// How reads are served.
    #[serde(default)]
    pub reads: Reads,
    /// Descriptors per virtqueue of the cluster's NICs.
    #[serde(default = "ring_size_default")]
    pub ring_size: u16,
    /// Whether the machines' devices use packed virtqueues.
    #[serde(default)]
    pub is_packed: bool,
    /// The services of the nodes.
    #[serde(default)]
    pub services: Services,
    /// Whether the founding nodes have keys for the ledger. This never changes, because it determines the
    /// partitions on their disks.
    #[serde(default)]
    pub has_keys: bool,
    /// Whether the replicas of the ledger change.
    #[serde(default)]
    pub ledger_members: LedgerMembers,
    /// The later nodes that were given keys.
    #[serde(default)]
    pub invited: BTreeSet<u16>,
    /// Whether the links between nodes may be in clear.
    #[serde(default)]
    pub links: Links,
    /// Whether the machines' clocks count instructions, one nanosecond each, for benchmarks.
    #[serde(default)]
    pub counts_instructions: bool,
    /// The sampling of traces, unless it is the default.
    pub trace: Option<String>,
    /// The URL of the collector, as the nodes see it.
    pub otlp: Option<String>,
    /// The DNS server as the host sees it, unless the nodes use the host's resolver.
    pub dns: Option<SocketAddrV4>,
    /// Additional kernel parameters.
    #[serde(default)]
    pub append: String,
    /// Which HTTP requests need the token.
    #[serde(default)]
    pub http: Http,
    /// The folder of the disks, if it is not the cluster's.
    pub disk_dir: Option<PathBuf>,
}

fn one() -> u16 {
    1
}

fn ring_size_default() -> u16 {
    base::limits::RING_SIZE
}

/// The distance between the RESP and HTTP ports of a local node.
pub const HTTP_OFFSET: u16 = 1_000;

impl Description {
    /// The memory of each machine, in MiB.
    pub fn machine_mib(&self) -> u32 {
        at_least_smallest(self.memory_mib)
    }

    /// The queue pairs that the NIC of a node should have: one for the first processor, and one for each
    /// shard on another.
    pub fn queue_pairs(&self) -> u16 {
        if self.shards > 1 { self.cpus.min(1 + self.shards) } else { 1 }
    }

    /// Whether a node has keys for the ledger.
    pub fn has_key(&self, node: u16) -> bool {
        self.has_keys && node <= self.founders || self.invited.contains(&node)
    }

    /// The cluster's identity as a number.
    ///
    /// # Errors
    /// If the description is damaged.
    pub fn cluster_id(&self) -> anyhow::Result<ClusterId> {
        Ok(ClusterId(u64::from_str_radix(&self.id, 16).context("invalid cluster ID")?))
    }

    /// Whether the cluster has a ledger whose replicas change with its members.
    pub fn has_dynamic_ledger(&self) -> bool {
        self.has_keys && self.ledger_members == LedgerMembers::Dynamic
    }

    /// The replicas of the ledger, if all changes have taken effect.
    pub fn replicas(&self) -> BTreeSet<u16> {
        let with_keys = self.node_numbers().filter(|node| self.has_key(*node));
        match self.ledger_members {
            LedgerMembers::Fixed => (1..=self.founders).collect(),
            LedgerMembers::Dynamic => with_keys.take(base::limits::BFT_REPLICAS_MAX).collect(),
        }
    }

    /// Whether this is the port of one of its nodes for Redis or HTTP.
    pub fn requires_port(&self, port: u16) -> bool {
        self.nodes.iter().any(|node| [self.resp_port(*node), self.http_port(*node)].contains(&port))
    }

    /// Whether clients go through the gateway. On an external Open vSwitch only root can create its port.
    pub fn has_gateway(&self) -> bool {
        self.clients == Clients::Gateway
            && (self.ovs_db.is_none() || nix::unistd::geteuid().is_root())
    }

    /// The port for Redis clients of a node.
    pub fn resp_port(&self, node: u16) -> u16 {
        self.port_base + node
    }

    /// The HTTP port of a node.
    pub fn http_port(&self, node: u16) -> u16 {
        self.port_base + HTTP_OFFSET + node
    }

    /// Where a node of a local cluster serves Redis clients.
    pub fn resp(&self, node: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.resp_port(node)).into()
    }

    /// The numbers of all nodes.
    pub fn node_numbers(&self) -> NodeNumbers {
        self.nodes.clone().into_iter()
    }

    /// Parses a node number from the command line.
    ///
    /// # Errors
    /// If there is no such node.
    pub fn parse_node(&self, text: &str) -> anyhow::Result<u16> {
        let number = text.parse().ok().filter(|number| self.nodes.contains(number));
        number.with_context(|| {
            let numbers: Vec<_> = self.nodes.iter().map(u16::to_string).collect();
            format!("no node '{text}'; cluster '{}' has nodes {}", self.name, numbers.join(", "))
        })
    }
}

/// The numbers of some nodes, in ascending order.
pub type NodeNumbers = std::collections::btree_set::IntoIter<u16>;

/// Converts the number of a node.
///
/// # Errors
/// If no node can have this number.
pub fn node_id(node: u16) -> anyhow::Result<base::NodeId> {
    base::NodeId::new(node).context("invalid node number")
}

impl Description {
    /// A cluster of one node with the default options.
    pub fn example(name: &str) -> Description {
        Description {
            name: name.into(),
            id: "1".into(),
            founders: 1,
            nodes: [1].into(),
            next_node: 2,
            net: Net::Switch,
            ovs_db: None,
            clients: Clients::Gateway,
            allowed_ports: BTreeSet::new(),
            exposed: BTreeMap::new(),
            machine: Machine::Q35,
            accel: Accel::Tcg,
            cpus: 1,
            shards: 1,
            memory_mib: 64,
            disk_mib: 256,
            port_base: 7_100,
            etcd_port: None,
            image: "/no/image".into(),
            reads: Reads::Index,
            ring_size: 256,
            is_packed: false,
            services: Services::Both,
            has_keys: false,
            ledger_members: LedgerMembers::Fixed,
            invited: BTreeSet::new(),
            links: Links::Encrypted,
            counts_instructions: false,
            trace: None,
            otlp: None,
            dns: None,
            append: String::new(),
            http: Default::default(),
            disk_dir: None,
        }
    }
}
