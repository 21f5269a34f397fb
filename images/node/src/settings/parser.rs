//! Parses the kernel command line, and user data.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddrV4;
use core::num::NonZeroU64;
use core::str::FromStr;

use base::notation::Unit;
use base::{ClusterId, Duration, Host, NodeId, limits};
use net::addresses::Attachment;
use netio::ZeroCopyPath;
use replica::Beginning;
use replica::admission::{ADMISSION_TIMEOUT, Founding};
use service::{Compile, Offer};
use telemetry::{Collector, Sampling, Tracing};
use trace::otlp::{Compression, Encoding};

use super::{Access, DNS_PORT, Network, Outside, Reads, Settings, SettingsError, Urls, names};
use crate::services::SERVICES;

/// The address that QEMU's user network assigns to its guest.
pub(super) const OUTSIDE_DEFAULT: Outside =
    Outside { address: [10, 0, 2, 15], prefix: 24, gateway: Some([10, 0, 2, 2]) };

/// The syntax of regions and zones.
const NAME: &str = "a name of lower-case letters, digits and hyphens";
const NODE: &str = "a node number from 1 to 254";
const RESOLVERS: &str = "up to three of A.B.C.D[:PORT], separated by commas";
const PEERS: &str = "different node numbers from 1 to 254, separated by commas, each perhaps with @ and an \
    IPv4 address or a DNS name";
const MEMBERS: &str =
    "a node number from 1 to 254, or a list of NUMBER@ADDRESS, separated by commas";
/// The longest value of an unknown setting that an error quotes.
const SHOWN_MAX_BYTES: usize = 40;
/// The most DNS servers that `coterie.dns` may list.
const RESOLVERS_MAX: usize = 3;

/// A node in the list of `coterie.peers` or `coterie.join`.
struct ListedNode {
    id: NodeId,
    host: Option<Host>,
}

/// Nodes in ascending order of their numbers.
type Nodes = Vec<ListedNode>;

impl Settings {
    /// Parses a kernel command line.
    ///
    /// # Errors
    /// The first word that is wrong, or else what is missing or contradictory.
    pub fn parse(command_line: &str) -> Result<Settings, SettingsError> {
        Settings::parse_layers(&[command_line])
    }

    /// Parses the settings of several sources. A setting in a later source replaces that of an earlier one.
    ///
    /// # Errors
    /// The first word that is wrong, or else what is missing or contradictory.
    pub fn parse_layers(layers: &[&str]) -> Result<Settings, SettingsError> {
        let (mut found, mut settings) = (Found::default(), Settings::defaults());
        for layer in layers {
            let mut seen = Vec::new();
            for word in layer.split_ascii_whitespace().filter(|word| names::is_meant(word)) {
                let pair = word.split_once('=');
                let Some((key, value)) = pair.filter(|(key, _)| names::is_known(key)) else {
                    // It may be a mistyped `coterie.keys`.
                    let short =
                        pair.filter(|(_, value)| value.len() > SHOWN_MAX_BYTES).map(|(key, _)| key);
                    return Err(SettingsError::Unknown(short.unwrap_or(word).into()));
                };
                found
                    .take(&mut settings, key, value)
                    .map_err(|expected| SettingsError::Bad(word.into(), expected))?;
                if seen.contains(&key) {
                    return Err(SettingsError::Twice(key.into()));
                }
                seen.push(key);
            }
        }
        found.complete(settings)
    }

    /// The default settings. `id`, `cluster` and `beginning` have no defaults, and must be replaced.
    fn defaults() -> Settings {
        Settings {
            id: NodeId::new(1).expect("it is a node's number"),
            cluster: ClusterId(0),
            beginning: Beginning::Founds(Vec::new()),
            founding: None,
            may_format: false,
            outside: Some(OUTSIDE_DEFAULT),
            resolvers: Vec::new(),
            without_flush: false,
            reads: Reads::Index,
            has_continuous_clock: false,
            signs: None,
            path: None,
            ring_size: limits::RING_SIZE,
            processors_max: limits::PROCESSORS_MAX,
            shards: 1,
            compile: Compile::Auto,
            witnesses: String::new(),
            mtu: Settings::MTU_MAX,
            network: None,
            snapshot_entries: limits::SNAPSHOT_ENTRIES,
            admission_timeout: ADMISSION_TIMEOUT,
            holds_formats: false,
            accepts_clear_links: false,
            wall_ms: 0,
            tracing: Tracing::default(),
            region: None,
            zone: None,
            offer: Offer::default(),
            is_secure: false,
            access: Access::default(),
        }
    }

    /// Takes a setting that has a default. The error is what its value must be.
    fn set(&mut self, key: &str, value: &str) -> Result<(), &'static str> {
        let Settings { tracing, access, .. } = self;
        // Of two words with "or" between them, whether it is the first.
        let is_first = |words: &'static str| {
            let position = words.split(" or ").position(|word| word == value);
            position.map(|position| position == 0).ok_or(words)
        };
        match key {
            "coterie.format" => self.may_format = is_first("yes or no")?,
            "coterie.disk" => self.without_flush = !is_first("flush or noflush")?,
            "coterie.clock" => self.has_continuous_clock = is_first("continuous or unknown")?,
            "coterie.upgrade" => self.holds_formats = is_first("hold or auto")?,
            "coterie.links" => self.accepts_clear_links = !is_first("encrypted or mixed")?,
            "coterie.secure" => self.is_secure = is_first("yes or no")?,
            "coterie.http" => access.is_closed = !is_first("open or token")?,
            "coterie.reads" if is_first("index or lease")? => self.reads = Reads::Index,
            "coterie.reads" => self.reads = Reads::Lease,
            // Raft always runs, because its log contains the cluster's membership.
            "coterie.services" => {
                self.signs = Some(value == "bft,raft" || !is_first("raft or raft,bft")?)
            }
            "coterie.outside" => {
                self.outside = parse_outside(value).ok_or("none or A.B.C.D/PREFIX[,GATEWAY]")?
            }
            // The image has acted on it already.
            "coterie.boot" => {
                _ = bootdisk::Start::parse(value).ok_or("what the boot loader passes")?
            }
            "coterie.dns" => self.resolvers = parse_resolvers(value).ok_or(RESOLVERS)?,
            "coterie.path" => {
                self.path = Some(ZeroCopyPath::named(value).ok_or("kernel, userspace or dpdk")?)
            }
            "coterie.ring" => {
                let size = value.parse().ok().filter(|size| limits::is_ring_size(*size));
                self.ring_size = size.ok_or("a power of two up to 1024")?;
            }
            "coterie.processors" => {
                let count =
                    value.parse().ok().filter(|it| (1..=limits::PROCESSORS_MAX).contains(it));
                self.processors_max = count.ok_or("a number from 1 to 64")?;
            }
            "coterie.shards" => {
                let count = value.parse().ok().filter(|it| (1..=limits::SHARDS_MAX).contains(it));
                self.shards = count.ok_or("a number from 1 to 16")?;
            }
            "coterie.compile" => self.compile = Compile::parse(value).ok_or(Compile::SYNTAX)?,
            "coterie.mtu" => {
                let is_valid = |mtu: &u16| (Settings::MTU_MIN..=Settings::MTU_MAX).contains(mtu);
                self.mtu = value.parse().ok().filter(is_valid).ok_or("1280 to 1500 bytes")?;
            }
            "coterie.snapshot" => {
                let entries: NonZeroU64 = parse(value, "a number of entries, at least 1")?;
                self.snapshot_entries = entries.get();
            }
            "coterie.admission_ms" => {
                let ms: u32 = Unit::MS
                    .parse(value)
                    .or(Err("a number of milliseconds, or a duration such as 5s"))?;
                self.admission_timeout = Duration::from_millis(ms.into());
            }
            "coterie.founding" => self.founding = Some(parse_founding(value)?),
            "coterie.wall_ms" => {
                self.wall_ms = parse(value, "a number of milliseconds since 1970")?
            }
            "coterie.trace" => tracing.sampling = Sampling::parse(value).ok_or(Sampling::SYNTAX)?,
            "coterie.otlp" => {
                tracing.collector = Some(Collector::parse(value).ok_or(Collector::SYNTAX)?)
            }
            "coterie.otlp_encoding" => {
                let is_protobuf = is_first("protobuf or json")?;
                tracing.encoding = if is_protobuf { Encoding::Protobuf } else { Encoding::Json };
            }
            "coterie.otlp_compression" => {
                let is_gzip = is_first("gzip or none")?;
                tracing.compression = if is_gzip { Compression::Gzip } else { Compression::None };
            }
            "coterie.witnesses" => {
                SERVICES.iter().try_for_each(|service| (service.check_witnesses)(value))?;
                self.witnesses = value.into();
            }
            "coterie.region" => self.region = Some(parse(value, NAME)?),
            "coterie.zone" => self.zone = Some(parse(value, NAME)?),
            "coterie.resources" => self.offer = Offer::parse(value).ok_or(Offer::RESOURCES)?,
            "coterie.token_sha256" => {
                access.token = Some(parse_digest(value).ok_or("64 hexadecimal digits")?)
            }
            "coterie.urls" => access.urls = Urls::parse(value).ok_or(Urls::SYNTAX)?,
            "coterie.etcd_urls" => access.etcd_urls = Some(Urls::parse(value).ok_or(Urls::SYNTAX)?),
            "coterie.etcd_version" => {
                access.etcd_version = etcd::Version::parse(value).ok_or(etcd::Version::SYNTAX)?
            }
            _ => unreachable!("the list of names has no others"),
        }
        Ok(())
    }
}

fn parse_founding(value: &str) -> Result<Founding, &'static str> {
    match value {
        "majority" => Ok(Founding::Majority),
        "unanimous" => Ok(Founding::Unanimous),
        "command" => Ok(Founding::OnCommand),
        _ => Err("majority, unanimous or command"),
    }
}

/// The settings that are required, or depend on others.
#[derive(Default)]
struct Found {
    id: Option<NodeId>,
    cluster: Option<ClusterId>,
    peers: Option<Nodes>,
    join: Option<Nodes>,
    /// Addresses that replace those in `peers` or `join`, or add to them.
    hosts: Vec<(NodeId, Host)>,
    /// The value of `coterie.network`, which is `Some(None)` for DHCP.
    attachment: Option<Option<Attachment>>,
    labels: service::Labels,
}

impl Found {
    fn take(&mut self, others: &mut Settings, key: &str, value: &str) -> Result<(), &'static str> {
        match key {
            "coterie.id" => self.id = Some(parse(value, NODE)?),
            "coterie.cluster" => {
                self.cluster = Some(parse_cluster(value).ok_or("up to 16 hexadecimal digits")?)
            }
            "coterie.peers" => self.peers = Some(parse_nodes(value).ok_or(PEERS)?),
            "coterie.join" => {
                let is_valid =
                    |nodes: &Nodes| nodes.len() == 1 || nodes.iter().all(|it| it.host.is_some());
                self.join = Some(parse_nodes(value).filter(is_valid).ok_or(MEMBERS)?)
            }
            "coterie.hosts" => {
                let hosts = parse_nodes(value).and_then(|nodes| {
                    nodes.into_iter().map(|it| Some((it.id, it.host?))).collect()
                });
                self.hosts = hosts.ok_or("a list of NUMBER@ADDRESS, separated by commas")?;
            }
            "coterie.network" if value == "dhcp" => self.attachment = Some(None),
            "coterie.network" => {
                self.attachment =
                    Some(Some(Attachment::parse(value).ok_or("dhcp or A.B.C.D/PREFIX[,GATEWAY]")?))
            }
            "coterie.labels" => self.labels = Offer::parse_labels(value).ok_or(Offer::LABELS)?,
            _ => others.set(key, value)?,
        }
        Ok(())
    }

    fn complete(self, mut others: Settings) -> Result<Settings, SettingsError> {
        let id = self.id.ok_or(SettingsError::Missing("coterie.id"))?;
        let cluster = self.cluster.ok_or(SettingsError::Missing("coterie.cluster"))?;
        let (beginning, nodes) = match (self.peers, self.join) {
            (Some(peers), None) if peers.len() > limits::CLUSTER_NODES_MAX => {
                return Err(SettingsError::TooManyPeers(peers.len()));
            }
            (Some(peers), None) if peers.iter().all(|it| it.id != id) => {
                return Err(SettingsError::NotAPeer(id));
            }
            (Some(peers), None) => {
                (Beginning::Founds(peers.iter().map(|it| it.id).collect()), peers)
            }
            (None, Some(members)) => {
                let first =
                    members.iter().find(|it| it.id != id).ok_or(SettingsError::JoinsItself(id))?;
                (Beginning::Joins(first.id), members)
            }
            (Some(_), Some(_)) | (None, None) => return Err(SettingsError::NoBeginning),
        };
        let mut hosts: Vec<_> =
            nodes.iter().filter_map(|it| Some((it.id, it.host.clone()?))).collect();
        hosts.retain(|(id, _)| self.hosts.iter().all(|(moved, _)| moved != id));
        hosts.extend(self.hosts);
        if self.attachment.is_some() || !hosts.is_empty() {
            if let Some(other) = nodes.iter().find(|it| it.id != id && it.host.is_none()) {
                return Err(SettingsError::NoHost(other.id));
            } else if others.outside.take().is_some_and(|it| it != OUTSIDE_DEFAULT) {
                return Err(SettingsError::TwoNetworks);
            }
            others.network = Some(Network { attachment: self.attachment.flatten(), hosts });
        }
        if (others.access.is_closed || others.is_secure) && others.access.token.is_none() {
            return Err(SettingsError::Missing("coterie.token_sha256"));
        }
        let locality = [("region", &others.region), ("zone", &others.zone)];
        let offer = others.offer.labelled(self.labels, locality).map_err(SettingsError::Labels)?;
        for service in SERVICES {
            (service.check_offer)(&offer).map_err(SettingsError::Labels)?;
        }
        Ok(Settings { id, cluster, beginning, offer, ..others })
    }
}

fn parse<T: FromStr>(value: &str, expected: &'static str) -> Result<T, &'static str> {
    value.parse().map_err(|_| expected)
}

fn parse_digest(value: &str) -> Option<crypto::Digest> {
    hex::FromHex::from_hex(value).ok().map(crypto::Digest)
}

fn parse_cluster(value: &str) -> Option<ClusterId> {
    let is_hex = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hex.then(|| u64::from_str_radix(value, 16).ok().map(ClusterId)).flatten()
}

fn parse_nodes(value: &str) -> Option<Nodes> {
    let mut nodes = Nodes::new();
    for word in value.split(',') {
        let node = match word.split_once('@') {
            Some((number, host)) => {
                ListedNode { id: number.parse().ok()?, host: Some(Host::parse(host)?) }
            }
            None => ListedNode { id: word.parse().ok()?, host: None },
        };
        let place = nodes.binary_search_by_key(&node.id, |it| it.id).err()?;
        nodes.insert(place, node);
    }
    Some(nodes)
}

fn parse_resolvers(value: &str) -> Option<Vec<SocketAddrV4>> {
    let mut resolvers = Vec::new();
    for word in value.split(',') {
        let plain = word.parse().map(|ip| SocketAddrV4::new(ip, DNS_PORT));
        let resolver = plain.or_else(|_| word.parse()).ok();
        resolvers.push(resolver.filter(|it| it.port() != 0 && !it.ip().is_unspecified())?);
    }
    (resolvers.len() <= RESOLVERS_MAX).then_some(resolvers)
}

fn parse_outside(value: &str) -> Option<Option<Outside>> {
    if value == "none" {
        return Some(None);
    }
    let Attachment { address, prefix, gateway } = Attachment::parse(value)?;
    Some(Some(Outside {
        address: address.octets(),
        prefix,
        gateway: gateway.map(|it| it.octets()),
    }))
}
