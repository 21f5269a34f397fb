//! Where the cluster of an export comes from: an earlier export, a stopped local cluster, or nothing.
//!
//! A new state is put together in a folder of its own, and renamed when it is complete. A cluster that moves
//! is deleted after that, and before any host can get a disk, so that no node can ever run twice.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use super::layout::Layout;
use super::plan::IMAGE;
use super::{Request, wanted_image};
use launcher::cluster::backup::files;
use launcher::cluster::disks::{self, Format};
use launcher::cluster::launch::Progress;
use launcher::cluster::state::{self, Accel, Clients, Description, Folder, Net};
use launcher::cluster::up::{self, AccelOption, Options};
use launcher::cluster::{
    change, machine, moved, network, process, state_dir, status, tracing, upgrade,
};
use launcher::{image, script};

/// The folders of the state, and of one that is being made.
pub(super) const STATE: &str = "state";
const STAGING: &str = "state-unfinished";
/// The description and the layout are in one file, so that they change together. It is not `cluster.json`: no
/// other command must take the state for a cluster that it could start.
const FILE: &str = "export.json";

/// The cluster of an export, with the options applied. Its secrets are in the working directory.
pub(super) struct Origin {
    pub(super) cluster: Description,
    pub(super) layout: Layout,
    /// The image that its nodes have booted so far.
    pub(super) last_image: Option<Vec<u8>>,
    folder: PathBuf,
    /// The state, until it is complete.
    staging: Option<Staging>,
    /// The cluster that moves, locked, and as it was.
    local: Option<(Folder, Description)>,
}

struct Staging(Folder);

impl Drop for Staging {
    fn drop(&mut self) {
        // It is gone if it was renamed. Otherwise another error is being reported.
        let _ = self.0.remove();
    }
}

impl Origin {
    pub(super) fn open(local: Folder, folder: &Path, request: &Request) -> anyhow::Result<Origin> {
        if folder.join(STATE).join(FILE).exists() {
            return Origin::reopen(&local, folder, request);
        }
        let mut entries = fs::read_dir(folder)?.flatten();
        ensure!(
            entries.all(|entry| entry.file_name() == STAGING),
            "{} is neither empty nor an export; name a new folder",
            folder.display()
        );
        let changes = &request.changes;
        ensure!(
            changes.add.is_empty() && changes.remove.is_empty(),
            "--add and --remove change an earlier export, and {} has none",
            folder.display()
        );
        let staging = Staging(Folder::within(folder, STAGING)?);
        staging.0.remove()?;
        let (cluster, last_image, local) = if changes.moves {
            let (local, known) = stopped(local)?;
            moved::ensure_image(&known)?;
            // How this machine runs the nodes says nothing about the hosts.
            let elsewhere = Description { accel: Accel::Kvm, disk_dir: None, ..known.clone() };
            let cluster = reconfigure(&local, elsewhere, request)?;
            (cluster, fs::read(&known.image).ok(), Some((local, known)))
        } else {
            (create(&staging.0, &local, request)?, None, None)
        };
        let (layout, staging) = (Layout::new(request.tool), Some(staging));
        Ok(Origin { cluster, layout, last_image, folder: folder.into(), staging, local })
    }

    fn reopen(local: &Folder, folder: &Path, request: &Request) -> anyhow::Result<Origin> {
        let state = Folder::within(folder, STATE)?;
        state.enter()?;
        let (known, layout): (Description, Layout) = serde_json::from_slice(&fs::read(FILE)?)
            .with_context(|| format!("{} is damaged", state.path().join(FILE).display()))?;
        let (shown, name) = (folder.display(), known.name.clone());
        ensure!(layout.tool == request.tool, "{shown} is an export for {}", layout.tool.name());
        ensure!(
            [name.as_str(), script::DEFAULT_CLUSTER].contains(&local.name()),
            "{shown} is the export of cluster '{name}'; name a new folder"
        );
        let twin = state_dir::find(&name).and_then(|twin| twin.load()).ok().flatten();
        ensure!(
            twin.is_none_or(|twin| twin.id != known.id),
            "cluster '{name}' is still on this machine, because its move was interrupted; delete {shown}, \
             and move it again"
        );
        ensure!(
            !(request.changes.moves && local.exists()),
            "{shown} is the export of another cluster"
        );
        let known = Description { image: state.path().join(IMAGE), ..known };
        let last_image = fs::read(&known.image).ok();
        let disk_dir = request.options.disk_dir.as_ref();
        ensure!(
            disk_dir.is_none() || disk_dir == known.disk_dir.as_ref(),
            "the hosts already have the disks of cluster '{name}' in another directory"
        );
        let cluster = reconfigure(&state, known, request)?;
        Ok(Origin {
            cluster,
            layout,
            last_image,
            folder: folder.into(),
            staging: None,
            local: None,
        })
    }

    /// Saves the state, whose folder becomes the working directory.
    pub(super) fn commit(
        &mut self,
        cluster: &Description,
        layout: &mut Layout,
        image: &[u8],
    ) -> anyhow::Result<()> {
        if let Some(Staging(staging)) = &self.staging {
            if let Some((_, known)) = &self.local {
                copy(known, staging.path(), layout)?;
            }
            staging.enter()?;
            fs::remove_file("cluster.json")?;
        }
        super::bundle::replace(Path::new(IMAGE), image, 0o644)?;
        save(&Description { image: IMAGE.into(), ..cluster.clone() }, layout)?;
        if let Some(Staging(staging)) = &self.staging {
            nix::unistd::syncfs(fs::File::open(".")?)?;
            files::rename(staging.path(), &self.folder.join(STATE))?;
        }
        if let Some((local, known)) = &self.local {
            fs::remove_file(local.path().join("cluster.json"))?;
            files::sync(local.path())?;
            for node in known.node_numbers() {
                fs::remove_file(local.path().join(disks::path(known, node)))?;
            }
            local.remove()?;
        }
        Ok(())
    }
}

fn save(cluster: &Description, layout: &Layout) -> anyhow::Result<()> {
    state::write(Path::new(FILE), &(cluster, layout))
}

/// Saves another layout with the same description.
pub(super) fn save_layout(layout: &Layout) -> anyhow::Result<()> {
    let (cluster, _): (Description, Layout) = serde_json::from_slice(&fs::read(FILE)?)?;
    save(&cluster, layout)
}

/// The options that `up` gets to see: nothing in them depends on this machine, or makes it look for ports.
fn for_hosts(request: &Request) -> anyhow::Result<Options> {
    let options = request.options.clone();
    Ok(Options {
        image: wanted_image(request)?,
        accel: options.accel.map(|it| if it == AccelOption::Auto { AccelOption::Kvm } else { it }),
        net: Some(Net::Bridge),
        clients: Some(Clients::Gateway),
        port_base: Some(7_100),
        ovs_db: None,
        disk_dir: None,
        ..options
    })
}

fn create(staging: &Folder, local: &Folder, request: &Request) -> anyhow::Result<Description> {
    let mut options = for_hosts(request)?;
    options.accel.get_or_insert(AccelOption::Kvm);
    if options.image.is_none() {
        options.image = Some(image::prepare(false)?);
    }
    if local.exists() {
        eprintln!(
            "exporting a new, empty cluster; --move would take cluster '{}' with its data",
            local.name()
        );
    }
    launcher::file::create_private_folder(staging.path())?;
    let cluster = up::create(staging, &options)?;
    staging.enter()?;
    Ok(Description {
        name: local.name().into(),
        disk_dir: request.options.disk_dir.clone(),
        ..cluster
    })
}

fn reconfigure(
    folder: &Folder,
    known: Description,
    request: &Request,
) -> anyhow::Result<Description> {
    let (options, name) = (for_hosts(request)?, &known.name);
    // The file that the cluster was created from stays valid when nodes are added.
    let counts = [known.nodes.len(), known.founders.into()];
    ensure!(
        options.nodes.is_none_or(|nodes| counts.contains(&nodes.into())),
        "cluster '{name}' has {} nodes; change an export with --add HOST and --remove NODE",
        known.nodes.len()
    );
    ensure!(
        options.services.is_none_or(|services| services == known.services),
        "the services of cluster '{name}' cannot change"
    );
    let known = Description {
        net: Net::Bridge,
        ovs_db: None,
        // For the disks of new nodes.
        disk_mib: options.disk_mib.unwrap_or(known.disk_mib),
        disk_dir: request.options.disk_dir.clone().or(known.disk_dir),
        ..known
    };
    let options = Options { nodes: None, ..options };
    tracing::configure(up::reconfigure(folder, known, &options)?, &options)
}

/// Locks and enters a cluster, if it is off and all its disks are sound.
fn stopped(local: Folder) -> anyhow::Result<(Folder, Description)> {
    let (local, known) = change(local)?;
    let is_off = process::running(local.path()).is_empty()
        && status::processes(local.path(), &known).is_empty();
    ensure!(is_off, "stop the cluster with '{}' before moving it", script::on_this_cluster("down"));
    upgrade::check_finished("move the cluster")?;
    for node in known.node_numbers() {
        if let Some(problem) = disks::problem(&known, node)? {
            anyhow::bail!(problem.explain(&known, node));
        }
    }
    Ok((local, known))
}

/// Copies the cluster in the working directory, with the disks of `--disk-dir`.
fn copy(known: &Description, to: &Path, layout: &mut Layout) -> anyhow::Result<()> {
    let copy = |from: &Path, to: &Path| {
        network::run(Command::new("cp").args(["-aT", "--sparse=always", "--"]).args([from, to]))
    };
    launcher::file::create_private_folder(to)?;
    for entry in fs::read_dir(".")? {
        let name = entry?.file_name();
        if !name.to_string_lossy().starts_with("node-") {
            copy(name.as_ref(), &to.join(&name))?;
        }
    }
    let mut progress = Progress::new();
    for (node, placement) in &mut layout.placements {
        progress.show(&format!("copying the disk of node {node}"));
        fs::create_dir_all(machine::node_folder(*node))?;
        placement.has_disk = disks::prepare(known, *node)? == Format::Forbidden;
        if placement.has_disk {
            placement.disk_mib = known.disk_mib;
            let disk = to.join(super::bundle::disk_name(*node));
            copy(&fs::canonicalize(disks::path(known, *node))?, &disk)?;
            fs::set_permissions(disk, fs::Permissions::from_mode(0o600))?;
        }
    }
    Ok(())
}
