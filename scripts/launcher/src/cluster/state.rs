//! The saved description of a cluster, and the folder in which its machines run.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};

use anyhow::Context;
use gateway::Forward;
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use super::link_keys::Links;
use super::{etcd_ports, mesh, moved, remote};
use crate::{file, image};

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
    /// Whether it is our switch.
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
    /// They change when nodes are added and removed.
    Dynamic,
}

/// The TCP service to which a port of the host leads.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Exposure {
    /// Its name.
    pub service: String,
    /// The port that it had on the nodes when it was exposed.
    pub node_port: u16,
}

/// A cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Description {
    /// Its name.
    pub name: String,
    /// Its identity, which the nodes check.
    pub id: String,
    /// The number of founding nodes, which are numbered from 1.
    pub founders: u16,
    /// The numbers of its current nodes.
    pub nodes: BTreeSet<u16>,
    /// The number of the next node that joins. Numbers are never reused.
    pub next_node: u16,
    /// The network between them.
    pub net: Net,
    /// The database socket of an external Open vSwitch.
    #[serde(default)]
    pub ovs_db: Option<PathBuf>,
    /// How clients reach them.
    #[serde(default)]
    pub clients: Clients,
    /// The loopback ports of the host to which they may connect.
    #[serde(default)]
    pub allowed_ports: BTreeSet<u16>,
    /// The loopback ports of the host that lead to TCP services.
    #[serde(default)]
    pub exposed: BTreeMap<u16, Exposure>,
    /// The machine type.
    pub machine: Machine,
    /// The accelerator.
    pub accel: Accel,
    /// Memory per node, in MiB.
    pub memory_mib: u32,
    /// Disk per node, in MiB.
    pub disk_mib: u32,
    /// Node N listens on this port + N (RESP), + 1000 + N (HTTP), + 2000 + N (mesh) and + 3000 + N (DNS).
    pub port_base: u16,
    /// The port of node 1 for etcd clients, unless it is the default.
    pub etcd_port: Option<u16>,
    /// The image that they boot.
    pub image: PathBuf,
    /// How reads are served.
    #[serde(default)]
    pub reads: Reads,
    /// Descriptors per virtqueue of the cluster's NICs.
    #[serde(default = "ring_size_default")]
    pub ring_size: u16,
    /// Whether their devices use packed virtqueues.
    #[serde(default)]
    pub is_packed: bool,
    /// Their services.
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
    /// Whether their links may be in clear.
    #[serde(default)]
    pub links: Links,
    /// Whether their clocks count instructions, one nanosecond each, for benchmarks.
    #[serde(default)]
    pub counts_instructions: bool,
    /// Their sampling of traces, unless it is the default.
    pub trace: Option<String>,
    /// The URL of their collector, as they see it.
    pub otlp: Option<String>,
    /// Their DNS server as the host sees it, unless they use the host's resolver.
    pub dns: Option<SocketAddrV4>,
    /// Additional kernel parameters.
    #[serde(default)]
    pub append: String,
    /// Which HTTP requests need the token.
    #[serde(default)]
    pub http: super::token::Http,
    /// The folder of their disks, if it is not the cluster's.
    pub disk_dir: Option<PathBuf>,
}

fn ring_size_default() -> u16 {
    base::limits::RING_SIZE
}

/// The distance between the RESP and HTTP ports of a node.
pub(super) const HTTP_OFFSET: u16 = 1_000;

/// The ports without which a node does not start: the distance from the node's first host port, and the port
/// inside the machine.
const FORWARDED: [(u16, u16); 2] = [(0, node::RESP_PORT), (HTTP_OFFSET, node::HTTP_PORT)];

/// The required ports of a node in a cluster with this port base.
pub fn required_forwards(base: u16, node: u16) -> impl Iterator<Item = Forward> {
    let forward = move |(offset, node_port)| Forward { host_port: base + offset + node, node_port };
    FORWARDED.into_iter().map(forward)
}

impl Description {
    /// Whether a node has keys for the ledger.
    pub fn has_key(&self, node: u16) -> bool {
        self.has_keys && node <= self.founders || self.invited.contains(&node)
    }

    pub(super) fn has_dynamic_ledger(&self) -> bool {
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

    /// The ports of the host that lead to a node. The cluster's folder must be the working directory.
    pub fn forwards(&self, node: u16) -> impl Iterator<Item = Forward> + use<> {
        let optional = mesh::port::ALL.map(|kind| kind.forward(self, node));
        let optional = optional.into_iter().flatten().chain(etcd_ports::forward(node));
        required_forwards(self.port_base, node).chain(optional)
    }

    /// Whether this is the port of one of its nodes for Redis or HTTP.
    pub(super) fn requires_port(&self, port: u16) -> bool {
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

    /// Where a node serves HTTP, also in a remote cluster.
    pub fn http(&self, node: u16) -> SocketAddr {
        match remote::current() {
            Some(remote) => remote.http(node),
            None => (Ipv4Addr::LOCALHOST, self.http_port(node)).into(),
        }
    }

    /// The port of a node's proxy, unless another program has it.
    pub fn mesh_port(&self, node: u16) -> u16 {
        mesh::port::MESH.wanted(self.port_base, node)
    }

    /// The numbers of all nodes.
    pub fn node_numbers(&self) -> impl Iterator<Item = u16> + use<> {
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

/// Where the checkout keeps the clusters of benchmarks, and earlier versions kept all.
///
/// # Errors
/// If the program has no checkout.
pub(super) fn checkout_clusters() -> anyhow::Result<PathBuf> {
    Ok(image::root()?.join("target/cluster"))
}

/// The folder of a cluster. It becomes the working directory, because the paths of Unix sockets must be
/// short.
#[derive(Debug)]
pub struct Folder {
    path: PathBuf,
    /// Held while the cluster is changed.
    lock: Option<Flock<File>>,
}

const DESCRIPTION: &str = "cluster.json";

impl Folder {
    /// The folder in the checkout for the cluster with this name. It need not exist.
    ///
    /// # Errors
    /// If the name is invalid.
    pub fn of(name: &str) -> anyhow::Result<Folder> {
        Folder::within(&checkout_clusters()?, name)
    }

    /// The same in another folder.
    ///
    /// # Errors
    /// If the name is invalid.
    pub fn within(parent: &Path, name: &str) -> anyhow::Result<Folder> {
        let is_name = !name.is_empty()
            && name.len() <= 32
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
        anyhow::ensure!(
            is_name,
            "invalid cluster name '{name}': use 1 to 32 letters, digits, '-' or '_'"
        );
        // The working directories of processes are without symbolic links, too.
        let parent = fs::canonicalize(parent).unwrap_or_else(|_| parent.to_owned());
        Ok(Folder { path: parent.join(name), lock: None })
    }

    /// The working directory, wherever it is moved. It has no name.
    pub fn current() -> Folder {
        Folder { path: ".".into(), lock: None }
    }

    /// Whether it contains a cluster.
    pub fn exists(&self) -> bool {
        self.path.join(DESCRIPTION).exists()
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The name of the cluster.
    pub fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Creates the folder if necessary, and locks the cluster against concurrent changes.
    ///
    /// # Errors
    /// If the lock is taken.
    pub fn lock(&mut self) -> anyhow::Result<()> {
        file::create_private_folder(&self.path)
            .with_context(|| format!("{}", self.path.display()))?;
        let file = File::create(self.path.join("lock"))
            .context("cannot lock the cluster, which may belong to another user")?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock);
        self.lock = Some(lock.map_err(|_| {
            anyhow::anyhow!("another command is changing this cluster; retry when it has finished")
        })?);
        Ok(())
    }

    /// Makes the folder the working directory.
    ///
    /// # Errors
    /// If it does not exist.
    pub fn enter(&self) -> anyhow::Result<()> {
        std::env::set_current_dir(&self.path).with_context(|| format!("{}", self.path.display()))
    }

    /// The cluster's description, if the cluster exists.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn load(&self) -> anyhow::Result<Option<Description>> {
        let path = self.path.join(DESCRIPTION);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                anyhow::bail!(
                    "{} belongs to another user; run this as that user",
                    self.path.display()
                )
            }
            Err(error) => return Err(error).context(format!("{}", path.display())),
        };
        let description: Result<Description, _> = serde_json::from_slice(&text);
        let advice = "is damaged or from another version; delete its folder to remove this cluster";
        let description = description.with_context(|| format!("{} {advice}", path.display()))?;
        Ok(Some(match image::root() {
            Ok(root) => moved::from_saved(&root, moved::with_state(&self.path, description)),
            Err(_) => moved::adopt(moved::with_state(&self.path, description)),
        }))
    }

    /// Writes the description atomically.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn save(&self, description: &Description) -> anyhow::Result<()> {
        let description = match image::root() {
            Ok(root) => moved::to_saved(&root, description.clone()),
            Err(_) => description.clone(),
        };
        write(&self.path.join(DESCRIPTION), &description)
    }

    /// Deletes the folder with its contents.
    ///
    /// # Errors
    /// If it cannot be deleted.
    pub fn remove(&self) -> anyhow::Result<()> {
        match fs::remove_dir_all(&self.path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Writes a value to a file as JSON, atomically and durably.
///
/// # Errors
/// If the file cannot be written.
pub fn write(path: &Path, value: &impl Serialize) -> anyhow::Result<()> {
    Ok(file::replace(path, &serde_json::to_vec_pretty(value)?, file::SHARED)?)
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
