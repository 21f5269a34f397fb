//! Creates a cluster from a backup.
//!
//! It is put together in a folder that no command looks at, and gets its name only when all disks are
//! written. So nobody can start a cluster that lacks data or the first entry of its ledger, however this is
//! interrupted.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use backup::{INDEX_GAP, Manifest, MasterKey, NewCluster, Shape};
use base::LogIndex;
use block::SECTOR_BYTES;
use serde_json::{Value, json};

use super::files::{self, Opened, Watched};
use super::settings::Settings;
use super::{collecting, comparing, ledgers, report};
use crate::cluster::state::{Description, Folder};
use crate::cluster::up::{self, Options};
use crate::cluster::{boot, disks, keys, launch, master_key, mesh, state_dir, status, trust};
use crate::{clock, interrupt, script};

/// Beside the folders of clusters. It is not a valid name of one.
const STAGING: &str = ".restoring";
/// So much of a machine's memory is not heap, at most.
const NOT_HEAP_BYTES: usize = 11_520 << 10;

pub(super) const NOT_SIGNED: &str = "this backup of a locked cluster, or of one with secrets, \
    was decrypted by another program; restore the encrypted file, which has the signature";

/// The new cluster.
pub(super) struct Plan {
    pub(super) options: Options,
    shape: Shape,
    settings: Settings,
    /// The master key, unless it gets a new one.
    key: Option<MasterKey>,
}

impl Plan {
    /// Completes the options with those of the old cluster, and checks that the machines have enough room.
    pub(super) fn new(
        backup: &Opened,
        given: Options,
        key: Option<MasterKey>,
    ) -> anyhow::Result<Plan> {
        let settings: Settings = serde_json::from_value(backup.manifest().settings.clone())
            .context("the settings in the backup are invalid")?;
        ensure!(key.is_some() || !backup.state().is_confidential(), NOT_SIGNED);
        let may_grow = given.disk_mib.is_none();
        let mut options = given.or(settings.to_options().map_err(anyhow::Error::msg)?);
        if backup.state().security().policy.is_locked() {
            options.is_secure = Some(true);
        }
        up::check(&options).map_err(anyhow::Error::msg)?;
        let memory_mib = options.memory_mib.unwrap_or(settings.memory_mib);
        check_memory(backup.manifest().contents.memory_bytes, memory_mib, settings.memory_mib)?;
        let nodes = options.nodes.context("the backup names no nodes")?;
        let has_ledger = up::has_ledger(options.services.unwrap_or_default(), nodes)?;
        let shape = |mib: u32| {
            let disk_sectors = (u64::from(mib) << 20) / SECTOR_BYTES as u64;
            Shape { nodes, disk_sectors, has_ledger, has_images: true }
        };
        let mut disk_mib = options.disk_mib.unwrap_or(settings.disk_mib);
        if let Err(error) = backup.check_room(shape(disk_mib)) {
            let larger = (1..).map_while(|doublings| up::check_disk(disk_mib << doublings).ok());
            let enough = larger.into_iter().find(|mib| backup.check_room(shape(*mib)).is_ok());
            let problem = format!("disks of {disk_mib} MiB are too small: {error}");
            disk_mib = enough.with_context(|| problem.clone())?;
            ensure!(may_grow, "{problem}; use --disk-size {disk_mib}");
            eprintln!("{problem}; the new ones get {disk_mib} MiB");
        }
        options.disk_mib = Some(disk_mib);
        Ok(Plan { options, shape: shape(disk_mib), settings, key })
    }
}

/// About the memory of a machine whose node has this heap, in MiB.
pub(super) fn memory_mib(heap_bytes: u64) -> u32 {
    super::to_mib(heap_bytes.saturating_add(NOT_HEAP_BYTES as u64))
}

/// Checks that machines with this much memory have room for the data.
pub(super) fn check_machines(backup: &Opened, memory_mib: u32) -> anyhow::Result<()> {
    let old: Settings = serde_json::from_value(backup.manifest().settings.clone())
        .context("the settings in the backup are invalid")?;
    check_memory(backup.manifest().contents.memory_bytes, memory_mib, old.memory_mib)
}

/// The estimate is cautious, so machines like those that have held the data always count as large enough.
fn check_memory(data_bytes: u64, mib: u32, old_mib: u32) -> anyhow::Result<()> {
    let room = |mib: u32| {
        node::offline::data_bytes_in_memory(((mib as usize) << 20).saturating_sub(NOT_HEAP_BYTES))
    };
    let enough = (mib..old_mib).find(|mib| room(*mib) >= data_bytes).unwrap_or(old_mib.max(mib));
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
pub(super) fn free_name(name: &str, suffix: &str) -> anyhow::Result<String> {
    for number in 1.. {
        let suffix = if number == 1 { format!("-{suffix}") } else { format!("-{suffix}-{number}") };
        let candidate = format!("{}{suffix}", &name[..name.len().min(32 - suffix.len())]);
        if !state_dir::find(&candidate)?.path().exists() {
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
    if entries.into_iter().all(|entry| entry.file_name() == "lock") {
        return Ok(());
    }
    let (name, other) = (folder.name(), command(&free_name(folder.name(), "new")?));
    ensure!(
        folder.exists(),
        "{} is not empty; choose another name: '{other}'",
        folder.path().display()
    );
    anyhow::bail!(
        "cluster '{name}' already exists, and is never overwritten. Choose another name: '{other}'; or \
         delete it with all its data: '{}'",
        script::on_cluster(name, "down --wipe")
    )
}

/// A new cluster that serves.
pub(super) struct Restored {
    pub(super) description: Description,
    pub(super) folder: PathBuf,
    pub(super) warnings: Vec<String>,
}

/// Creates the cluster, starts it, and compares it with the backup. The working directory is then its folder.
/// After a failure it only exists if a client may have written to it.
pub(super) fn create(
    folder: &Folder,
    backup: &mut Opened,
    plan: &Plan,
) -> anyhow::Result<Restored> {
    let mut staging = Staging::new(folder)?;
    if let Some(key) = &plan.key {
        master_key::install(staging.folder.path(), key)?;
    }
    let mut description = up::create(&staging.folder, &plan.options)?;
    if plan.options.is_secure == Some(true) {
        let key = master_key::ensure(staging.folder.path())?.sealing();
        trust::write(staging.folder.path(), &backup.state().security().authorities.anchors(&key))?;
        backup.lock(clock::since_1970().as_millis() as u64)?;
    }
    let mut warnings = plan.settings.open_ports(&mut description);
    if backup.manifest().contents.containers > 0 && plan.settings.is_larger_than(&description) {
        let ps = script::on_cluster(folder.name(), "ps");
        warnings.push(format!(
            "the cluster is smaller than the old one; '{ps}' shows if containers lack room"
        ));
    }
    staging.folder.save(&description)?;
    staging.folder.enter()?;
    let index = staging.write_disks(&description, backup, plan.shape)?;
    ledgers::keep(backup, Path::new(ledgers::FOLDER))?;
    interrupt::check()?;
    staging.publish(folder)?;
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    mesh::warn_of_busy_ports(&description);
    if let Err(error) = start(&description) {
        return Err(give_up(folder, &description, (backup.manifest(), index), error));
    }
    fs::remove_file(OWNS_DISKS)?;
    comparing::compare(&description, backup, index).with_context(|| {
        format!(
            "cluster '{}' runs with the restored data, but is not verified; keep the backup, and see '{}'",
            folder.name(),
            script::on_this_cluster("status")
        )
    })?;
    Ok(Restored { description, folder: folder.path().to_owned(), warnings })
}

fn start(description: &Description) -> anyhow::Result<()> {
    boot::boot(description, &[], false)?.first_serving?;
    let stopped = description.node_numbers().find(|node| !crate::cluster::is_running(*node));
    stopped.map_or(Ok(()), |node| Err(anyhow::anyhow!("node {node} does not run")))
}

/// Stops a cluster that has not started completely, and deletes it unless its logs have grown.
fn give_up(
    folder: &Folder,
    description: &Description,
    (manifest, index): (&Manifest, LogIndex),
    error: anyhow::Error,
) -> anyhow::Error {
    interrupt::forget();
    let batches = u64::from(!manifest.ledgers.is_empty());
    let is_unused = |node| -> anyhow::Result<bool> {
        let file = Watched(File::open(disks::path(description, node))?);
        let disk = collecting::open(description, node, &file)?;
        Ok(disk.log_end()?.index == index
            && (!description.has_keys || disk.last_vote()?.1 <= batches))
    };
    if launch::stop_all(description).is_ok()
        && description.node_numbers().all(|node| is_unused(node).unwrap_or(false))
    {
        delete(folder, description);
        return error.context("no cluster was created");
    }
    anyhow::anyhow!(
        "{error:#}\ncluster '{}' is complete and may have served clients, so it is kept; start it with \
         '{}', or delete it with '{}'",
        folder.name(),
        script::on_this_cluster("up"),
        script::on_this_cluster("down --wipe")
    )
}

/// Deletes a cluster that has never served. Files of `--disk-dir` that belong to others stay.
fn delete(folder: &Folder, description: &Description) {
    for node in description.node_numbers().filter(|_| folder.path().join(OWNS_DISKS).exists()) {
        // It may not exist.
        let _ = fs::remove_file(folder.path().join(disks::path(description, node)));
    }
    let _ = folder.remove();
}

/// Until the cluster serves, this file in its folder says that no disks of these names were there before.
const OWNS_DISKS: &str = "restoring";

/// The folder in which a cluster is put together. It is deleted unless it is published. Its lock becomes that
/// of the cluster.
struct Staging {
    folder: Folder,
    is_published: bool,
}

impl Staging {
    fn new(destination: &Folder) -> anyhow::Result<Staging> {
        let parent = destination.path().parent().context("the folder has no parent")?.join(STAGING);
        fs::create_dir_all(&parent).with_context(|| format!("{}", parent.display()))?;
        let mut folder = Folder::within(&parent, destination.name())?;
        folder.lock()?;
        if let Ok(Some(abandoned)) = folder.load() {
            delete(&folder, &abandoned);
            folder.lock()?;
        }
        Ok(Staging { folder, is_published: false })
    }

    /// Returns the index after which the log begins.
    fn write_disks(
        &self,
        description: &Description,
        backup: &mut Opened,
        shape: Shape,
    ) -> anyhow::Result<LogIndex> {
        for path in description.node_numbers().map(|node| disks::path(description, node)) {
            ensure!(!path.exists(), "{} exists, and is never overwritten", path.display());
        }
        File::create(OWNS_DISKS)?;
        files::announce("writing the disks");
        let (mut files, mut secrets) = (Vec::new(), Vec::new());
        for node in description.node_numbers() {
            fs::create_dir_all(crate::cluster::machine::node_folder(node))?;
            disks::prepare(description, node)?;
            let path = disks::path(description, node);
            files.push(Watched(File::options().read(true).write(true).open(path)?));
            if description.has_keys {
                secrets.push(keys::read_secret(&keys::path(Path::new("."), node))?);
            }
        }
        let cluster = collecting::cluster_id(description)?;
        let new = NewCluster { cluster, shape, secrets: &secrets, index_gap: INDEX_GAP };
        let index = backup.restore(&new, &mut files)?;
        for (node, disk) in description.node_numbers().zip(files) {
            disk.0.sync_all()?;
            disks::path(description, node).parent().map(files::sync).transpose()?;
        }
        disks::record_formatted(description)?;
        Ok(index)
    }

    /// Renaming fails if another command has put something there meanwhile.
    fn publish(&mut self, destination: &Folder) -> anyhow::Result<()> {
        if !destination.exists() {
            let _ = fs::remove_file(destination.path().join("lock"));
        }
        files::sync(self.folder.path())?;
        files::rename(self.folder.path(), destination.path())?;
        self.is_published = true;
        Ok(())
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        match self.folder.load() {
            _ if self.is_published => {}
            Ok(Some(description)) => delete(&self.folder, &description),
            _ => drop(self.folder.remove()),
        }
        // Other commands may be using it.
        let _ = self.folder.path().parent().map(fs::remove_dir);
    }
}

impl Restored {
    /// The nodes, and how to read the old ledger: as JSON, and as text.
    pub(super) fn report(&self, manifest: &Manifest) -> (Value, String) {
        let nodes = status::of(&self.description);
        let mut text = status::to_table(&self.description, &nodes);
        let ledgers = ledgers::all(&self.folder.join(ledgers::FOLDER));
        if let Some(last) = ledgers.last() {
            let (entries, public) = (report::word(&last.entries), report::word(&last.public));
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
            "backup": report::to_json(manifest),
            "cluster": status::to_json(&self.description, &nodes),
            "old_ledgers": ledgers.iter().map(paths).collect::<Vec<_>>(),
            "warnings": self.warnings,
        });
        (json, text)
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
