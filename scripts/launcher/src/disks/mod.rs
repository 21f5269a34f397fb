//! The nodes' disks. Each is created and formatted once: a node whose disk is lost has also lost its votes
//! and acknowledgements, so an empty disk in its place must never be formatted.
//!
//! The state of each disk is recorded before anything depends on it:
//!
//! | recorded | on the disk | result |
//! |---|---|---|
//! | nothing | not used yet | it is created unless it exists, and may be formatted |
//! | made | empty start | no node has formatted it yet: it may be formatted |
//! | made | data | it is recorded as formatted |
//! | formatted | data | it must not be formatted |
//! | formatted | empty start | it is lost: the node does not start again |
//! | made or formatted | missing | the same, unless the whole volume is missing |

pub(crate) mod copying;
mod problem;
pub(crate) mod seizing;
pub mod starts;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use anyhow::Context;
use api::description::Description;
use api::folder::Relative;
use block::SECTOR_BYTES;
use hostkit::file;
use serde::{Deserialize, Serialize};
use store::Table;

use crate::Local;
pub use problem::Problem;

/// The recorded state of a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Known {
    /// The disk was created.
    Made,
    /// The disk contains data.
    Formatted,
}

/// Whether the node may format its disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// The disk is new.
    Allowed,
    /// The disk was formatted before: if it is empty now, its data is lost.
    Forbidden,
}

/// The file of a node's disk, as its machine sees it.
pub fn file_of(description: &Description, node: u16) -> Relative {
    match &description.disk_dir {
        Some(folder) => Relative::new(folder.join(format!("{}-node-{node}.img", description.name))),
        None => Relative::of_node(node, "disk.img"),
    }
}

/// The absolute path of a node's disk.
pub fn path(cluster: &Local, node: u16) -> PathBuf {
    cluster.join(file_of(&cluster.description, node))
}

/// Why the disk of a node cannot be used, if it cannot. Nothing is changed, and the machine may be running.
///
/// # Errors
/// If the recorded states cannot be read.
pub fn problem(cluster: &Local, node: u16) -> anyhow::Result<Option<Problem>> {
    let old_copy = || {
        starts::setback(cluster, node)
            .map(|setback| Problem::OldCopy { found: setback.found, last: setback.recorded })
    };
    Ok(problem_by(&load(&cluster.join(FILE))?, cluster, node).or_else(old_copy))
}

/// Checks that the volume with the disk of a node is mounted.
///
/// # Errors
/// If it is not, with what to do.
pub fn check_mounted(cluster: &Local, node: u16) -> anyhow::Result<()> {
    match problem(cluster, node)? {
        Some(problem @ Problem::Unmounted) => anyhow::bail!(problem.explain(cluster, node)),
        _ => Ok(()),
    }
}

fn problem_by(known: &BTreeMap<u16, Known>, cluster: &Local, node: u16) -> Option<Problem> {
    if is_unmounted(known, cluster) {
        return Some(Problem::Unmounted);
    }
    let path = path(cluster, node);
    let known = known.get(&node).copied();
    let Front { disk_bytes: found, sectors: front } = match read_front(&path) {
        Ok(read) => read,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return known.map(|_| Problem::Missing);
        }
        Err(error) => return Some(Problem::Unreadable(error.to_string())),
    };
    let table = Table::find(&front);
    if let Some(table) = table.as_ref().filter(|table| !is_of(table, cluster, node)) {
        return Some(misplaced(table, cluster, node));
    }
    let bytes = u64::from(cluster.description.disk_mib) << 20;
    let is_blank = front.iter().all(|byte| *byte == 0);
    let is_formatted = known == Some(Known::Formatted);
    let needed = table.as_ref().map_or(bytes, |table| table.disk_sectors * SECTOR_BYTES as u64);
    if found == 0 {
        // Without a record, its creation was interrupted.
        known.map(|_| Problem::Empty)
    } else if is_formatted && is_blank {
        Some(Problem::Empty)
    } else if known.is_some() && found < needed {
        Some(Problem::Truncated(found))
    } else if found != bytes {
        Some(Problem::WrongSize(found))
    } else if is_formatted && table.is_none() && !front.starts_with(MAGIC) {
        Some(Problem::OtherData)
    } else {
        let opened = File::options().write(true).open(&path);
        opened.err().map(|error| Problem::ReadOnly(error.to_string()))
    }
}

/// Whether the folder of `--disk-dir` is missing, or has none of the disks that were made in it.
fn is_unmounted(known: &BTreeMap<u16, Known>, cluster: &Local) -> bool {
    let Some(folder) = &cluster.description.disk_dir else { return false };
    let is_gone = |node: &u16| matches!(path(cluster, *node).try_exists(), Ok(false));
    matches!(folder.try_exists(), Ok(false)) || (!known.is_empty() && known.keys().all(is_gone))
}

/// The beginning of a disk.
struct Front {
    /// The size of the whole disk.
    disk_bytes: u64,
    /// The sectors that name the disk's owner.
    sectors: Vec<u8>,
}

fn read_front(path: &Path) -> std::io::Result<Front> {
    let file = File::open(path)?;
    let mut sectors = Vec::new();
    let disk_bytes = file.metadata()?.len();
    file.take(Table::FRONT_SECTORS * SECTOR_BYTES as u64).read_to_end(&mut sectors)?;
    Ok(Front { disk_bytes, sectors })
}

fn is_of(table: &Table, cluster: &Local, node: u16) -> bool {
    u64::from_str_radix(&cluster.description.id, 16) == Ok(table.cluster.0)
        && table.node.get() == node
}

/// The problem of a node in whose place is the disk with this table.
fn misplaced(table: &Table, cluster: &Local, node: u16) -> Problem {
    let owner = table.node.get();
    if !is_of(table, cluster, owner) {
        return Problem::Foreign(table.cluster);
    }
    let is_own = |path: &PathBuf| {
        let table = read_front(path).ok().and_then(|front| Table::find(&front.sectors));
        table.is_some_and(|table| is_of(&table, cluster, node))
    };
    let own = cluster.nodes().map(|other| path(cluster, other)).find(is_own);
    Problem::Swapped { owner, own }
}

/// Creates a node's disk unless it exists.
///
/// # Errors
/// If that fails, or the disk has a [`problem`].
pub fn prepare(cluster: &Local, node: u16) -> anyhow::Result<Format> {
    if let Some(problem) = problem(cluster, node)? {
        anyhow::bail!(problem.explain(cluster, node));
    }
    // A new node has no disk yet.
    let _ = starts::record_usable(cluster, node);
    prepare_by(&cluster.join(FILE), cluster, node)
}

fn prepare_by(file: &Path, cluster: &Local, node: u16) -> anyhow::Result<Format> {
    let path = path(cluster, node);
    let mut known = load(file)?;
    let before = known.get(&node).copied();
    if before.is_none() {
        make(&path, cluster)?;
    }
    let after = match before {
        None => Known::Made,
        Some(Known::Made) if is_formatted(&path)? => Known::Formatted,
        Some(same) => same,
    };
    if before != Some(after) {
        known.insert(node, after);
        save(file, &known)?;
    }
    Ok(match after {
        Known::Made => Format::Allowed,
        Known::Formatted => Format::Forbidden,
    })
}

/// Enlarges all disks. A running machine keeps the old size until it starts again. If it is interrupted it
/// can be repeated. Missing disks are left to [`problem`].
///
/// # Errors
/// If that fails, or a disk has neither the old nor the new size.
pub fn enlarge(cluster: &Local, disk_mib: u32) -> anyhow::Result<()> {
    let [before, after] = [cluster.description.disk_mib, disk_mib].map(|mib| u64::from(mib) << 20);
    for node in cluster.nodes() {
        let path = path(cluster, node);
        let file = match File::options().write(true).open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(error).with_context(|| format!("{}", path.display())),
        };
        let found = file.metadata()?.len();
        anyhow::ensure!(
            found == before || found == after || found == 0,
            "{} has {found} bytes instead of {before}; it was not changed",
            path.display()
        );
        file.set_len(after).with_context(|| format!("{}", path.display()))?;
    }
    Ok(())
}

fn make(path: &Path, cluster: &Local) -> anyhow::Result<()> {
    let file = file::private().create_new(true).write(true).open(path);
    match file {
        // The file is sparse.
        Ok(file) => Ok(file.set_len(u64::from(cluster.description.disk_mib) << 20)?),
        // An earlier attempt was interrupted, or the user has provided the disk.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            let file = File::options().write(true).open(path)?;
            let is_begun = file.metadata()?.len() == 0;
            if is_begun {
                file.set_len(u64::from(cluster.description.disk_mib) << 20)?;
            }
            Ok(())
        }
        Err(error) => Err(error).with_context(|| format!("{}", path.display())),
    }
}

/// Records which disks have been formatted, and how far they have come.
///
/// # Errors
/// If the record cannot be written.
pub fn record_formatted(cluster: &Local) -> anyhow::Result<()> {
    cluster.nodes().for_each(|node| starts::record(cluster, node));
    record_formatted_by(&cluster.join(FILE), cluster)
}

fn record_formatted_by(file: &Path, cluster: &Local) -> anyhow::Result<()> {
    let mut known = load(file)?;
    let before = known.clone();
    for (node, known) in &mut known {
        // Missing and unreadable disks are reported by `problem`.
        if is_formatted(&path(cluster, *node)).unwrap_or(false) {
            *known = Known::Formatted;
        }
    }
    if known == before { Ok(()) } else { save(file, &known) }
}

/// Removes the record of a removed node's disk. The node's number is not used again.
///
/// # Errors
/// If the record cannot be written.
pub fn forget(cluster: &Local, node: u16) -> anyhow::Result<()> {
    let file = &cluster.join(FILE);
    let mut known = load(file)?;
    known.remove(&node);
    starts::forget(cluster, node);
    save(file, &known)
}

/// The first bytes of a disk in any format. A node explains those that it does not support.
const MAGIC: &[u8] = b"COTERIE\0";
/// The superblock and its copy, which formatting writes last.
const FRONT_BYTES: usize = 2 * SECTOR_BYTES;

fn is_formatted(disk: &Path) -> anyhow::Result<bool> {
    let mut front = [0; FRONT_BYTES];
    File::open(disk).and_then(|mut file| file.read_exact(&mut front))?;
    Ok(front.iter().any(|byte| *byte != 0))
}

/// Within the cluster's folder.
const FILE: &str = "disks.json";

fn load(file: &Path) -> anyhow::Result<BTreeMap<u16, Known>> {
    match fs::read(file) {
        Ok(text) => serde_json::from_slice(&text)
            .context("cannot parse disks.json, which records the disks that must not be formatted"),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeMap::new()),
        Err(error) => Err(error).with_context(|| format!("{}", file.display())),
    }
}

fn save(file: &Path, known: &BTreeMap<u16, Known>) -> anyhow::Result<()> {
    file::write_json(file, known)
}

#[cfg(test)]
mod tests;
