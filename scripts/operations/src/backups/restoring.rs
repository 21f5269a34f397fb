//! Creates a cluster from a backup.
//!
//! It is put together in a folder that no command looks at, and gets its name only when all disks are
//! written. So nobody can start a cluster that lacks data or the first entry of its ledger, however this is
//! interrupted.

use std::fs::{self, File};

use anyhow::{Context, ensure};
use api::activity::{self, Watched};
use api::description::{NOT_HEAP_BYTES, at_least_smallest};
use api::folder::{Folder, LOCK_FILE, Lock, NAME_MAX_BYTES, Relative};
use api::{Cluster, keys, status};
use backup::{INDEX_GAP, Manifest, MasterKey, NewCluster, Shape};
use base::LogIndex;
use block::SECTOR_BYTES;
use hostkit::state_dir::StateDir;
use hostkit::{clock, file, interrupt, script};
use launcher::creation::{self, Options};
use launcher::machines::launch;
use launcher::secrets::{anchors, master};
use launcher::{Local, disks, state};
use serde_json::json;

use super::comparing::{self, Keys};
use super::continuity::{Continued, Continuity};
use super::files::Opened;
use super::settings::Settings;
use super::{Output, collecting, ledgers, summary};
use crate::host_ports::exposed;
use crate::{report, up};

/// Beside the folders of clusters. It is not a valid name of one.
const STAGING: &str = ".restoring";

pub(super) const NOT_SIGNED: &str = "this backup of a locked cluster, or of one with secrets, \
    was decrypted by another program; restore the encrypted file, which has the signature";

/// The new cluster.
pub(super) struct Plan {
    pub(super) options: Options,
    shape: Shape,
    settings: Settings,
    /// The master key, unless it gets a new one.
    key: Option<MasterKey>,
    continuity: Continuity,
}

impl Plan {
    /// Completes the options with those of the old cluster, and checks that the machines have enough room.
    pub(super) fn new(
        backup: &Opened,
        given: Options,
        key: Option<MasterKey>,
        continuity: Continuity,
    ) -> anyhow::Result<Plan> {
        let settings: Settings = serde_json::from_value(backup.manifest().settings.clone())
            .context("the settings in the backup are invalid")?;
        ensure!(key.is_some() || !backup.state().is_confidential(), NOT_SIGNED);
        let may_grow = given.disk_mib.is_none();
        let has_more_memory = given.memory_mib.is_some_and(|mib| mib > settings.memory_mib);
        let mut options = given.or(settings.to_options().map_err(anyhow::Error::msg)?);
        if backup.state().security().policy.is_locked() {
            options.is_secure = Some(true);
        }
        creation::check(&options).map_err(anyhow::Error::msg)?;
        let memory_mib = at_least_smallest(options.memory_mib.unwrap_or(settings.memory_mib));
        check_memory(backup.manifest().contents.memory_bytes, memory_mib, settings.memory_mib)?;
        let nodes = options.nodes.context("the backup names no nodes")?;
        let has_ledger = creation::has_ledger(options.services.unwrap_or_default(), nodes)?;
        continuity.check(backup, has_ledger)?;
        let shape = |mib: u32| {
            let disk_sectors = (u64::from(mib) << 20) / SECTOR_BYTES as u64;
            Shape { nodes, disk_sectors, has_ledger, has_images: true }
        };
        let mut disk_mib = options.disk_mib.unwrap_or(settings.disk_mib);
        if may_grow && has_more_memory {
            disk_mib = disk_mib.max(creation::default_disk_mib(memory_mib));
        }
        if let Err(error) = backup.check_room(shape(disk_mib)) {
            let larger =
                (1..).map_while(|doublings| creation::check_disk(disk_mib << doublings).ok());
            let enough = larger.into_iter().find(|mib| backup.check_room(shape(*mib)).is_ok());
            let problem = format!("disks of {disk_mib} MiB are too small: {error}");
            disk_mib = enough.with_context(|| problem.clone())?;
            ensure!(may_grow, "{problem}; use --disk-size {disk_mib}");
            eprintln!("{problem}; the new ones get {disk_mib} MiB");
        }
        options.disk_mib = Some(disk_mib);
        Ok(Plan { options, shape: shape(disk_mib), settings, key, continuity })
    }
}

/// Checks that machines with this much memory have room for the data.
pub(super) fn check_machines(backup: &Opened, memory_mib: u32) -> anyhow::Result<()> {
    let old: Settings = serde_json::from_value(backup.manifest().settings.clone())
        .context("the settings in the backup are invalid")?;
    check_memory(backup.manifest().contents.memory_bytes, memory_mib, old.memory_mib)
}

/// A cautious estimate of how many bytes of data a machine with this much memory has room for.
fn room(mib: u32) -> u64 {
    node::offline::data_bytes_in_memory(((mib as usize) << 20).saturating_sub(NOT_HEAP_BYTES))
}

/// The least memory among these sizes in MiB that has room for the data, or else the end of the range.
pub fn memory_for(data_bytes: u64, mut sizes: std::ops::Range<u32>) -> u32 {
    let end = sizes.end;
    sizes.find(|mib| room(*mib) >= data_bytes).unwrap_or(end)
}

/// Machines like those that have held the data always count as large enough.
fn check_memory(data_bytes: u64, mib: u32, old_mib: u32) -> anyhow::Result<()> {
    let enough = memory_for(data_bytes, mib..old_mib.max(mib));
    ensure!(
        enough == mib,
        "machines with {mib} MiB of memory are too small: the data takes {} KiB, and they have room for {} \
         KiB; use --memory {enough} or more",
        data_bytes >> 10,
        room(mib) >> 10
    );
    Ok(())
}

/// A name like this one that no cluster has.
pub(super) fn free_name(state: &StateDir, name: &str, suffix: &str) -> anyhow::Result<String> {
    for number in 1.. {
        let suffix = if number == 1 { format!("-{suffix}") } else { format!("-{suffix}-{number}") };
        let candidate =
            format!("{}{suffix}", &name[..name.len().min(NAME_MAX_BYTES - suffix.len())]);
        if !state::find(state, &candidate)?.path().exists() {
            return Ok(candidate);
        }
    }
    unreachable!("there are fewer folders than numbers")
}

/// Checks that there is no such cluster. `command` gives the command line for another name.
pub(super) fn check_vacant(
    folder: &Folder,
    command: impl Fn(&str) -> String,
) -> anyhow::Result<()> {
    let entries = fs::read_dir(folder.path()).into_iter().flatten().flatten();
    // An `up` that has failed early leaves its lock.
    if entries.into_iter().all(|entry| entry.file_name() == LOCK_FILE) {
        return Ok(());
    }
    let name = folder.name();
    let other = command(&free_name(folder.state_dir(), folder.name(), "new")?);
    ensure!(
        state::exists(folder),
        "{} is not empty; choose another name: '{other}'",
        folder.path().display()
    );
    anyhow::bail!(
        "cluster '{name}' already exists, and is never overwritten. Choose another name: '{other}'; replace \
         its data with --in-place; or delete it with all its data: '{}'",
        folder.command("down --wipe")
    )
}

/// A cluster that serves the data of a backup.
pub(super) struct Restored {
    pub(super) cluster: Box<dyn Cluster>,
    pub(super) warnings: Vec<String>,
}

/// Creates a cluster in this folder, starts it, and compares it with the backup. After a failure the cluster
/// only exists if a client may have written to it.
pub(super) fn create(
    folder: &Folder,
    backup: &mut Opened,
    plan: &Plan,
) -> anyhow::Result<Restored> {
    let mut staging = Staging::new(folder)?;
    let mut staged = describe(&staging.folder, backup, plan)?;
    let mut warnings = plan.settings.open_ports(&mut staged);
    if backup.manifest().contents.containers > 0
        && plan.settings.is_larger_than(&staged.description)
    {
        let ps = folder.command("ps");
        warnings.push(format!(
            "the cluster is smaller than the old one; '{ps}' shows if containers lack room"
        ));
    }
    state::save(&staged.folder, &staged.description)?;
    let continued = plan.continuity.prepare(&staged, backup)?;
    warnings.extend(continued.as_ref().and_then(Continued::warning));
    let index = write_disks(&staged, backup, plan.shape, continued.as_ref())?;
    ledgers::keep(backup, &staged.join(ledgers::FOLDER))?;
    interrupt::check()?;
    staging.publish(folder)?;
    let cluster = &Local::new(folder.clone(), staged.description);
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    exposed::warn_of_busy_ports(cluster);
    if let Err(error) = start(cluster) {
        return Err(give_up(cluster, backup.manifest(), index, error));
    }
    fs::remove_file(cluster.join(OWNS_DISKS))?;
    comparing::compare(cluster, backup, index, Keys::Read, continued.as_ref()).with_context(|| {
        format!(
            "cluster '{}' runs with the restored data, but is not verified; keep the backup, and see '{}'",
            folder.name(),
            cluster.command("status")
        )
    })?;
    Ok(Restored { cluster: Box::new(cluster.clone()), warnings })
}

/// Creates the description and the secrets of the new cluster. If that is locked, so is the backup's state.
fn describe(folder: &Folder, backup: &mut Opened, plan: &Plan) -> anyhow::Result<Local> {
    if let Some(key) = &plan.key {
        master::install(folder.path(), key)?;
    }
    let cluster = Local::new(folder.clone(), creation::create(folder, &plan.options)?);
    if plan.options.is_secure == Some(true) {
        let key = master::ensure(folder.path())?.sealing();
        anchors::add(folder.path(), &backup.state().security().authorities.anchors(&key))?;
        backup.lock(clock::since_1970().as_millis() as u64)?;
    }
    Ok(cluster)
}

/// Creates the disks with the data of the backup. Returns the index after which the log begins.
fn write_disks(
    cluster: &Local,
    backup: &mut Opened,
    shape: Shape,
    continued: Option<&Continued>,
) -> anyhow::Result<LogIndex> {
    for path in cluster.nodes().map(|node| disks::path(cluster, node)) {
        ensure!(!path.exists(), "{} exists, and is never overwritten", path.display());
    }
    File::create(cluster.join(OWNS_DISKS))?;
    activity::announce("writing the disks");
    let mut files = Vec::new();
    let mut secrets = Vec::new();
    for node in cluster.nodes() {
        fs::create_dir_all(cluster.join(Relative::node_folder(node)))?;
        disks::prepare(cluster, node)?;
        let path = disks::path(cluster, node);
        files.push(Watched(File::options().read(true).write(true).open(path)?));
        if cluster.description.has_keys && continued.is_none() {
            secrets.push(keys::read_secret(&keys::path(cluster.folder.path(), node))?);
        }
    }
    let new = NewCluster {
        cluster: cluster.description.cluster_id()?,
        shape,
        secrets: &secrets,
        index_gap: INDEX_GAP,
    };
    let index = backup.restore(&new, &mut files)?;
    for (node, mut disk) in cluster.nodes().zip(files) {
        continued.map(|it| it.install(cluster, node, &mut disk)).transpose()?;
        disk.0.sync_all()?;
        disks::path(cluster, node).parent().map(file::sync).transpose()?;
    }
    disks::record_formatted(cluster)?;
    Ok(index)
}

fn start(cluster: &Local) -> anyhow::Result<()> {
    up::boot::boot(cluster, &[], false)?.first_serving?;
    let stopped = cluster.nodes().find(|node| !cluster.is_running(*node));
    stopped.map_or(Ok(()), |node| Err(anyhow::anyhow!("node {node} does not run")))
}

/// Stops a cluster that has not started completely, and deletes it unless its logs have grown.
fn give_up(
    cluster: &Local,
    manifest: &Manifest,
    index: LogIndex,
    error: anyhow::Error,
) -> anyhow::Error {
    interrupt::forget();
    let batches = u64::from(!manifest.ledgers.is_empty());
    let is_unused = |node| -> anyhow::Result<bool> {
        let file = Watched(File::open(disks::path(cluster, node))?);
        let disk = collecting::open(cluster, node, &file)?;
        Ok(disk.log_end()?.index == index
            && (!cluster.description.has_keys || disk.last_vote()?.batch <= batches))
    };
    if launch::stop_all(cluster).is_ok()
        && cluster.nodes().all(|node| is_unused(node).unwrap_or(false))
    {
        delete(cluster);
        return error.context("no cluster was created");
    }
    anyhow::anyhow!(
        "{error:#}\ncluster '{}' is complete and may have served clients, so it is kept; start it with \
         '{}', or delete it with '{}'",
        cluster.folder.name(),
        cluster.command("up"),
        cluster.command("down --wipe")
    )
}

/// Deletes a cluster that has never served. Files of `--disk-dir` that belong to others stay.
fn delete(cluster: &Local) {
    for node in cluster.nodes().filter(|_| cluster.join(OWNS_DISKS).exists()) {
        // It may not exist.
        let _ = fs::remove_file(disks::path(cluster, node));
    }
    let _ = cluster.folder.remove();
}

/// Until the cluster serves, this file in its folder says that no disks of these names were there before.
const OWNS_DISKS: &str = "restoring";

/// The folder in which a cluster is put together. It is deleted unless it is published. Its lock becomes that
/// of the cluster.
struct Staging {
    folder: Folder,
    is_published: bool,
    _lock: Lock,
}

impl Staging {
    fn new(destination: &Folder) -> anyhow::Result<Staging> {
        let parent = destination.path().parent().context("the folder has no parent")?.join(STAGING);
        fs::create_dir_all(&parent).with_context(|| format!("{}", parent.display()))?;
        let folder = Folder::within(destination.state_dir(), &parent, destination.name())?;
        let mut lock = folder.lock()?;
        if let Ok(Some(abandoned)) = state::load(&folder) {
            delete(&Local::new(folder.clone(), abandoned));
            lock = folder.lock()?;
        }
        Ok(Staging { folder, is_published: false, _lock: lock })
    }

    /// Renaming fails if another command has put something there meanwhile.
    fn publish(&mut self, destination: &Folder) -> anyhow::Result<()> {
        if !state::exists(destination) {
            let _ = fs::remove_file(destination.path().join(LOCK_FILE));
        }
        file::sync(self.folder.path())?;
        file::rename(self.folder.path(), destination.path())?;
        self.is_published = true;
        Ok(())
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        match state::load(&self.folder) {
            _ if self.is_published => {}
            Ok(Some(description)) => delete(&Local::new(self.folder.clone(), description)),
            _ => drop(self.folder.remove()),
        }
        // Other commands may be using it.
        let _ = self.folder.path().parent().map(fs::remove_dir);
    }
}

impl Restored {
    /// The nodes, and how to read the old ledger.
    pub(super) fn report(&self, manifest: &Manifest) -> Output {
        let cluster = &*self.cluster;
        let nodes = status::of(cluster);
        let mut text = report::to_table(cluster, &nodes);
        let ledgers = ledgers::all(&cluster.folder().join(ledgers::FOLDER));
        if let Some(last) = ledgers.last() {
            let entries = script::word(&last.entries);
            let public = script::word(&last.public);
            let audit = script::call("audit");
            text += &format!(
                "\nVerify the old ledger, or read it with --entry POSITION:\n  \
                 {audit} {entries} --keys {public}\n"
            );
        }
        let paths = |it: &ledgers::Files| {
            let [entries, keys] = [&it.entries, &it.public].map(|path| path.to_string_lossy());
            json!({ "entries": entries, "keys": keys })
        };
        let json = json!({
            "backup": summary::to_json(manifest),
            "cluster": report::to_json(cluster, &nodes),
            "old_ledgers": ledgers.iter().map(paths).collect::<Vec<_>>(),
            "warnings": self.warnings,
        });
        Output { json, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_that_is_named_is_the_least_that_suffices() {
        let error = check_memory(100 << 20, 64, 256).unwrap_err().to_string();
        let named = error.rsplit("--memory ").next().unwrap().split(' ').next().unwrap();
        let named: u32 = named.parse().unwrap();
        assert!((150..256).contains(&named), "{error}");
        assert!(check_memory(100 << 20, named, 256).is_ok());
        assert!(check_memory(100 << 20, named - 1, 256).is_err());
        assert!(check_memory(u64::MAX, 64, 64).is_ok(), "such machines have held it");
        assert!(check_memory(0, 32, 2_048).is_ok());
    }
}
