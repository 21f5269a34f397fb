//! `export`: writes the configuration that runs a cluster on several hosts, for tools that manage hosts.
//!
//! ```text
//! options, or a stopped cluster -> origin -> description + layout -> plan -> one renderer -> bundle
//! ```
//!
//! The folder of an export has `state`, with the cluster's identity and secrets, and a folder for each host
//! in `hosts`. Exporting again writes the same files, but never a second disk for a node.
//!
//! Nodes that need no network of their own take the much shorter way through `machines`.
#![forbid(unsafe_code)]

mod bundle;
pub mod disk_image;
mod files;
mod kubevirt;
mod layout;
mod libvirt;
mod machines;
mod nomad;
mod origin;
mod plan;
mod report;
mod systemd;
mod tool;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::description::{Description, Http, LedgerMembers, Machine, NODES_MAX};
use api::folder::Folder;
use hostkit::arguments::named_path;
use hostkit::state_dir::StateDir;
use hostkit::{file, image, interrupt};
use launcher::creation;
use launcher::creation::hosts::Options;
use launcher::machines::memory;
use launcher::secrets::{self, anchors, link_keys, token};
use nix::fcntl::{Flock, FlockArg};
use operations::{Location, Target};

use layout::Layout;
use origin::Origin;
use plan::Plan;
use tool::Tool;

/// The note for a cluster that is not locked. With `--http token`, HTTP and etcd clients need a user anyway.
fn not_locked(http: Http) -> String {
    let client = match http {
        Http::Open => "a Redis, etcd or HTTP client",
        Http::Token => "a Redis client",
    };
    format!("Whoever reaches a node can use the cluster with {client}, until 'secure' locks it.")
}

/// The arguments of `export`.
#[derive(Debug, clap::Args)]
pub struct Request {
    /// With --node: proxmox, libvirt, firecracker or cloud. With --host: libvirt, systemd, nomad or kubevirt
    pub(crate) tool: Tool,
    /// The folder of the export
    #[arg(value_name = "DIR", value_parser = named_path())]
    pub(crate) folder: PathBuf,
    /// All options, once [`run`] has merged them.
    #[arg(skip)]
    pub(crate) options: creation::Options,
    #[command(flatten)]
    machines: machines::Options,
    #[command(flatten)]
    hosts: Options,
    #[command(flatten)]
    pub(crate) changes: Changes,
    /// Print the result as JSON
    #[arg(long = "json")]
    pub(crate) is_json: bool,
}

/// What an export does once, unlike options, which it remembers.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Changes {
    /// Export the stopped cluster of --name with its data, and delete it here
    #[arg(long = "move")]
    pub(crate) moves: bool,
    /// Replace the image of an earlier export with that of this command
    #[arg(long = "upgrade")]
    pub(crate) upgrades: bool,
    /// Add a node on this host to an earlier export
    #[arg(long, value_name = "HOST")]
    pub(crate) add: Vec<String>,
    /// Forget a node that has left the cluster by 'raft remove'
    #[arg(long, value_name = "NODE")]
    pub(crate) remove: Vec<String>,
}

/// Creates or updates an export. A local `target` names the cluster, and need not exist. For a remote one,
/// the export has further nodes.
///
/// # Errors
/// If the options are invalid, or the files cannot be written.
pub fn run(
    target: &Target,
    request: Request,
    mut options: creation::Options,
) -> anyhow::Result<()> {
    options.export = request.hosts.clone().or(options.export);
    let request = &Request { options, ..request };
    creation::check(&request.options).map_err(anyhow::Error::msg)?;
    let has_hosts = request.tool.takes_hosts() && request.machines.addresses.is_empty();
    if !has_hosts {
        without_effect(None, &request.options).iter().for_each(|it| eprintln!("warning: {it}"));
    }
    match target.location() {
        Location::Local(local) if has_hosts => for_hosts(local, request),
        Location::Local(local) => machines::found(local, request),
        Location::Remote(_) if has_hosts => {
            anyhow::bail!("a remote cluster gets new nodes with --node")
        }
        Location::Remote(locator) => machines::join(&locator.connect()?, request),
    }
}

/// Creates or updates an export whose nodes have a network of their own.
fn for_hosts(local: &Folder, request: &Request) -> anyhow::Result<()> {
    let machines::Options { bridge, is_open, key, .. } = &request.machines;
    ensure!(bridge.is_none(), "--bridge needs --node");
    ensure!(!is_open && key.is_none(), "--open and --key need --node");
    let folder = file::absolute(&request.folder)?;
    let is_new = !folder.exists();
    fs::create_dir_all(&folder).with_context(|| format!("{}", folder.display()))?;
    let _lock = lock(&folder)?;
    interrupt::watch()?;
    let plan = write(local, &folder, request).inspect_err(|_| {
        if is_new {
            // This fails, as it should, if anything is in it.
            let _ = fs::remove_dir(&folder);
        }
    })?;
    memory::announce(plan.cluster.memory_mib, plan.cluster.machine_mib());
    let mut warnings = without_effect(Some(&plan.cluster), &request.options);
    warnings.extend(plan.layout.risks(&plan.cluster));
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    if !folder.join(origin::STATE).join(anchors::FILE).exists() {
        eprintln!("note: {}", not_locked(plan.cluster.http));
    }
    match request.is_json {
        true => writeln!(std::io::stdout(), "{}", report::to_json(&plan, &folder, &warnings))?,
        false => write!(
            std::io::stdout(),
            "{}",
            report::to_text(local.state_dir(), &plan, &folder, &request.folder)
        )?,
    }
    Ok(())
}

fn lock(folder: &Path) -> anyhow::Result<Flock<File>> {
    Flock::lock(File::open(folder)?, FlockArg::LockExclusiveNonblock).map_err(|_| {
        anyhow::anyhow!("another command is changing this export; retry when it has finished")
    })
}

/// Nothing changes until the files for all hosts are known.
fn write(local: &Folder, folder: &Path, request: &Request) -> anyhow::Result<Plan> {
    let mut origin = Origin::open(local, folder, request)?;
    let mut cluster = origin.cluster.clone();
    let mut layout = origin.layout.clone();
    let image = fs::read(&cluster.image).with_context(|| format!("{}", cluster.image.display()))?;
    layout.is_upgraded |= origin.last_image.as_ref().is_some_and(|last| *last != image);
    for node in &request.changes.remove {
        remove(&mut cluster, &mut layout, node)?;
    }
    layout.configure(request.options.export.clone(), &cluster)?;
    for host in &request.changes.add {
        add(origin.secrets.path(), &mut cluster, &mut layout, host)?;
    }
    token::ensure(origin.secrets.path())?;
    for node in cluster.node_numbers() {
        link_keys::ensure(origin.secrets.path(), &cluster, node)?;
    }
    let mut plan = Plan::new(origin.secrets.clone(), &cluster, layout, |name| {
        node::image_has_setting(&image, name)
    })?;
    let files = bundle::files(&plan, &image)?;
    interrupt::check()?;
    origin.commit(&cluster, &mut plan.layout, &image)?;
    bundle::write(folder, &origin.state, &mut plan, files)?;
    Ok(plan)
}

fn remove(cluster: &mut Description, layout: &mut Layout, node: &str) -> anyhow::Result<()> {
    let node = cluster.parse_node(node)?;
    ensure!(cluster.nodes.len() > 1, "node {node} is the last one");
    cluster.nodes.remove(&node);
    layout.placements.remove(&node);
    Ok(())
}

/// Adds a node on a host. `secrets` is the folder for its keys.
fn add(
    secrets: &Path,
    cluster: &mut Description,
    layout: &mut Layout,
    host: &str,
) -> anyhow::Result<()> {
    layout.host(host)?;
    ensure!(cluster.nodes.len() < NODES_MAX.into(), "a cluster can have up to {NODES_MAX} nodes");
    layout.assign(cluster.next_node, host, cluster);
    cluster.nodes.insert(cluster.next_node);
    secrets::invite(secrets, cluster, cluster.next_node);
    cluster.next_node += 1;
    Ok(())
}

/// The image that the options ask for, if any. The one of this command is built or unpacked.
fn wanted_image(state: &StateDir, request: &Request) -> anyhow::Result<Option<PathBuf>> {
    let options = &request.options;
    match &options.image {
        None if request.changes.upgrades || options.is_adversary => {
            image::prepare(state, options.variant()).map(Some)
        }
        image => Ok(image.clone()),
    }
}

/// Warnings about what only applies to `up`. They are no errors, because one file may configure both.
/// There is no `cluster` with `--node`.
fn without_effect(cluster: Option<&Description>, options: &creation::Options) -> Vec<String> {
    let given = [
        ("--net", options.net.is_some()),
        ("--ovs-db", options.ovs_db.is_some()),
        ("--clients", options.clients.is_some()),
        ("--port-base", options.port_base.is_some()),
        ("--etcd-port", options.etcd_port.is_some()),
        ("--machine microvm", options.machine == Some(Machine::Microvm)),
        ("'allow'", cluster.is_some_and(|it| !it.allowed_ports.is_empty())),
        ("'expose'", cluster.is_some_and(|it| !it.exposed.is_empty())),
        ("--disk-dir", cluster.is_none() && options.disk_dir.is_some()),
        (
            "--ledger-members fixed",
            cluster.is_none() && options.ledger_members == Some(LedgerMembers::Fixed),
        ),
    ];
    let given = given.into_iter().filter(|(_, is_given)| *is_given);
    given.map(|(name, _)| format!("{name} has no effect on exported nodes")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_names_the_clients_that_need_no_user() {
        assert!(not_locked(Http::Open).contains("with a Redis, etcd or HTTP client,"));
        assert!(not_locked(Http::Token).contains("with a Redis client,"));
    }
}
