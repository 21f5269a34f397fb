//! `up`: creates a cluster, or starts an existing one.

mod options;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use base::limits;

use super::process::{self, Role};
use super::state::{Accel, Description, Folder, LedgerMembers, Machine, Net, Services};
use super::{
    accel, boot, disks, etcd_ports, keys, mesh, moved, paused, ports, removal, state_dir, status,
    supervisor, token, tracing, trust, upgrade,
};
use crate::{image, interrupt, script};
pub use options::{AccelOption, Options, check, check_disk, check_nodes};
pub(super) use options::{
    check_etcd_port, check_memory, check_packed, check_port_base, check_ring_size,
};

/// The maximum number of nodes in a cluster.
pub const NODES_MAX: u16 = 64;
/// The number of nodes without `--nodes`.
pub const NODES_DEFAULT: u16 = 3;
/// The size of a disk without `--disk-size` and `--memory`.
pub const DISK_MIB_DEFAULT: u32 = 256;
/// The size of the smallest disk.
pub const DISK_MIB_MIN: u32 = limits::DISK_MIB_MIN;
pub(super) const DISK_MIB_MAX: u32 = 65_536;
/// The memory that a machine may have.
pub(super) const MEMORY_MIB_MIN: u32 = 32;
pub(super) const MEMORY_MIB_MAX: u32 = 32_768;

/// Starts every node that can start, waits until the cluster serves, and prints its addresses.
///
/// # Errors
/// If an option is invalid or cannot change, or no majority starts.
pub fn up(mut folder: Folder, options: &Options) -> anyhow::Result<()> {
    check(options).map_err(anyhow::Error::msg)?;
    // A cluster that has an image of its own needs none to be built.
    let image = options.image.clone().or(folder.load()?.and_then(foreign_image));
    super::build_image(&Options { image, ..options.clone() })?;
    folder.lock()?;
    let known = folder.load()?;
    let description = match &known {
        Some(known) => tracing::configure(reconfigure(&folder, known.clone(), options)?, options)?,
        None => create(&folder, options)?,
    };
    folder.enter()?;
    super::confinement::protect(&description);
    if options.image.is_some() {
        upgrade::check_finished("change the image")?;
    }
    interrupt::watch()?;
    let before = process::running(Path::new("."));
    let mut running: Vec<_> =
        description.node_numbers().filter(|node| before.contains_key(&Role::Node(*node))).collect();
    boot::check_volume(&description, &running)?;
    paused::recover(&description, &mut running)?;
    if running.len() == description.nodes.len() {
        writeln!(std::io::stdout(), "cluster '{}' is already running", description.name)?;
    } else if !running.is_empty() {
        writeln!(std::io::stdout(), "nodes {running:?} are already running; starting the others")?;
    }
    if let Some(base) = options.port_base {
        for other in ports::sharing(folder.name(), base)? {
            eprintln!(
                "cluster '{other}' has the same ports, so only one of them can run at a time"
            );
        }
    }
    if let Some(known) = known {
        change_stopped(&folder, known, &description, running.is_empty())?;
    }
    if description.dns.is_some() && !description.has_gateway() {
        eprintln!("warning: without the gateway, nodes do not reach the server of --dns");
    }
    mesh::warn_of_busy_ports(&description);
    note_other_image(&description);
    let has_new_options = folder.load()?.as_ref() != Some(&description);
    let outcome = boot::boot(&description, &running, has_new_options)?;
    if outcome.have_options_worked {
        // They also apply to nodes that are started or added later.
        folder.save(&description)?;
    }
    let first = outcome.first_serving?;
    let mut description = description;
    removal::catch_up(&folder, &mut description)?;
    write!(std::io::stdout(), "{}", status::to_table(&description, &status::of(&description)))?;
    show_next_steps(&description, first)
}

/// The image of a cluster, unless it is one that this command builds or unpacks.
fn foreign_image(Description { image, .. }: Description) -> Option<PathBuf> {
    let is_own = |is_adversary| image::path(is_adversary).is_ok_and(|own| own == image);
    (!is_own(false) && !is_own(true)).then_some(image)
}

fn show_next_steps(description: &Description, node: u16) -> anyhow::Result<()> {
    let (mut out, command) = (std::io::stdout(), script::on_this_cluster);
    let shell = command(&format!("shell {node}"));
    if trust::is_remembered() {
        writeln!(
            out,
            "\nClients need TLS and a user.\nTry: {}\n     {shell}",
            command("user add NAME --keys 'PREFIX*'")
        )?;
        return Ok(writeln!(out, "\nWeb console: {}", command("console"))?);
    }
    let etcdctl = match etcd_ports::address(node) {
        Some(address) if address.port() == node::ETCD_PORT => "etcdctl get greeting\n     ".into(),
        Some(address) => format!("etcdctl --endpoints {address} get greeting\n     "),
        None => String::new(),
    };
    writeln!(
        out,
        "\nTry: redis-cli -p {} set greeting hello\n     {etcdctl}{shell}",
        description.resp_port(node)
    )?;
    writeln!(
        out,
        "\nRedis clients on this host need no password; '{}' changes that.",
        command("secure")
    )?;
    match token::link(description, node) {
        Ok(link) => writeln!(out, "\nWeb console: {link}")?,
        Err(reason) => eprintln!("note: {reason}"),
    }
    Ok(())
}

/// Installing another version does not change a cluster, which may come as a surprise.
fn note_other_image(description: &Description) {
    let image = &description.image;
    let is_other = |own: image::embedded::Embedded| !image.ends_with(own.file_name());
    if moved::is_unpacked(image) && image.exists() && image::embedded().is_some_and(is_other) {
        let upgrade = script::on_this_cluster("upgrade");
        eprintln!("note: the cluster keeps the image of another version; '{upgrade}' replaces it");
    }
}

/// Changes what cannot change while nodes are running.
fn change_stopped(
    folder: &Folder,
    mut known: Description,
    new: &Description,
    is_stopped: bool,
) -> anyhow::Result<()> {
    let moves = (known.port_base, known.etcd_port) != (new.port_base, new.etcd_port);
    let grows = known.disk_mib != new.disk_mib;
    if known.ledger_members != new.ledger_members {
        upgrade::check_finished("let the ledger's replicas change")?;
    }
    if grows {
        check_growth(&new.image)?;
    }
    let retraces = (&known.trace, &known.otlp) != (&new.trace, &new.otlp);
    anyhow::ensure!(
        is_stopped || known.http == new.http,
        "stop the cluster with '{}' before changing --http",
        script::on_this_cluster("down")
    );
    let reroutes = known.clients != new.clients || retraces;
    anyhow::ensure!(
        is_stopped || !(moves || grows || reroutes),
        "stop the cluster with '{}' before changing {}",
        script::on_this_cluster("down"),
        if moves {
            "its ports"
        } else if grows {
            "the disk size"
        } else if retraces {
            "--trace or --otlp"
        } else {
            "--clients"
        }
    );
    if reroutes {
        // A supervisor decides at its start whether it runs a gateway, and reads the allowed ports.
        supervisor::stop()?;
    }
    if moves || reroutes {
        (known.port_base, known.clients) = (new.port_base, new.clients);
        known.etcd_port = new.etcd_port;
        (known.otlp, known.allowed_ports) = (new.otlp.clone(), new.allowed_ports.clone());
        folder.save(&known)?;
    }
    if known.dns != new.dns {
        known.dns = new.dns;
        super::allowed::apply(folder, &known)?;
    }
    if grows { enlarge_disks(folder, known, new.disk_mib) } else { Ok(()) }
}

/// The image of the first release, which lists no settings, refuses disks whose size has changed.
fn check_growth(image: &Path) -> anyhow::Result<()> {
    upgrade::check_finished("enlarge the disks")?;
    anyhow::ensure!(
        !image.exists() || image::knows_setting(image, "coterie.id"),
        "the cluster's image is too old for larger disks; run '{}' and '{}' first",
        script::on_this_cluster("up"),
        script::on_this_cluster("upgrade")
    );
    Ok(())
}

fn enlarge_disks(folder: &Folder, known: Description, disk_mib: u32) -> anyhow::Result<()> {
    disks::enlarge(&known, disk_mib)?;
    let before = known.disk_mib;
    folder.save(&Description { disk_mib, ..known })?;
    writeln!(std::io::stdout(), "enlarged the disks from {before} to {disk_mib} MiB")?;
    Ok(())
}

/// The description of an existing cluster with new options. Only some of them can change.
pub fn reconfigure(
    folder: &Folder,
    known: Description,
    options: &Options,
) -> anyhow::Result<Description> {
    let mut differing = Vec::new();
    if let Some(wanted) = options.nodes.filter(|nodes| usize::from(*nodes) != known.nodes.len()) {
        let last = known.nodes.last().copied().unwrap_or_default();
        let is_larger = usize::from(wanted) > known.nodes.len();
        let change = if is_larger { "add".into() } else { format!("remove {last}") };
        let change = script::on_cluster(folder.name(), &change);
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
    if options.is_secure == Some(true) && !folder.path().join(trust::FILE).exists() {
        differing.push(format!(
            "is not locked (change that with '{}')",
            script::on_cluster(folder.name(), "secure")
        ));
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
        script::on_cluster(folder.name(), "down --wipe")
    );
    anyhow::ensure!(
        disk_mib == known.disk_mib || disk_mib >= 2 * known.disk_mib,
        "the disks of cluster '{}' have {} MiB and must at least double: use --disk-size {} or more",
        known.name,
        known.disk_mib,
        2 * known.disk_mib
    );
    // The other options can change.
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
    Ok(Description {
        ledger_members: ledger_members(options, Some(known.ledger_members), &image)?,
        http: options.http.unwrap_or(known.http).check(&image)?,
        clients: options.clients.unwrap_or(known.clients),
        dns: options.dns.map_or(known.dns, |server| server.0),
        image,
        machine,
        accel,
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

/// Creates a cluster and saves its description.
///
/// # Errors
/// If an option is invalid, or a file cannot be written.
pub fn create(folder: &Folder, options: &Options) -> anyhow::Result<Description> {
    let invalid = anyhow::Error::msg::<String>;
    let nodes = check_nodes(options.nodes.unwrap_or(NODES_DEFAULT)).map_err(invalid)?;
    let memory_mib = check_memory(options.memory_mib.unwrap_or(64)).map_err(invalid)?;
    // Larger nodes run larger images, and an update needs room for two.
    let disk_mib = options.disk_mib.unwrap_or(DISK_MIB_DEFAULT.max(2 * memory_mib));
    let disk_mib = check_disk(disk_mib).map_err(invalid)?;
    let ring_size =
        check_ring_size(options.ring_size.unwrap_or(limits::RING_SIZE)).map_err(invalid)?;
    let net = options.net.unwrap_or(Net::Switch);
    let is_packed = check_packed(options.is_packed.unwrap_or(false), net).map_err(invalid)?;
    let services = options.services.unwrap_or_default();
    let has_keys = has_ledger(services, nodes)?;
    let image = match &options.image {
        Some(image) => image.clone(),
        None => image::path(options.is_adversary)?,
    };
    anyhow::ensure!(image.exists(), "no image at {}", image.display());
    let (accel, reason) = match options.accel.unwrap_or_default() {
        AccelOption::Auto => accel::choose(&image, &state_dir::kvm_failure()?),
        AccelOption::Kvm => (Accel::Kvm, "by option".into()),
        AccelOption::Tcg => (Accel::Tcg, "by option".into()),
    };
    eprintln!("accelerator: {} ({reason})", if accel == Accel::Kvm { "kvm" } else { "tcg" });
    anyhow::ensure!(options.ovs_db.is_none() || net == Net::Ovs, "--ovs-db needs --net ovs");
    if let Some(folder) = &options.disk_dir {
        std::fs::create_dir_all(folder).with_context(|| format!("{}", folder.display()))?;
    }
    let port_base = match options.port_base {
        Some(base) => check_port_base(base).map_err(invalid)?,
        None => ports::choose(nodes)?,
    };
    let name = folder.name().to_owned();
    let description = Description {
        ledger_members: ledger_members(options, None, &image)?,
        invited: BTreeSet::new(),
        links: super::link_keys::Links::of_image(&image),
        http: options.http.unwrap_or_default().check(&image)?,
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
    let description = tracing::configure(description, options)?;
    if description.has_keys {
        keys::make(folder.path(), &description.id, nodes)?;
    }
    for node in description.node_numbers() {
        super::link_keys::ensure(folder.path(), &description, node)?;
    }
    token::ensure(folder.path())?;
    if options.is_secure == Some(true) {
        trust::lock_from_start(folder.path(), &description.image)?;
    }
    folder.save(&description)?;
    Ok(description)
}

fn ledger_members(
    options: &Options,
    known: Option<LedgerMembers>,
    image: &Path,
) -> anyhow::Result<LedgerMembers> {
    let can_change = || {
        image::read(image)
            .is_ok_and(|it| memchr::memmem::find(&it.content, b"ledger dismiss").is_some())
    };
    match (options.ledger_members, known) {
        (Some(LedgerMembers::Fixed), Some(LedgerMembers::Dynamic)) => {
            anyhow::bail!("--ledger-members cannot change back to fixed")
        }
        (Some(LedgerMembers::Dynamic), _) if !can_change() => anyhow::bail!(
            "the image is too old for --ledger-members dynamic; run '{}' first",
            script::on_this_cluster("upgrade")
        ),
        (None, None) if can_change() => Ok(LedgerMembers::Dynamic),
        (wanted, known) => Ok(wanted.or(known).unwrap_or_default()),
    }
}

/// Whether the nodes that found the cluster have a ledger.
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
pub fn random_id() -> anyhow::Result<String> {
    let number = crypto::Random::new(super::keys::new_secret()?).number() as u64;
    Ok(format!("{:016x}", number.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_cluster_moves_to_other_ports() {
        let state = tempfile::tempdir().unwrap();
        let mut folder = Folder::within(state.path(), "moves").unwrap();
        folder.lock().unwrap();
        let known = Description::example("moves");
        let options = Options { port_base: Some(7_300), ..Options::default() };
        let new = reconfigure(&folder, known.clone(), &options).unwrap();
        assert_eq!(new, Description { port_base: 7_300, ..known.clone() });
        let error = change_stopped(&folder, known.clone(), &new, false).unwrap_err().to_string();
        assert!(error.contains("before changing its ports"), "{error}");
        assert!(folder.load().unwrap().is_none(), "nothing was changed");
        change_stopped(&folder, known, &new, true).unwrap();
        assert_eq!(folder.load().unwrap(), Some(new));
    }
}
