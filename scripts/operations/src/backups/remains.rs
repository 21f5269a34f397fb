//! What is left of a cluster that has lost its majority: the disks that its nodes offer, or copies of disks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use api::cluster::{Advice, DiskHistory, MachineSize};
use api::description::{DISK_MIB_MAX, DISK_MIB_MIN, Description, MEMORY_MIB_MAX, Services};
use api::folder::Folder;
use api::{Cluster, keys, status};
use backup::{Device, Keys, NodeDisk, Origin, Replayed};
use base::ClusterId;
use block::SECTOR_BYTES;
use hostkit::state_dir::StateDir;
use hostkit::{clock, interrupt};

use super::{collecting, disk_file, restoring};

/// Enough for nodes to boot and elect a leader on a busy host.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// A disk does not say how much memory its machine had. This is the default of exported machines.
const ASSUMED_MEMORY_MIB: u32 = 256;

/// The disk of one node.
pub(super) struct Survivor {
    /// The disk, or why it is out of reach.
    pub(super) disk: anyhow::Result<Box<dyn Device>>,
    pub(super) history: DiskHistory,
}

/// What is known about a cluster besides its disks.
pub(super) enum Knowledge {
    /// The cluster has described itself.
    Described {
        origin: Origin,
        /// How nodes are started, to follow the words "start them".
        how_to_start: String,
    },
    /// Only the public keys of the ledger are known, if there is one.
    Keys(Option<Keys>),
}

/// What a recovery works with.
pub(super) struct Remains {
    pub(super) cluster: ClusterId,
    /// The folder with the earlier ledgers, which also takes temporary files.
    pub(super) folder: Folder,
    pub(super) knowledge: Knowledge,
    /// By the numbers of their nodes.
    pub(super) survivors: BTreeMap<u16, Survivor>,
}

impl Remains {
    /// The disks of all members of a cluster, as far as they can be opened.
    pub(super) fn of_cluster(cluster: &dyn Cluster) -> anyhow::Result<Remains> {
        let origin = collecting::origin_of(cluster, cluster.machine_size()?)?;
        let survivor = |node| {
            (node, Survivor { disk: cluster.read_disk(node), history: cluster.disk_history(node) })
        };
        let survivors = cluster.nodes().map(survivor).collect();
        interrupt::check()?;
        Ok(Remains {
            cluster: origin.cluster,
            folder: cluster.folder().clone(),
            knowledge: Knowledge::Described {
                origin,
                how_to_start: cluster.advice(Advice::StartNodes),
            },
            survivors,
        })
    }

    /// Disks in files. The public keys of the ledger are in the first of the files `public` that exists.
    ///
    /// # Panics
    /// If there is no path.
    pub(super) fn of_files(
        state: &StateDir,
        paths: &[PathBuf],
        public: &[PathBuf],
    ) -> anyhow::Result<Remains> {
        let mut survivors = BTreeMap::new();
        let (mut cluster, mut has_ledger) = (None, false);
        for path in paths {
            let mut add = || {
                let file = disk_file::open(state, path)?;
                let disk = NodeDisk::open_any(&file)?;
                let (owner, node) = disk.owner();
                has_ledger |= disk.has_ledger();
                ensure!(
                    *cluster.get_or_insert(owner) == owner,
                    "it belongs to another cluster than the first disk"
                );
                let survivor =
                    Survivor { disk: Ok(Box::new(file)), history: DiskHistory::default() };
                ensure!(
                    survivors.insert(node.get(), survivor).is_none(),
                    "it is a second disk of node {node}; name only the later copy"
                );
                Ok(())
            };
            add().with_context(|| format!("{}", path.display()))?;
        }
        let cluster = cluster.expect("there is a path");
        let folder = remote::folder_of(state, &cluster.to_string())?;
        std::fs::create_dir_all(folder.path())?;
        let known = keys::public_path(folder.path());
        let found = public.iter().chain([&known]).find(|path| path.exists());
        let keys =
            has_ledger.then(|| read_keys(found.map(PathBuf::as_path), cluster)).transpose()?;
        Ok(Remains { cluster, folder, knowledge: Knowledge::Keys(keys), survivors })
    }

    /// The origin of a backup with this state, which is from a disk of this size.
    pub(super) fn origin(&self, replayed: &Replayed, disk_sectors: u64) -> anyhow::Result<Origin> {
        let keys = match &self.knowledge {
            Knowledge::Described { origin, .. } => return Ok(origin.clone()),
            Knowledge::Keys(keys) => keys.clone(),
        };
        let mut members = replayed.members();
        if members.is_empty() {
            members.extend(keys.iter().flat_map(|it| it.keyring.nodes()));
        }
        let nodes = match members.is_empty() {
            true => self.survivors.keys().copied().collect(),
            false => members.iter().map(|id| id.get()).collect(),
        };
        let id = self.cluster.to_string();
        let services = if keys.is_some() { Services::Both } else { Services::Raft };
        let description =
            Description { nodes, services, id: id.clone(), ..Description::example(&id) };
        let data_bytes = replayed.state.memory_bytes();
        let disk_mib = (disk_sectors * SECTOR_BYTES as u64).div_ceil(1 << 20);
        let size = MachineSize {
            memory_mib: restoring::memory_for(data_bytes, ASSUMED_MEMORY_MIB..MEMORY_MIB_MAX),
            disk_mib: u32::try_from(disk_mib).unwrap_or(u32::MAX).clamp(DISK_MIB_MIN, DISK_MIB_MAX),
        };
        collecting::origin(&description, keys, size)
    }
}

fn read_keys(path: Option<&Path>, cluster: ClusterId) -> anyhow::Result<Keys> {
    let path = path.context(
        "the ledger on the disk needs the public keys of its first nodes; name the file keys/public in \
         the cluster's folder with --keys",
    )?;
    let keys = keys::read_public(path)?;
    ensure!(
        keys.cluster == cluster,
        "{} belongs to cluster {}, and the disk to cluster {cluster}",
        path.display(),
        keys.cluster
    );
    Ok(keys)
}

/// Checks that a cluster has really lost its majority.
pub(super) fn check_not_serving(cluster: &dyn Cluster) -> anyhow::Result<()> {
    ensure!(
        !serves(cluster),
        "cluster '{}' still serves, so there is nothing to recover. Replace a lost node with 'remove' and \
         '{}', or copy the cluster with '{}'",
        cluster.description().name,
        cluster.advice(Advice::AddNode),
        cluster.command("backup FILE")
    );
    Ok(())
}

/// Whether the cluster serves. If a majority of its machines runs, it gets the time for an election.
pub(super) fn serves(cluster: &dyn Cluster) -> bool {
    let deadline = clock::now() + ELECTION_TIMEOUT;
    loop {
        let nodes = status::of(cluster);
        if status::serves(cluster, &nodes) {
            return true;
        }
        let running = nodes.iter().filter(|node| node.is_running()).count();
        if 2 * running <= nodes.len() || clock::now() >= deadline {
            return false;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}
