//! The folders that are copied to the hosts. The working directory is the state of the export.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use backup::Shape;
use base::NodeId;
use block::SECTOR_BYTES;

use super::plan::{File, IMAGE, Node, Plan};
use super::{kubevirt, libvirt, nomad, origin, systemd};
use crate::Tool;
use launcher::cluster::backup::collecting::cluster_id;
use launcher::cluster::backup::files::{self, Watched};
use launcher::cluster::hosts::Host;
use launcher::cluster::machine;
use launcher::cluster::state::Accel;
use launcher::file;

const SCRIPT: &str = include_str!("host.sh");
/// The folder of the objects for KubeVirt.
pub(super) const KUBEVIRT: &str = "kubevirt";

/// Files by their path in the export.
pub(super) type Files = BTreeMap<PathBuf, File>;

pub(super) fn host_folder(host: &Host) -> PathBuf {
    Path::new("hosts").join(&host.name)
}

pub(super) fn disk_name(node: u16) -> String {
    format!("node-{node}.img")
}

/// Where the disk of a node waits in the export until the user takes it away.
pub(super) fn disk_path(plan: &Plan, node: &Node) -> PathBuf {
    let folder =
        if plan.layout.tool == Tool::Kubevirt { "disks".into() } else { host_folder(&node.host) };
    folder.join(disk_name(node.id))
}

/// All files except the disks.
pub(super) fn files(plan: &Plan, image: &[u8]) -> anyhow::Result<Files> {
    let mut all = Files::new();
    let mut add = |folder: &Path, files: Vec<File>| {
        all.extend(files.into_iter().map(|file| (folder.join(&file.name), file)));
    };
    let image = || File { name: IMAGE.into(), content: image.into(), mode: 0o644 };
    for host in &plan.layout.options.hosts {
        let script = File { mode: 0o755, ..File::text("host".into(), SCRIPT.into()) };
        add(&host_folder(host), vec![script, variables(plan, host), systemd::network(plan)]);
        if plan.layout.tool != Tool::Kubevirt {
            add(
                &host_folder(host),
                secrets(plan, host).into_iter().map(secret).collect::<Result<_, _>>()?,
            );
            add(&host_folder(host), vec![image()]);
        }
    }
    for node in &plan.nodes {
        let folder = host_folder(&node.host);
        match plan.layout.tool {
            Tool::Libvirt => add(&folder, libvirt::files(plan, node)),
            Tool::Systemd => add(&folder, systemd::files(plan, node)),
            Tool::Nomad => add(&folder, nomad::files(plan, node)?),
            Tool::Kubevirt => add(KUBEVIRT.as_ref(), kubevirt::files(plan, node)?),
            Tool::Proxmox | Tool::Firecracker | Tool::Cloud => {
                anyhow::bail!("this tool takes no hosts")
            }
        }
    }
    if plan.layout.tool == Tool::Kubevirt {
        add(KUBEVIRT.as_ref(), kubevirt::common_files(plan));
        add(KUBEVIRT.as_ref(), vec![image()]);
    }
    Ok(all)
}

/// A host gets the secrets of its own nodes only.
fn secrets(plan: &Plan, host: &Host) -> BTreeSet<String> {
    let nodes = plan.layout.nodes_on(|it| it == host).into_iter();
    let paths = nodes.flat_map(|node| machine::secrets(&plan.cluster, node));
    paths.map(|(_, path)| path.to_string_lossy().trim_start_matches("./").into()).collect()
}

fn secret(name: String) -> anyhow::Result<File> {
    let content =
        fs::read(&name).with_context(|| format!("cannot read {name} in the export's state"))?;
    Ok(File { name, content, mode: file::PRIVATE })
}

/// What the script of a host needs to know.
fn variables(plan: &Plan, host: &Host) -> File {
    fn list(words: impl IntoIterator<Item = impl ToString>) -> String {
        format!(
            "({})",
            words.into_iter().map(|word| word.to_string()).collect::<Vec<_>>().join(" ")
        )
    }
    let (cluster, layout) = (&plan.cluster, &plan.layout);
    let (nodes, number) = (layout.nodes_on(|it| it == host), layout.numbers[&host.name]);
    let peers = layout.options.hosts.iter().filter(|peer| *peer != host);
    let peers = peers.map(|peer| format!("[{}]={}", layout.numbers[&peer.name], peer.address));
    let disks =
        nodes.iter().map(|node| format!("[{node}]='{}'", plan.disk(*node).replace('\'', r"'\''")));
    // Only the paths of the disks can have characters that mean something to the shell.
    let variables = [
        ("name", cluster.name.clone()),
        ("cluster", cluster.id.clone()),
        ("tool", layout.tool.name().into()),
        ("accel", if cluster.accel == Accel::Kvm { "kvm" } else { "tcg" }.into()),
        ("folder", plan.path("")),
        ("host", host.name.clone()),
        ("address", host.address.to_string()),
        ("inner_address", layout.inner_address(host).to_string()),
        ("mac", format!("02:77:02:00:00:{number:02x}")),
        ("bridge", plan.bridge()),
        ("vni", format!("0x{}", plan.network_id())),
        ("mtu", plan.mtu.to_string()),
        ("peers", list(peers)),
        ("client_bridge", layout.options.client_bridge.clone().unwrap_or_default()),
        ("members", list(&cluster.nodes)),
        ("nodes", list(&nodes)),
        ("disks", list(disks)),
        ("secrets", list(secrets(plan, host))),
    ];
    let lines: String = variables.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
    File::text(
        "host.conf".into(),
        format!("# Written by 'coterie export', for the script 'host'.\n{lines}"),
    )
}

/// Writes the files, deletes those that are no longer needed, and hands out the disks of new nodes.
pub(super) fn write(folder: &Path, plan: &mut Plan, files: Files) -> anyhow::Result<()> {
    for (path, file) in &files {
        replace(&folder.join(path), &file.content, file.mode)?;
    }
    for stale in plan.layout.files.iter().filter(|path| !files.contains_key(*path)) {
        // The user may have taken it away.
        let _ = fs::remove_file(folder.join(stale));
    }
    plan.layout.files = files.into_keys().collect();
    for (node, placement) in
        plan.layout.placements.iter_mut().filter(|(_, placement)| !placement.has_disk)
    {
        let owner =
            (cluster_id(&plan.cluster)?, NodeId::new(*node).context("invalid node number")?);
        let has_ledger = plan.cluster.has_key(*node);
        let disk_sectors = (u64::from(placement.disk_mib) << 20) / SECTOR_BYTES as u64;
        let shape =
            Shape { nodes: plan.cluster.founders, disk_sectors, has_ledger, has_images: true };
        let file = create(disk_name(*node).as_ref())?;
        file.set_len(disk_sectors * SECTOR_BYTES as u64)?;
        let mut disk = Watched(file);
        shape.format(&mut disk, owner).with_context(|| format!("the disk of node {node}"))?;
        disk.0.sync_all()?;
        placement.has_disk = true;
    }
    // A disk leaves the state only after it has been recorded.
    origin::save_layout(&plan.layout)?;
    for node in plan.nodes.iter().filter(|node| Path::new(&disk_name(node.id)).exists()) {
        let to = folder.join(disk_path(plan, node));
        anyhow::ensure!(!to.exists(), "{} exists, and is never overwritten", to.display());
        fs::create_dir_all(to.parent().unwrap_or(folder))?;
        files::rename(disk_name(node.id).as_ref(), &to)?;
    }
    Ok(())
}

/// Creates or replaces a file, and its folder.
pub(super) fn replace(path: &Path, content: &[u8], mode: u32) -> anyhow::Result<()> {
    let folder = path.parent().map_or(Ok(()), fs::create_dir_all);
    let written = folder.and_then(|()| file::replace(path, content, mode));
    written.with_context(|| format!("{}", path.display()))
}

/// Creates a disk in place of one that an interrupted export may have left.
fn create(path: &Path) -> std::io::Result<fs::File> {
    let _ = fs::remove_file(path);
    fs::File::options().read(true).write(true).create_new(true).mode(file::PRIVATE).open(path)
}
