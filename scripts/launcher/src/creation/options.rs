//! The options of `up`, and their limits.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use api::description::{
    Clients, DISK_MIB_MAX, DISK_MIB_MIN, Description, Http, LedgerMembers, MEMORY_MIB_MAX,
    MEMORY_MIB_MIN, Machine, NODES_MAX, Net, Reads, Services,
};
use base::limits;
use base::notation::Unit;
use clap::builder::ValueParser;
use hostkit::arguments::{absolute_path, amount};
use hostkit::image::Variant;
use serde::Deserialize;

use super::{config, hosts};
use crate::network::resolver;
use crate::settings::tracing;

/// The options of `up`, from the command line or a file. Those that are not set have defaults.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize, clap::Args)]
#[group(skip)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Options {
    /// Number of nodes, 1 to 64 (default 3)
    #[arg(long, value_name = "N", value_parser = number(check_nodes))]
    #[serde(deserialize_with = "config::nodes")]
    pub nodes: Option<u16>,
    /// raft: key-value store only; bft: store and ledger, a node without keys does not boot; both
    /// (default): store, and ledger in clusters of up to 32 nodes
    #[arg(long, value_name = "NAME")]
    pub services: Option<Services>,
    /// Network between the nodes: switch (default), socket, bridge or ovs; also --switch
    #[arg(long, alias = "switch", value_name = "NAME")]
    pub net: Option<Net>,
    /// With --net ovs, use the Open vSwitch that has this database socket
    #[arg(long, value_name = "SOCKET", value_parser = absolute_path())]
    pub ovs_db: Option<PathBuf>,
    /// How clients reach the nodes: gateway (default), or user for QEMU's user network
    #[arg(long, value_name = "NAME")]
    pub clients: Option<Clients>,
    /// QEMU machine type: q35 (default) or microvm
    #[arg(long, value_name = "NAME")]
    pub machine: Option<Machine>,
    /// Accelerator: auto (default), kvm or tcg
    #[arg(long, value_name = "NAME")]
    pub accel: Option<AccelOption>,
    /// Processors of each node, up to 64 (default 1)
    #[arg(long, value_name = "N", value_parser = number(check_cpus))]
    #[serde(deserialize_with = "config::cpus")]
    pub cpus: Option<u16>,
    /// How many of them share the connections of the mesh, up to 16 (default 1)
    #[arg(long, value_name = "N", value_parser = number(check_shards))]
    #[serde(deserialize_with = "config::shards")]
    pub shards: Option<u16>,
    /// Memory of each node, such as 128 or 1Gi (default: 256 for up to 8 local nodes, else 64)
    #[arg(long = "memory", value_name = "MIB", value_parser = amount(Unit::MIB))]
    #[serde(rename = "memory", deserialize_with = "config::memory_mib")]
    pub memory_mib: Option<u32>,
    /// Disk of each node (default: 4 times its memory, or twice in an export, and at least 256); a later 'up'
    /// can at least double it
    #[arg(long = "disk-size", value_name = "MIB", value_parser = amount(Unit::MIB))]
    #[serde(rename = "disk-size", deserialize_with = "config::disk_mib")]
    pub disk_mib: Option<u32>,
    /// Base of the port numbers (default: the first free one of 7100, 7200, ...); a later 'up' moves a
    /// stopped cluster
    #[arg(long, value_name = "PORT", value_parser = number(check_port_base))]
    #[serde(deserialize_with = "config::port_base")]
    pub port_base: Option<u16>,
    /// Port of node 1 for etcd clients; the other nodes follow (default: 2379 if the port base is 7100, else
    /// the base + 4001)
    #[arg(long, value_name = "PORT", value_parser = number(check_etcd_port))]
    #[serde(deserialize_with = "config::etcd_port")]
    pub etcd_port: Option<u16>,
    /// Directory for the disks (default: the cluster's folder, ~/.local/state/coterie/NAME)
    #[arg(long, value_name = "DIR", value_parser = absolute_path())]
    pub disk_dir: Option<PathBuf>,
    /// Boot this image
    #[arg(long, value_name = "FILE", value_parser = absolute_path())]
    pub image: Option<PathBuf>,
    /// Boot the test image, whose nodes can be made Byzantine with 'bft adversary'
    #[arg(long = "adversary")]
    #[serde(skip)]
    pub is_adversary: bool,
    /// Whether the ledger's replicas change with 'add' and 'remove': dynamic (default), or fixed, as in
    /// clusters of 0.2.0 and earlier. There is no way back to fixed
    #[arg(long, value_name = "NAME")]
    pub ledger_members: Option<LedgerMembers>,
    /// Linearizable reads by index (default) or lease. Leases need a clock that runs on while a machine is
    /// paused: KVM, or --append coterie.clock=continuous
    #[arg(long, value_name = "NAME")]
    pub reads: Option<Reads>,
    /// Descriptors per virtqueue, a power of two up to 1024 (default 256)
    #[arg(long, value_name = "N", value_parser = number(check_ring_size))]
    #[serde(deserialize_with = "config::ring_size")]
    pub ring_size: Option<u16>,
    /// Use packed virtqueues; not supported by --net switch
    #[arg(long = "packed", num_args = 0, default_missing_value = "true")]
    #[serde(rename = "packed")]
    pub is_packed: Option<bool>,
    /// Traces to sample per operation: a rate (default 5/s), a share such as 1%, or off
    #[arg(long, value_name = "SAMPLING", value_parser = |text: &str| tracing::check_sampling(text.into()))]
    #[serde(deserialize_with = "config::sampling")]
    pub trace: Option<String>,
    /// Export traces, metrics and logs to a collector, such as `http://127.0.0.1:4318`; or off
    #[arg(long, value_name = "URL", value_parser = |text: &str| tracing::check_collector(text.into()))]
    #[serde(deserialize_with = "config::collector")]
    pub otlp: Option<String>,
    /// DNS server for the names of instances, such as 127.0.0.1:8600; or host (default) for the host's
    /// resolver
    #[arg(long, value_name = "ADDRESS")]
    pub dns: Option<resolver::Server>,
    /// open (default): only changes from a browser need the token; token: all HTTP requests do, except for
    /// the health pages. Redis stays open: see --secure
    #[arg(long, value_name = "NAME")]
    pub http: Option<Http>,
    /// Lock a new cluster from the start, as 'secure' does: clients need TLS and a user
    #[arg(long = "secure", num_args = 0, default_missing_value = "true")]
    #[serde(rename = "secure")]
    pub is_secure: Option<bool>,
    /// Additional kernel parameters, such as coterie.snapshot=1000; a word such as
    /// 1,2:coterie.labels=zone:a is only for these nodes
    #[arg(long, value_name = "WORDS")]
    pub append: Option<String>,
    /// The hosts, for `export`; `up` ignores them.
    #[arg(skip)]
    pub export: hosts::Options,
}

/// The option `--accel`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum AccelOption {
    /// KVM if it works, else TCG.
    #[default]
    Auto,
    /// Hardware virtualisation.
    Kvm,
    /// Emulation by QEMU.
    Tcg,
}

impl Options {
    /// Which of this command's images the nodes boot, unless the user provides one.
    pub fn variant(&self) -> Variant {
        if self.is_adversary { Variant::Adversary } else { Variant::Standard }
    }

    /// Applies `--trace` and `--otlp` to a description.
    ///
    /// # Errors
    /// If the nodes could not reach the collector.
    pub fn configure_tracing(&self, description: Description) -> anyhow::Result<Description> {
        tracing::configure(description, self.trace.as_deref(), self.otlp.as_deref())
    }

    /// Takes the options that are not set from `others`.
    pub fn or(self, others: Options) -> Options {
        Options {
            nodes: self.nodes.or(others.nodes),
            services: self.services.or(others.services),
            net: self.net.or(others.net),
            ovs_db: self.ovs_db.or(others.ovs_db),
            clients: self.clients.or(others.clients),
            machine: self.machine.or(others.machine),
            accel: self.accel.or(others.accel),
            cpus: self.cpus.or(others.cpus),
            shards: self.shards.or(others.shards),
            memory_mib: self.memory_mib.or(others.memory_mib),
            disk_mib: self.disk_mib.or(others.disk_mib),
            port_base: self.port_base.or(others.port_base),
            etcd_port: self.etcd_port.or(others.etcd_port),
            disk_dir: self.disk_dir.or(others.disk_dir),
            image: self.image.or(others.image),
            is_adversary: self.is_adversary || others.is_adversary,
            ledger_members: self.ledger_members.or(others.ledger_members),
            reads: self.reads.or(others.reads),
            ring_size: self.ring_size.or(others.ring_size),
            is_packed: self.is_packed.or(others.is_packed),
            trace: self.trace.or(others.trace),
            otlp: self.otlp.or(others.otlp),
            dns: self.dns.or(others.dns),
            http: self.http.or(others.http),
            is_secure: self.is_secure.or(others.is_secure),
            append: self.append.or(others.append),
            export: self.export.or(others.export),
        }
    }
}

/// Checks the values that are set, so that mistakes are reported before an image is built.
pub fn check(options: &Options) -> Result<(), String> {
    options.nodes.map(check_nodes).transpose()?;
    options.cpus.map(check_cpus).transpose()?;
    options.shards.map(check_shards).transpose()?;
    options.memory_mib.map(check_memory).transpose()?;
    options.disk_mib.map(check_disk).transpose()?;
    options.port_base.map(check_port_base).transpose()?;
    options.etcd_port.map(check_etcd_port).transpose()?;
    options.ring_size.map(check_ring_size).transpose().map(drop)
}

/// Parses a number. For anything else it states the rule of the option, and not the range of the type.
fn number(check: fn(u16) -> Result<u16, String>) -> ValueParser {
    ValueParser::new(move |text: &str| text.parse().or_else(|_| check(u16::MAX)))
}

/// Checks the number of nodes.
pub fn check_nodes(nodes: u16) -> Result<u16, String> {
    within(nodes, 1..=NODES_MAX, || format!("a cluster can have 1 to {NODES_MAX} nodes"))
}

/// Checks the number of processors.
pub(crate) fn check_cpus(cpus: u16) -> Result<u16, String> {
    let most = limits::PROCESSORS_MAX as u16;
    within(cpus, 1..=most, || format!("a node can have 1 to {most} processors"))
}

/// Checks the number of shards.
pub(crate) fn check_shards(shards: u16) -> Result<u16, String> {
    let most = limits::SHARDS_MAX as u16;
    within(shards, 1..=most, || format!("a node can have 1 to {most} shards"))
}

/// Checks the memory size.
pub(crate) fn check_memory(mib: u32) -> Result<u32, String> {
    within(mib, MEMORY_MIB_MIN..=MEMORY_MIB_MAX, || {
        "the memory of a node must be 32 to 32768 MiB".into()
    })
}

/// Checks the disk size.
pub fn check_disk(mib: u32) -> Result<u32, String> {
    within(mib, DISK_MIB_MIN..=DISK_MIB_MAX, || "the disk of a node must be 16 to 65536 MiB".into())
}

/// Checks the port base: no well-known ports, and room above for the other ports.
pub(crate) fn check_port_base(base: u16) -> Result<u16, String> {
    within(base, 1_024..=59_999, || "the port base must be 1024 to 59999".into())
}

/// Checks the first port for etcd clients, which must not be a well-known port, and needs room above.
pub(crate) fn check_etcd_port(port: u16) -> Result<u16, String> {
    within(port, 1_024..=65_000, || "the etcd port must be 1024 to 65000".into())
}

/// Checks the ring size.
pub(crate) fn check_ring_size(size: u16) -> Result<u16, String> {
    let rule = || format!("the ring size must be a power of two up to {}", limits::RING_SIZE_MAX);
    if limits::is_ring_size(size) { Ok(size) } else { Err(rule()) }
}

/// Checks that the network supports packed virtqueues.
pub(crate) fn check_packed(is_packed: bool, net: Net) -> Result<bool, String> {
    // QEMU would silently use split virtqueues.
    let rule = "--net switch does not support --packed; use --net socket, bridge or ovs";
    if is_packed && net == Net::Switch { Err(rule.into()) } else { Ok(is_packed) }
}

fn within<T: PartialOrd>(
    value: T,
    range: RangeInclusive<T>,
    rule: impl Fn() -> String,
) -> Result<T, String> {
    if range.contains(&value) { Ok(value) } else { Err(rule()) }
}
