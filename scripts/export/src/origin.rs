//! Where the cluster of an export comes from: an earlier export, a stopped local cluster, or nothing.
//!
//! A new state is put together in a folder of its own, and renamed when it is complete. A cluster that moves
//! is deleted after that, and before any host can get a disk, so that no node can ever run twice.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use api::Cluster;
use api::description::{Accel, Clients, Description, Net};
use api::folder::{Folder, Lock, Relative};
use hostkit::image::{self, Variant};
use hostkit::progress::Progress;
use hostkit::state_dir::StateDir;
use hostkit::{file, script};
use launcher::creation::{self, AccelOption, Options};
use launcher::disks::{self, Format};
use launcher::machines::memory;
use launcher::state::{self, moved};
use launcher::{Local, network};

use super::files::{READABLE, disk_name, replace};
use super::layout::Layout;
use super::plan::IMAGE;
use super::{Request, wanted_image};

/// The folders of the state, and of one that is being made.
pub(super) const STATE: &str = "state";
const STAGING: &str = "state-unfinished";
/// The description and the layout are in one file, so that they change together. It is not `cluster.json`: no
/// other command must take the state for a cluster that it could start.
const FILE: &str = "export.json";

/// The cluster of an export, with the options applied.
pub(super) struct Origin {
    pub(super) cluster: Description,
    pub(super) layout: Layout,
    /// The image that the nodes have booted so far.
    pub(super) last_image: Option<Vec<u8>>,
    /// The folder that has the cluster's secrets until [`Origin::commit`]: that of the cluster that moves, of
    /// the unfinished state, or of the state.
    pub(super) secrets: Folder,
    /// The folder of the state, which exists after [`Origin::commit`].
    pub(super) state: Folder,
    /// The state, until it is complete.
    staging: Option<Staging>,
    moving: Option<Moving>,
}

/// A stopped local cluster that moves into the export.
struct Moving {
    /// The cluster as it was.
    cluster: Local,
    _lock: Lock,
}

/// The folder of a state that is being made. It is deleted unless it has been renamed.
struct Staging(Folder);

impl Drop for Staging {
    fn drop(&mut self) {
        // It is gone if it was renamed. Otherwise another error is being reported.
        let _ = self.0.remove();
    }
}

impl Origin {
    pub(super) fn open(local: &Folder, folder: &Path, request: &Request) -> anyhow::Result<Origin> {
        let state = Folder::within(local.state_dir(), folder, STATE)?;
        if state.join(FILE).exists() {
            return Origin::reopen(local, folder, state, request);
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
        let staging = Staging(Folder::within(local.state_dir(), folder, STAGING)?);
        staging.0.remove()?;
        let moving = changes.moves.then(|| stopped(local)).transpose()?;
        let mut last_image = None;
        let (cluster, secrets) = match &moving {
            Some(Moving { cluster: known, .. }) => {
                moved::ensure_image(known)?;
                last_image = fs::read(known.image()).ok();
                let memory_mib = memory::machine_mib(known);
                memory::announce(known.description.memory_mib, memory_mib);
                let sized = Description { memory_mib, ..known.description.clone() };
                // How this machine runs the nodes says nothing about the hosts.
                let elsewhere = Description { accel: Accel::Kvm, disk_dir: None, ..sized };
                (reconfigure(local, elsewhere, request)?, local.clone())
            }
            None => (create(&staging.0, local, request)?, staging.0.clone()),
        };
        let layout = Layout::new(request.tool);
        Ok(Origin { cluster, layout, last_image, secrets, state, staging: Some(staging), moving })
    }

    fn reopen(
        local: &Folder,
        folder: &Path,
        state: Folder,
        request: &Request,
    ) -> anyhow::Result<Origin> {
        let (known, layout): (Description, Layout) =
            serde_json::from_slice(&fs::read(state.join(FILE))?)
                .with_context(|| format!("{} is damaged", state.path().join(FILE).display()))?;
        let shown = folder.display();
        let name = known.name.clone();
        ensure!(layout.tool == request.tool, "{shown} is an export for {}", layout.tool.name());
        ensure!(
            [name.as_str(), script::DEFAULT_CLUSTER].contains(&local.name()),
            "{shown} is the export of cluster '{name}'; name a new folder"
        );
        let twin = state::find(local.state_dir(), &name)
            .and_then(|twin| state::load(&twin))
            .ok()
            .flatten();
        ensure!(
            twin.is_none_or(|twin| twin.id != known.id),
            "cluster '{name}' is still on this machine, because its move was interrupted; delete {shown}, \
             and move it again"
        );
        ensure!(
            !(request.changes.moves && state::exists(local)),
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
            secrets: state.clone(),
            state,
            staging: None,
            moving: None,
        })
    }

    /// Saves the state, and deletes the cluster that has moved.
    pub(super) fn commit(
        &mut self,
        cluster: &Description,
        layout: &mut Layout,
        image: &[u8],
    ) -> anyhow::Result<()> {
        let mut folder = &self.state;
        if let Some(Staging(staging)) = &self.staging {
            if let Some(moving) = &self.moving {
                copy(&moving.cluster, staging.path(), layout)?;
            }
            fs::remove_file(staging.join(state::DESCRIPTION))?;
            folder = staging;
        }
        replace(&folder.join(IMAGE), image, READABLE)?;
        save(folder, &Description { image: IMAGE.into(), ..cluster.clone() }, layout)?;
        if let Some(Staging(staging)) = &self.staging {
            nix::unistd::syncfs(fs::File::open(staging.path())?)?;
            file::rename(staging.path(), self.state.path())?;
        }
        if let Some(Moving { cluster: moved, .. }) = &self.moving {
            fs::remove_file(moved.join(state::DESCRIPTION))?;
            file::sync(moved.folder.path())?;
            for node in moved.nodes() {
                fs::remove_file(disks::path(moved, node))?;
            }
            moved.folder.remove()?;
        }
        Ok(())
    }
}

fn save(state: &Folder, cluster: &Description, layout: &Layout) -> anyhow::Result<()> {
    file::write_json(&state.join(FILE), &(cluster, layout))
}

/// Saves another layout with the same description.
pub(super) fn save_layout(state: &Folder, layout: &Layout) -> anyhow::Result<()> {
    let (cluster, _): (Description, Layout) = serde_json::from_slice(&fs::read(state.join(FILE))?)?;
    save(state, &cluster, layout)
}

/// The options that `up` gets to see: nothing in them depends on this machine, or makes it look for ports.
fn for_hosts(state: &StateDir, request: &Request) -> anyhow::Result<Options> {
    let options = request.options.clone();
    Ok(Options {
        image: wanted_image(state, request)?,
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
    let mut options = for_hosts(local.state_dir(), request)?;
    options.accel.get_or_insert(AccelOption::Kvm);
    // Schedulers and storage on other hosts set aside all that a machine may use.
    let memory_mib = *options.memory_mib.get_or_insert(creation::SMALL_MEMORY_MIB);
    options.disk_mib.get_or_insert(creation::DISK_MIB_DEFAULT.max(memory_mib.saturating_mul(2)));
    if options.image.is_none() {
        options.image = Some(image::prepare(local.state_dir(), Variant::Standard)?);
    }
    if state::exists(local) {
        eprintln!(
            "exporting a new, empty cluster; --move would take cluster '{}' with its data",
            local.name()
        );
    }
    file::create_private_folder(staging.path())?;
    let cluster = creation::create(staging, &options)?;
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
    let options = for_hosts(folder.state_dir(), request)?;
    let name = &known.name;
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
    options.configure_tracing(creation::reconfigure(folder, known, &options)?)
}

/// Locks a cluster, if it is off and all its disks are sound.
fn stopped(folder: &Folder) -> anyhow::Result<Moving> {
    let cluster = launcher::open(folder)?;
    let lock = cluster.lock()?;
    let is_off = cluster.running_for_any_user().is_empty();
    ensure!(is_off, "stop the cluster with '{}' before moving it", cluster.command("down"));
    cluster.check_no_upgrade("move the cluster")?;
    for node in cluster.nodes() {
        if let Some(problem) = disks::problem(&cluster, node)? {
            anyhow::bail!(problem.explain(&cluster, node));
        }
    }
    Ok(Moving { cluster, _lock: lock })
}

/// Copies the files of a cluster to a folder, with the disks of `--disk-dir`.
fn copy(known: &Local, to: &Path, layout: &mut Layout) -> anyhow::Result<()> {
    let copy = |from: &Path, to: &Path| {
        network::run(Command::new("cp").args(["-aT", "--sparse=always", "--"]).args([from, to]))
    };
    file::create_private_folder(to)?;
    for entry in fs::read_dir(known.folder.path())? {
        let name = entry?.file_name();
        if !name.to_string_lossy().starts_with("node-") {
            copy(&known.folder.path().join(&name), &to.join(&name))?;
        }
    }
    let mut progress = Progress::new();
    for (node, placement) in &mut layout.placements {
        progress.show(&format!("copying the disk of node {node}"));
        fs::create_dir_all(known.join(Relative::node_folder(*node)))?;
        placement.has_disk = disks::prepare(known, *node)? == Format::Forbidden;
        if placement.has_disk {
            placement.disk_mib = known.description.disk_mib;
            let disk = to.join(disk_name(*node));
            copy(&fs::canonicalize(disks::path(known, *node))?, &disk)?;
            fs::set_permissions(disk, fs::Permissions::from_mode(file::PRIVATE))?;
        }
    }
    Ok(())
}
