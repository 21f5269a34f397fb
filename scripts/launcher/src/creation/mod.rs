//! Makes the description of a cluster from the options of `up`, and the files of a new cluster.

pub mod config;
pub mod hosts;
mod options;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context;
use api::description::{Accel, DISK_MIB_MAX, Description, LedgerMembers, Machine, Net, Services};
use api::folder::Folder;
use api::keys;
use base::limits;
use hostkit::image::{self, Feature};
use hostkit::state_dir::StateDir;

use crate::host::accel::{self, Choice};
use crate::secrets::{anchors, link_keys, token};
use crate::{ports, state};
pub use options::{AccelOption, Options, check, check_disk, check_nodes};
pub(crate) use options::{
    check_etcd_port, check_memory, check_packed, check_port_base, check_ring_size,
};

/// The number of nodes without `--nodes`.
pub const NODES_DEFAULT: u16 = 3;
/// The least size that a disk gets without `--disk-size`.
pub const DISK_MIB_DEFAULT: u32 = 256;
/// The memory of a machine without `--memory`: enough for a program in Go.
const MEMORY_MIB_DEFAULT: u32 = 256;
/// A cluster with more nodes gets smaller machines, so that one host still holds them when the store is full.
const LARGE_NODES_MAX: u16 = 8;
/// The memory of those smaller machines.
pub const SMALL_MEMORY_MIB: u32 = 64;
/// A disk of this multiple of the memory does not limit the store.
const DISK_FACTOR: u32 = 4;

/// The memory in MiB of each node of a new cluster, without `--memory`.
pub fn default_memory_mib(nodes: u16) -> u32 {
    if nodes <= LARGE_NODES_MAX { MEMORY_MIB_DEFAULT } else { SMALL_MEMORY_MIB }
}

/// The disk in MiB of each node of a new cluster, without `--disk-size`. The file is sparse.
pub fn default_disk_mib(memory_mib: u32) -> u32 {
    memory_mib.saturating_mul(DISK_FACTOR).clamp(DISK_MIB_DEFAULT, DISK_MIB_MAX)
}

/// Checks for QEMU, and builds or unpacks the image that a cluster boots, unless the user provides one.
///
/// # Errors
/// If QEMU is not installed, or the image cannot be built.
pub fn prepare_host(state: &StateDir, options: &Options) -> anyhow::Result<()> {
    accel::require_qemu()?;
    if options.image.is_none() {
        image::prepare(state, options.variant())?;
    }
    Ok(())
}

/// The description of an existing cluster with new options. Only some of them can change.
///
/// # Errors
/// If an option contradicts the cluster.
pub fn reconfigure(
    folder: &Folder,
    known: Description,
    options: &Options,
) -> anyhow::Result<Description> {
    check_compatible(folder, &known, options)?;
    let disk_mib = options.disk_mib.unwrap_or(known.disk_mib);
    let port_base = options.port_base.unwrap_or(known.port_base);
    let image = options.image.clone().unwrap_or_else(|| known.image.clone());
    let accel = match options.accel {
        Some(AccelOption::Kvm) => Accel::Kvm,
        Some(AccelOption::Tcg) => Accel::Tcg,
        Some(AccelOption::Auto) | None => known.accel,
    };
    let machine = options.machine.unwrap_or(known.machine);
    let memory_mib = options.memory_mib.unwrap_or(known.memory_mib);
    let reads = options.reads.unwrap_or(known.reads);
    let ring_size = options.ring_size.unwrap_or(known.ring_size);
    let ring_size = check_ring_size(ring_size).map_err(anyhow::Error::msg)?;
    let is_packed = options.is_packed.unwrap_or(known.is_packed);
    let is_packed = check_packed(is_packed, known.net).map_err(anyhow::Error::msg)?;
    let append = options.append.clone().unwrap_or_else(|| known.append.clone());
    let cpus = options.cpus.unwrap_or(known.cpus);
    Ok(Description {
        shards: check_shards(options.shards.unwrap_or(known.shards), cpus, &image)?,
        ledger_members: ledger_members(folder, options, Some(known.ledger_members), &image)?,
        http: token::check_http(options.http.unwrap_or(known.http), &image)?,
        clients: options.clients.unwrap_or(known.clients),
        dns: options.dns.map_or(known.dns, |server| server.0),
        image,
        machine,
        accel,
        cpus,
        memory_mib,
        disk_mib,
        port_base,
        etcd_port: options.etcd_port.or(known.etcd_port),
        reads,
        ring_size,
        is_packed,
        append,
        ..known
    })
}

/// Checks that the options do not ask for what an existing cluster cannot change.
fn check_compatible(folder: &Folder, known: &Description, options: &Options) -> anyhow::Result<()> {
    let mut differing = Vec::new();
    if let Some(wanted) = options.nodes.filter(|nodes| usize::from(*nodes) != known.nodes.len()) {
        let last = known.nodes.last().copied().unwrap_or_default();
        let is_larger = usize::from(wanted) > known.nodes.len();
        let change = if is_larger { "add".into() } else { format!("remove {last}") };
        let change = folder.command(&change);
        differing.push(format!("has {} nodes (change that with '{change}')", known.nodes.len()));
    }
    if options.services.is_some_and(|services| services != known.services) {
        differing.push(format!("has --services {:?}", known.services).to_lowercase());
    }
    if options.net.is_some_and(|net| net != known.net) {
        differing.push(format!("has --net {:?}", known.net).to_lowercase());
    }
    if options.ovs_db.is_some() && options.ovs_db != known.ovs_db {
        differing.push("uses another Open vSwitch".into());
    }
    if options.is_secure == Some(true) && !folder.join(anchors::FILE).exists() {
        differing.push(format!("is not locked (change that with '{}')", folder.command("secure")));
    }
    let disk_mib = options.disk_mib.unwrap_or(known.disk_mib);
    if disk_mib < known.disk_mib {
        differing.push(format!("has disks of {} MiB, which cannot shrink", known.disk_mib));
    }
    if options.disk_dir.is_some() && options.disk_dir != known.disk_dir {
        differing.push("has its disks in another directory".into());
    }
    anyhow::ensure!(
        differing.is_empty(),
        "cluster '{}' already exists and {}; choose another --name, or delete it with '{}'",
        folder.name(),
        differing.join(", "),
        folder.command("down --wipe")
    );
    anyhow::ensure!(
        disk_mib == known.disk_mib || disk_mib >= 2 * known.disk_mib,
        "the disks of cluster '{}' have {} MiB and must at least double: use --disk-size {} or more",
        known.name,
        known.disk_mib,
        2 * known.disk_mib
    );
    Ok(())
}

/// Creates a cluster and saves its description.
///
/// # Errors
/// If an option is invalid, or a file cannot be written.
pub fn create(folder: &Folder, options: &Options) -> anyhow::Result<Description> {
    let description = describe(folder, options)?;
    if description.has_keys {
        keys::make(folder.path(), &description.id, description.founders)?;
    }
    for node in description.node_numbers() {
        link_keys::ensure(folder.path(), &description, node)?;
    }
    token::ensure(folder.path())?;
    if options.is_secure == Some(true) {
        anchors::lock_from_start(folder.path(), &description.image)?;
    }
    state::save(folder, &description)?;
    Ok(description)
}

/// Describes a new cluster. The defaults that depend on the host are chosen here.
fn describe(folder: &Folder, options: &Options) -> anyhow::Result<Description> {
    let invalid = anyhow::Error::msg::<String>;
    let nodes = check_nodes(options.nodes.unwrap_or(NODES_DEFAULT)).map_err(invalid)?;
    let memory_mib =
        check_memory(options.memory_mib.unwrap_or(default_memory_mib(nodes))).map_err(invalid)?;
    let disk_mib = options.disk_mib.unwrap_or(default_disk_mib(memory_mib));
    let disk_mib = check_disk(disk_mib).map_err(invalid)?;
    let ring_size =
        check_ring_size(options.ring_size.unwrap_or(limits::RING_SIZE)).map_err(invalid)?;
    let net = options.net.unwrap_or(Net::Switch);
    let is_packed = check_packed(options.is_packed.unwrap_or(false), net).map_err(invalid)?;
    let services = options.services.unwrap_or_default();
    let has_keys = has_ledger(services, nodes)?;
    let image = match &options.image {
        Some(image) => image.clone(),
        None => image::path(folder.state_dir(), options.variant())?,
    };
    anyhow::ensure!(image.exists(), "no image at {}", image.display());
    let Choice { accel, reason } = match options.accel.unwrap_or_default() {
        AccelOption::Auto => accel::choose(&image, &state::kvm_failure(folder.state_dir())?),
        AccelOption::Kvm => Choice { accel: Accel::Kvm, reason: "by option".into() },
        AccelOption::Tcg => Choice { accel: Accel::Tcg, reason: "by option".into() },
    };
    eprintln!("accelerator: {} ({reason})", if accel == Accel::Kvm { "kvm" } else { "tcg" });
    anyhow::ensure!(options.ovs_db.is_none() || net == Net::Ovs, "--ovs-db needs --net ovs");
    if let Some(folder) = &options.disk_dir {
        std::fs::create_dir_all(folder).with_context(|| format!("{}", folder.display()))?;
    }
    let port_base = match options.port_base {
        Some(base) => check_port_base(base).map_err(invalid)?,
        None => ports::choose(folder.state_dir(), nodes)?,
    };
    let name = folder.name().to_owned();
    let description = Description {
        ledger_members: ledger_members(folder, options, None, &image)?,
        shards: check_shards(options.shards.unwrap_or(1), options.cpus.unwrap_or(1), &image)?,
        invited: BTreeSet::new(),
        links: link_keys::links_of(&image),
        http: token::check_http(options.http.unwrap_or_default(), &image)?,
        name,
        id: random_id()?,
        founders: nodes,
        nodes: (1..=nodes).collect(),
        next_node: nodes + 1,
        net,
        ovs_db: options.ovs_db.clone(),
        clients: options.clients.unwrap_or_default(),
        allowed_ports: BTreeSet::new(),
        exposed: BTreeMap::new(),
        machine: options.machine.unwrap_or(Machine::Q35),
        accel,
        cpus: options.cpus.unwrap_or(1),
        memory_mib,
        disk_mib,
        port_base,
        etcd_port: options.etcd_port.map(check_etcd_port).transpose().map_err(invalid)?,
        image,
        reads: options.reads.unwrap_or_default(),
        ring_size,
        is_packed,
        services,
        has_keys,
        counts_instructions: false,
        trace: None,
        otlp: None,
        dns: options.dns.and_then(|server| server.0),
        append: options.append.clone().unwrap_or_default(),
        disk_dir: options.disk_dir.clone(),
    };
    options.configure_tracing(description)
}

/// Checks that the nodes can have so many shards.
fn check_shards(shards: u16, cpus: u16, image: &Path) -> anyhow::Result<u16> {
    anyhow::ensure!(
        shards <= cpus,
        "each shard needs a processor: add '--cpus {shards}', or use '--shards {cpus}'"
    );
    anyhow::ensure!(
        shards == 1 || image::knows_setting(image, "coterie.shards"),
        "the image is too old for --shards; upgrade the cluster first"
    );
    Ok(shards)
}

fn ledger_members(
    folder: &Folder,
    options: &Options,
    known: Option<LedgerMembers>,
    image: &Path,
) -> anyhow::Result<LedgerMembers> {
    let can_change = || image::has_feature(image, Feature::DynamicLedger);
    match (options.ledger_members, known) {
        (Some(LedgerMembers::Fixed), Some(LedgerMembers::Dynamic)) => {
            anyhow::bail!("--ledger-members cannot change back to fixed")
        }
        (Some(LedgerMembers::Dynamic), _) if !can_change() => anyhow::bail!(
            "the image is too old for --ledger-members dynamic; run '{}' first",
            folder.command("upgrade")
        ),
        (None, None) if can_change() => Ok(LedgerMembers::Dynamic),
        (wanted, known) => Ok(wanted.or(known).unwrap_or_default()),
    }
}

/// Whether the nodes that found the cluster have a ledger.
///
/// # Errors
/// If a ledger is required, but there are too many nodes for one.
pub fn has_ledger(services: Services, nodes: u16) -> anyhow::Result<bool> {
    let may_have = usize::from(nodes) <= limits::BFT_REPLICAS_MAX;
    anyhow::ensure!(
        may_have || services != Services::Bft,
        "the ledger supports at most {} nodes",
        limits::BFT_REPLICAS_MAX
    );
    Ok(may_have && services != Services::Raft)
}

/// A random cluster ID. Nodes ignore messages of other clusters.
///
/// # Errors
/// If the operating system has no random bytes.
pub fn random_id() -> anyhow::Result<String> {
    let number = crypto::Random::new(keys::new_secret()?).number() as u64;
    Ok(format!("{:016x}", number.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_sizes_follow_from_the_nodes_and_the_memory() {
        assert_eq!([1, 8, 9, 64].map(default_memory_mib), [256, 256, 64, 64]);
        let disks = [32, 64, 65, 256, 16_384, 16_385, 32_768].map(default_disk_mib);
        assert_eq!(disks, [256, 256, 260, 1_024, 65_536, 65_536, 65_536]);
    }
}
