//! The settings of a node: `coterie.KEY=VALUE` on the kernel command line.
//!
//! | word | meaning | default |
//! |---|---|---|
//! | `coterie.id=N` | the node's number, 1 to 254 | required |
//! | `coterie.cluster=HEX` | the cluster's identity, up to 16 hexadecimal digits | required |
//! | `coterie.peers=N,N,…` | the founding members of the cluster, including this node | this |
//! | `coterie.join=N` | any member of the cluster, which this node asks to be added | or this |
//! | `coterie.format=yes` or `no` | whether to format an empty disk, rather than treat it as lost | `no` |
//! | `coterie.outside=A.B.C.D/P[,GATEWAY]` or `none` | address for clients | `10.0.2.15/24,10.0.2.2` |
//! | `coterie.disk=flush` or `noflush` | whether a disk that cannot flush is refused | `flush` |
//! | `coterie.reads=index` or `lease` | whether a leader asks a majority before it answers reads | `index` |
//! | `coterie.clock=continuous` or `unknown` | whether the hypervisor never stops the clock | `unknown` |
//! | `coterie.services=raft` or `raft,bft` | whether it takes part in the ledger | if it has keys |
//! | `coterie.ring=N` | size of the cluster card's rings, a power of two up to 1024 | 256 |
//! | `coterie.mtu=N` | the largest packet on the cluster network, 1280 to 1500 bytes | 1500 |
//! | `coterie.path=kernel`, `userspace` or `dpdk` | how frames travel between the nodes | unknown |
//! | `coterie.snapshot=N` | entries between snapshots, unless space is short | 100000 |
//! | `coterie.admission_ms=N` | how long a start waits for members that do not answer | 1000 |
//! | `coterie.wall_ms=N` | the time at launch in ms since 1970, for machines without a real-time clock | 0 |
//! | `coterie.trace=N/s`, `P%` or `off` | how many requests of each operation are sampled | `5/s` |
//! | `coterie.otlp=URL` | the collector of spans, metrics and log lines | none |
//! | `coterie.otlp_encoding=protobuf` or `json` | how they are sent | `protobuf` |
//! | `coterie.region=NAME`, `coterie.zone=NAME` | the mesh prefers instances in this place | none |
//! | `coterie.resources=KEY:VALUE,…` | `cpu`, `bandwidth`, `gpu` and `gpu-model` for containers | no GPU |
//! | `coterie.labels=KEY:VALUE,…` | labels for the placement of containers | its region and zone |
//! | `coterie.http=open` or `token` | whether all HTTP requests need the token | `open` |
//! | `coterie.token_sha256=HEX` | the hash of the token | none |
//! | `coterie.urls=URL` | where browsers find the nodes | `http://10.77.0.{id}` |
//!
//! Unknown words are errors: silently ignoring a misspelt setting would be worse than refusing to start.

mod access;
mod names;
mod offer;
mod tracing;
mod values;

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use base::{ClusterId, NodeId, limits};
use mesh::config::Name;
use netio::ZeroCopyPath;
use trace::otlp::Encoding;

use crate::admission::PATIENCE;
pub use access::{Access, Urls};
pub use names::{image_has_setting, settings_marker};
pub use offer::Offer;
pub(crate) use tracing::decimal;
pub use tracing::{Collector, Sampling, Tracing};
use values::{
    parse_clock, parse_cluster, parse_disk, parse_encoding, parse_format, parse_http,
    parse_outside, parse_peers, parse_reads, parse_services, parse_upgrade,
};

/// The settings of one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The node's number.
    pub id: NodeId,
    /// The cluster that it belongs to.
    pub cluster: ClusterId,
    /// Whether it founds the cluster or joins it.
    pub beginning: Beginning,
    /// Whether to format an empty disk. If not, an empty disk is treated as one that has lost its data.
    pub may_format: bool,
    /// The address for clients, if the node has a card for their network.
    pub outside: Option<Outside>,
    /// Whether to accept a disk that cannot flush, and so may lose acknowledged writes.
    pub without_flush: bool,
    /// How reads are confirmed. All nodes of a cluster should have the same setting.
    pub reads: Reads,
    /// Whether the operator guarantees that the hypervisor never stops the guest's clock, not even while the
    /// machine is paused.
    pub has_continuous_clock: bool,
    /// Whether the node takes part in the ledger. By default, it does if the machine has keys for it.
    pub ledger: Option<bool>,
    /// How frames travel between the nodes, if configured: a card cannot detect it.
    pub path: Option<ZeroCopyPath>,
    /// Number of descriptors in each ring of the cluster card, if the card supports that.
    pub ring_size: u16,
    /// The size of the largest packet on the cluster network.
    pub mtu: u16,
    /// Number of entries between snapshots. If space is short, they are taken earlier.
    pub snapshot_entries: u64,
    /// How long a start waits for members that do not answer, before it takes part without their check.
    pub patience: base::Duration,
    /// Whether the cluster must not enable new formats before an operator allows it.
    pub holds_formats: bool,
    /// The time at launch in milliseconds since 1970; 0 if unknown.
    pub wall_ms: u64,
    /// Sampling and export.
    pub tracing: Tracing,
    /// The region of the node …
    pub region: Option<Name>,
    /// … and its zone.
    pub zone: Option<Name>,
    /// What it offers to containers.
    pub offer: Offer,
    /// Who may use its HTTP interface.
    pub access: Access,
}

/// How a node becomes a member. This only matters until its disk contains a configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Beginning {
    /// It is a founding member. Lists all of them in ascending order, including this node.
    Founds(Vec<NodeId>),
    /// It asks this member to be added to the cluster.
    Joins(NodeId),
}

/// How a leader confirms that it is still the leader before it answers a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Reads {
    /// It asks a majority (ReadIndex).
    #[default]
    Index,
    /// It relies on the lease that a majority has granted, and on bounded clock drift.
    Lease,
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

/// The address that QEMU's user network assigns to its guest.
const OUTSIDE_DEFAULT: Outside =
    Outside { address: [10, 0, 2, 15], prefix: 24, gateway: Some([10, 0, 2, 2]) };

/// Keys of words that are no settings: Firecracker adds them, or its users do by habit.
const MACHINE_KEYS: [&str; 8] =
    ["virtio_mmio.device", "pci", "root", "ro", "rw", "console", "reboot", "panic"];

/// The syntax of regions and zones.
const NAME: &str = "a name of lower-case letters, digits and hyphens";

/// Why the settings are invalid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SettingsError {
    /// The command line is too long or not text.
    Unreadable,
    /// An unknown setting.
    Unknown(String),
    /// A setting that is given twice.
    Twice(&'static str),
    /// A required setting that is missing.
    Missing(&'static str),
    /// A setting with an invalid value: the word, and the expected value.
    Bad(String, &'static str),
    /// Both or neither of `coterie.peers` and `coterie.join` are given.
    NoBeginning,
    /// The node is configured to join itself.
    JoinsItself(NodeId),
    /// The node is missing in its own list of peers.
    NotAPeer(NodeId),
    /// There are more peers than the maximum size of a cluster.
    TooManyPeers(usize),
    /// The labels do not go together, for this reason.
    Labels(&'static str),
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingsError::Unreadable => {
                f.write_str("the kernel command line is too long or not UTF-8 text")
            }
            SettingsError::Unknown(word) => write!(f, "unknown setting '{}'", word.escape_debug()),
            SettingsError::Twice(key) => write!(f, "setting '{key}' is given twice"),
            SettingsError::Missing(key) => write!(f, "setting '{key}=…' is missing"),
            SettingsError::Bad(word, expected) => {
                write!(f, "bad setting '{}': the value must be {expected}", word.escape_debug())
            }
            SettingsError::NoBeginning => f.write_str(
                "exactly one of 'coterie.peers=…' (to found a cluster) and 'coterie.join=…' (to join one) \
                 must be given",
            ),
            SettingsError::JoinsItself(id) => {
                write!(f, "coterie.join names this node, number {id}: name a member of the cluster")
            }
            SettingsError::NotAPeer(id) => {
                write!(f, "coterie.peers does not list this node, number {id}")
            }
            SettingsError::Labels(problem) => write!(f, "bad setting 'coterie.labels': {problem}"),
            SettingsError::TooManyPeers(count) => {
                write!(
                    f,
                    "coterie.peers lists {count} nodes; at most {} are supported",
                    limits::CLUSTER_NODES_MAX
                )
            }
        }
    }
}

impl core::error::Error for SettingsError {}

/// The values found so far.
#[derive(Default)]
struct Found {
    id: Option<NodeId>,
    cluster: Option<ClusterId>,
    peers: Option<Vec<NodeId>>,
    join: Option<NodeId>,
    may_format: Option<bool>,
    outside: Option<Option<Outside>>,
    without_flush: Option<bool>,
    reads: Option<Reads>,
    has_continuous_clock: Option<bool>,
    ledger: Option<bool>,
    path: Option<ZeroCopyPath>,
    ring_size: Option<u16>,
    mtu: Option<u16>,
    snapshot_entries: Option<u64>,
    admission_ms: Option<u32>,
    holds_formats: Option<bool>,
    wall_ms: Option<u64>,
    sampling: Option<Sampling>,
    collector: Option<Collector>,
    encoding: Option<Encoding>,
    region: Option<Name>,
    zone: Option<Name>,
    resources: Option<Offer>,
    labels: Option<offer::Labels>,
    is_closed: Option<bool>,
    token: Option<crypto::Digest>,
    urls: Option<Urls>,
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

    /// Parses a kernel command line.
    ///
    /// # Errors
    /// Returns the first error.
    pub fn parse(command_line: &str) -> Result<Settings, SettingsError> {
        let mut found = Found::default();
        for word in command_line.split_ascii_whitespace() {
            if !MACHINE_KEYS.contains(&word.split_once('=').map_or(word, |(key, _)| key)) {
                found.take(word)?;
            }
        }
        found.complete()
    }
}

impl Found {
    fn take(&mut self, word: &str) -> Result<(), SettingsError> {
        let unknown = || SettingsError::Unknown(word.to_string());
        let setting = word.split_once('=').filter(|(key, _)| names::is_known(key));
        let (key, value) = setting.ok_or_else(unknown)?;
        let bad = |expected| SettingsError::Bad(word.to_string(), expected);
        match key {
            "coterie.id" => set(&mut self.id, "coterie.id", value.parse().ok(), || {
                bad("a node number from 1 to 254")
            }),
            "coterie.cluster" => {
                set(&mut self.cluster, "coterie.cluster", parse_cluster(value), || {
                    bad("up to 16 hexadecimal digits")
                })
            }
            "coterie.peers" => set(&mut self.peers, "coterie.peers", parse_peers(value), || {
                bad("different node numbers from 1 to 254, separated by commas")
            }),
            "coterie.join" => set(&mut self.join, "coterie.join", value.parse().ok(), || {
                bad("a node number from 1 to 254")
            }),
            "coterie.format" => {
                set(&mut self.may_format, "coterie.format", parse_format(value), || {
                    bad("yes or no")
                })
            }
            "coterie.outside" => {
                set(&mut self.outside, "coterie.outside", parse_outside(value), || {
                    bad("none or A.B.C.D/PREFIX[,GATEWAY]")
                })
            }
            "coterie.disk" => {
                set(&mut self.without_flush, "coterie.disk", parse_disk(value), || {
                    bad("flush or noflush")
                })
            }
            "coterie.reads" => {
                set(&mut self.reads, "coterie.reads", parse_reads(value), || bad("index or lease"))
            }
            "coterie.clock" => {
                set(&mut self.has_continuous_clock, "coterie.clock", parse_clock(value), || {
                    bad("continuous or unknown")
                })
            }
            "coterie.services" => {
                set(&mut self.ledger, "coterie.services", parse_services(value), || {
                    bad("raft or raft,bft")
                })
            }
            "coterie.path" => {
                set(&mut self.path, "coterie.path", ZeroCopyPath::named(value), || {
                    bad("kernel, userspace or dpdk")
                })
            }
            "coterie.ring" => {
                let size = value.parse().ok().filter(|size| limits::is_ring_size(*size));
                set(&mut self.ring_size, "coterie.ring", size, || bad("a power of two up to 1024"))
            }
            "coterie.mtu" => {
                let sizes = Settings::MTU_MIN..=Settings::MTU_MAX;
                let mtu = value.parse().ok().filter(|mtu| sizes.contains(mtu));
                set(&mut self.mtu, "coterie.mtu", mtu, || bad("1280 to 1500 bytes"))
            }
            "coterie.snapshot" => {
                let entries = value.parse().ok().filter(|entries| *entries > 0);
                set(&mut self.snapshot_entries, "coterie.snapshot", entries, || {
                    bad("a number of entries, at least 1")
                })
            }
            "coterie.admission_ms" => {
                set(&mut self.admission_ms, "coterie.admission_ms", value.parse().ok(), || {
                    bad("a number of milliseconds")
                })
            }
            "coterie.upgrade" => {
                set(&mut self.holds_formats, "coterie.upgrade", parse_upgrade(value), || {
                    bad("hold or auto")
                })
            }
            "coterie.wall_ms" => {
                set(&mut self.wall_ms, "coterie.wall_ms", value.parse().ok(), || {
                    bad("a number of milliseconds since 1970")
                })
            }
            "coterie.trace" => {
                set(&mut self.sampling, "coterie.trace", Sampling::parse(value), || {
                    bad(Sampling::SYNTAX)
                })
            }
            "coterie.otlp" => {
                set(&mut self.collector, "coterie.otlp", Collector::parse(value), || {
                    bad(Collector::SYNTAX)
                })
            }
            "coterie.otlp_encoding" => {
                set(&mut self.encoding, "coterie.otlp_encoding", parse_encoding(value), || {
                    bad("protobuf or json")
                })
            }
            "coterie.region" => {
                set(&mut self.region, "coterie.region", value.parse().ok(), || bad(NAME))
            }
            "coterie.zone" => set(&mut self.zone, "coterie.zone", value.parse().ok(), || bad(NAME)),
            "coterie.resources" => {
                set(&mut self.resources, "coterie.resources", Offer::parse(value), || {
                    bad(offer::RESOURCES)
                })
            }
            "coterie.labels" => {
                set(&mut self.labels, "coterie.labels", offer::parse_labels(value), || {
                    bad(offer::LABELS)
                })
            }
            "coterie.http" => {
                set(&mut self.is_closed, "coterie.http", parse_http(value), || bad("open or token"))
            }
            "coterie.token_sha256" => {
                set(&mut self.token, "coterie.token_sha256", access::parse_digest(value), || {
                    bad("64 hexadecimal digits")
                })
            }
            "coterie.urls" => {
                set(&mut self.urls, "coterie.urls", Urls::parse(value), || bad(Urls::SYNTAX))
            }
            _ => Err(unknown()),
        }
    }

    fn complete(self) -> Result<Settings, SettingsError> {
        let id = self.id.ok_or(SettingsError::Missing("coterie.id"))?;
        let cluster = self.cluster.ok_or(SettingsError::Missing("coterie.cluster"))?;
        let beginning = match (self.peers, self.join) {
            (Some(peers), None) if peers.len() > limits::CLUSTER_NODES_MAX => {
                return Err(SettingsError::TooManyPeers(peers.len()));
            }
            (Some(peers), None) if !peers.contains(&id) => return Err(SettingsError::NotAPeer(id)),
            (Some(peers), None) => Beginning::Founds(peers),
            (None, Some(member)) if member == id => return Err(SettingsError::JoinsItself(id)),
            (None, Some(member)) => Beginning::Joins(member),
            (Some(_), Some(_)) | (None, None) => return Err(SettingsError::NoBeginning),
        };
        let places = [("region", &self.region), ("zone", &self.zone)];
        let offer =
            self.resources.unwrap_or_default().labelled(self.labels.unwrap_or_default(), places);
        let is_closed = self.is_closed.unwrap_or(false);
        if is_closed && self.token.is_none() {
            return Err(SettingsError::Missing("coterie.token_sha256"));
        }
        Ok(Settings {
            access: Access { is_closed, token: self.token, urls: self.urls.unwrap_or_default() },
            offer: offer.map_err(SettingsError::Labels)?,
            id,
            cluster,
            beginning,
            may_format: self.may_format.unwrap_or(false),
            outside: self.outside.unwrap_or(Some(OUTSIDE_DEFAULT)),
            without_flush: self.without_flush.unwrap_or(false),
            reads: self.reads.unwrap_or_default(),
            has_continuous_clock: self.has_continuous_clock.unwrap_or(false),
            ledger: self.ledger,
            path: self.path,
            ring_size: self.ring_size.unwrap_or(limits::RING_SIZE),
            mtu: self.mtu.unwrap_or(Settings::MTU_MAX),
            snapshot_entries: self.snapshot_entries.unwrap_or(limits::SNAPSHOT_ENTRIES),
            patience: self
                .admission_ms
                .map_or(PATIENCE, |ms| base::Duration::from_millis(ms.into())),
            holds_formats: self.holds_formats.unwrap_or(false),
            wall_ms: self.wall_ms.unwrap_or(0),
            region: self.region,
            zone: self.zone,
            tracing: Tracing {
                sampling: self.sampling.unwrap_or_default(),
                collector: self.collector,
                encoding: self.encoding.unwrap_or_default(),
            },
        })
    }
}

fn set<T>(
    place: &mut Option<T>,
    key: &'static str,
    value: Option<T>,
    bad: impl FnOnce() -> SettingsError,
) -> Result<(), SettingsError> {
    match place.replace(value.ok_or_else(bad)?) {
        None => Ok(()),
        Some(_) => Err(SettingsError::Twice(key)),
    }
}

#[cfg(test)]
mod tests;
