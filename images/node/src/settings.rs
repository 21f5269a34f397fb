//! The settings of a node: `coterie.KEY=VALUE` on the kernel command line, or in user data.
//!
//! `docs/reference/configuration.md` lists them.
//!
//! Unknown words that look like settings are errors: silently ignoring a misspelt one would be worse than
//! refusing to start. All others are ignored, because hypervisors and boot loaders add words for Linux.

mod access;
mod names;
mod overrides;
mod parser;

use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddrV4;

use base::limits::CLUSTER_NODES_MAX;
use base::{ClusterId, Host, Name, NodeId, limits};
use net::addresses::Attachment;
use netio::ZeroCopyPath;
use replica::Beginning;
use replica::admission::Founding;
use service::{Compile, Offer};
use telemetry::Tracing;

pub use access::{Access, Urls};
pub use names::{image_has_setting, settings_marker};
pub use net::addresses::{ETCD_PORT, HTTP_PORT, RESP_PORT};
pub use overrides::CHANGEABLE;

/// The UDP and TCP port of DNS.
pub const DNS_PORT: u16 = 53;

/// The settings of one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The node's number.
    pub id: NodeId,
    /// The cluster that the node belongs to.
    pub cluster: ClusterId,
    /// Whether the node founds the cluster or joins it.
    pub beginning: Beginning,
    /// What it takes to found the cluster, if that is configured: see [`Settings::founding_rule`].
    pub founding: Option<Founding>,
    /// Whether to format an empty disk. If not, an empty disk is treated as one that has lost its data.
    pub may_format: bool,
    /// Set if the node has one NIC on an ordinary network, for other nodes and for clients.
    pub network: Option<Network>,
    /// The address for clients, if the node has a NIC for their network.
    pub outside: Option<Outside>,
    /// The DNS servers that resolve names for the node.
    pub resolvers: Vec<SocketAddrV4>,
    /// Whether to accept a disk that cannot flush, and so may lose acknowledged writes.
    pub without_flush: bool,
    /// How reads are confirmed. All nodes of a cluster should have the same setting.
    pub reads: Reads,
    /// Whether the operator guarantees that the hypervisor never stops the guest's clock, not even while the
    /// machine is paused.
    pub has_continuous_clock: bool,
    /// Whether the node signs with the keys of its machine. By default, it does if there are any.
    pub signs: Option<bool>,
    /// How frames travel between the nodes, if configured: a NIC cannot detect it.
    pub path: Option<ZeroCopyPath>,
    /// Number of descriptors in each ring of the cluster NIC, if the NIC supports that.
    pub ring_size: u16,
    /// The most processors that the node uses.
    pub processors_max: usize,
    /// The most processors that share the connections of the mesh.
    pub shards: usize,
    /// Whether the node compiles the programs of containers to machine code.
    pub compile: Compile,
    /// Who cosigns the checkpoints of the ledger.
    pub witnesses: String,
    /// The size of the largest packet on the cluster network.
    pub mtu: u16,
    /// Number of entries between snapshots. If space is short, they are taken earlier.
    pub snapshot_entries: u64,
    /// How long a start waits for members that do not answer, before it takes part without their check.
    pub admission_timeout: base::Duration,
    /// Whether the cluster must not enable new formats before an operator allows it.
    pub holds_formats: bool,
    /// Whether a node with a link key also speaks in clear, until all members have one.
    pub accepts_clear_links: bool,
    /// The time at launch in milliseconds since 1970; 0 if unknown.
    pub wall_ms: u64,
    /// How traces are sampled and exported.
    pub tracing: Tracing,
    /// The region of the node.
    pub region: Option<Name>,
    /// The zone of the node.
    pub zone: Option<Name>,
    /// The resources and labels that the node offers to containers.
    pub offer: Offer,
    /// Whether a cluster that this node founds is locked from the start.
    pub is_secure: bool,
    /// Who may use the node's HTTP interface.
    pub access: Access,
}

/// How a leader confirms that it is still the leader before it answers a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Reads {
    /// The leader asks a majority (ReadIndex).
    #[default]
    Index,
    /// The leader relies on the lease that a majority has granted, and on bounded clock drift.
    Lease,
}

/// A routed network.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Network {
    /// The node's address, unless it comes from DHCP.
    pub attachment: Option<Attachment>,
    /// Where nodes are, perhaps also this one.
    pub hosts: Vec<(NodeId, Host)>,
}

impl Network {
    /// The name under which a node asks for its address: the first label of its own, if it has one.
    pub(crate) fn host_name(&self, id: NodeId) -> String {
        let own = self.hosts.iter().find(|(other, _)| *other == id);
        match own.and_then(|(_, host)| host.name()?.split('.').next()) {
            Some(label) => label.into(),
            None => alloc::format!("coterie-{id}"),
        }
    }
}

/// An address on the clients' network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outside {
    /// The node's IPv4 address.
    pub address: [u8; 4],
    /// The prefix length of the network.
    pub prefix: u8,
    /// The gateway to other networks.
    pub gateway: Option<[u8; 4]>,
}

/// Why the settings are invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SettingsError {
    /// The command line is too long or not text.
    #[error("the kernel command line is too long or not UTF-8 text")]
    Unreadable,
    /// An unknown setting.
    #[error("unknown setting '{value}'", value = .0.escape_debug())]
    Unknown(String),
    /// A setting that is given twice.
    #[error("setting '{0}' is given twice")]
    Twice(String),
    /// A required setting that is missing.
    #[error("setting '{0}=…' is missing")]
    Missing(&'static str),
    /// A setting with an invalid value: the word, and the expected value.
    #[error("bad setting '{value}': the value must be {1}", value = .0.escape_debug())]
    Bad(String, &'static str),
    /// Both or neither of `coterie.peers` and `coterie.join` are given.
    #[error(
        "exactly one of 'coterie.peers=…' (to found a cluster) and 'coterie.join=…' (to join one) \
                 must be given"
    )]
    NoBeginning,
    /// The node is configured to join itself.
    #[error("coterie.join names this node, number {0}: name a member of the cluster")]
    JoinsItself(NodeId),
    /// The node is missing in its own list of peers.
    #[error("coterie.peers does not list this node, number {0}")]
    NotAPeer(NodeId),
    /// There are more peers than the maximum size of a cluster.
    #[error("coterie.peers lists {0} nodes; at most {CLUSTER_NODES_MAX} are supported")]
    TooManyPeers(usize),
    /// A node of a routed network has no address.
    #[error("node {0} has no address: on a routed network, name each node as NUMBER@ADDRESS")]
    NoHost(NodeId),
    /// A routed network has no separate one for clients.
    #[error(
        "a node on a routed network has one NIC: use coterie.network instead of coterie.outside"
    )]
    TwoNetworks,
    /// The labels do not go together, for this reason.
    #[error("bad setting 'coterie.labels': {0}")]
    Labels(&'static str),
}

impl Settings {
    /// The MTU of Ethernet, which is the default.
    pub const MTU_MAX: u16 = 1500;
    /// The least that IPv6 allows.
    pub const MTU_MIN: u16 = 1280;

    /// The initial voters of the cluster; empty if this node joins later.
    pub fn founders(&self) -> Vec<NodeId> {
        match &self.beginning {
            Beginning::Founds(founders) => founders.clone(),
            Beginning::Joins(_) => Vec::new(),
        }
    }

    /// What this node waits for if its disk is empty. On a routed network, nothing takes `coterie.format=yes`
    /// away after the first start, so a majority of empty disks proves nothing there.
    pub fn founding_rule(&self) -> Founding {
        match (&self.beginning, self.founding) {
            (Beginning::Founds(_), Some(rule)) => rule,
            (Beginning::Founds(_), None) if self.network.is_some() => Founding::Unanimous,
            _ => Founding::Majority,
        }
    }

    pub(crate) fn starts_locked(&self) -> bool {
        self.is_secure && matches!(self.beginning, Beginning::Founds(_))
    }

    /// The host names and addresses that the settings give this node.
    pub(crate) fn own_hosts(&self) -> Vec<String> {
        let Access { urls, etcd_urls, .. } = &self.access;
        let http = (*urls != Urls::default()).then(|| urls.host(self.id));
        let etcd = etcd_urls.as_ref().map(|it| it.host(self.id));
        let etcd = etcd.filter(|it| Some(it) != http.as_ref());
        let own = self.network.iter().flat_map(|it| &it.hosts).filter(|(id, _)| *id == self.id);
        own.map(|(_, host)| alloc::format!("{host}")).chain(http).chain(etcd).collect()
    }

    /// The configuration of Raft.
    pub fn consensus(&self) -> raft::Config {
        let lease_reads = self.reads == Reads::Lease;
        let commit_notice_every = base::Duration::from_millis(limits::COMMIT_NOTICE_EVERY_MS);
        raft::Config {
            lease_reads,
            commit_notice_every,
            is_thrifty: true,
            ..raft::Config::new(self.id, self.founders())
        }
    }
}

#[cfg(test)]
mod tests;
