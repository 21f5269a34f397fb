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

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use anyhow::Context;
use block::SECTOR_BYTES;
use serde::{Deserialize, Serialize};
use store::Table;

use super::starts;
use super::state::{self, Description};

mod problem;

pub use problem::Problem;

/// The recorded state of a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Known {
    /// It was created.
    Made,
    /// It contains data.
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

/// The path of a node's disk.
pub fn path(description: &Description, node: u16) -> PathBuf {
    match &description.disk_dir {
        Some(folder) => folder.join(format!("{}-node-{node}.img", description.name)),
        None => super::machine::node_folder(node).join("disk.img"),
    }
}

/// Why the disk of a node cannot be used, if it cannot. Nothing is changed, and the machine may be running.
///
/// # Errors
/// If the recorded states cannot be read.
pub fn problem(description: &Description, node: u16) -> anyhow::Result<Option<Problem>> {
    if super::remote::current().is_some() {
        return Ok(None);
    }
    let old_copy =
        || starts::setback(description, node).map(|(found, last)| Problem::OldCopy { found, last });
    Ok(problem_by(&load(Path::new(FILE))?, description, node).or_else(old_copy))
}

fn problem_by(
    known: &BTreeMap<u16, Known>,
    description: &Description,
    node: u16,
) -> Option<Problem> {
    if is_unmounted(known, description) {
        return Some(Problem::Unmounted);
    }
    let (path, known) = (path(description, node), known.get(&node).copied());
    let (found, front) = match read_front(&path) {
        Ok(read) => read,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return known.map(|_| Problem::Missing);
        }
        Err(error) => return Some(Problem::Unreadable(error.to_string())),
    };
    let table = Table::find(&front);
    if let Some(table) = table.as_ref().filter(|table| !is_of(table, description, node)) {
        return Some(misplaced(table, description, node));
    }
    let bytes = u64::from(description.disk_mib) << 20;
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
fn is_unmounted(known: &BTreeMap<u16, Known>, description: &Description) -> bool {
    let Some(folder) = &description.disk_dir else { return false };
    let is_gone = |node: &u16| matches!(path(description, *node).try_exists(), Ok(false));
    matches!(folder.try_exists(), Ok(false)) || (!known.is_empty() && known.keys().all(is_gone))
}

/// The size of a disk, and the sectors that name its owner.
fn read_front(path: &Path) -> std::io::Result<(u64, Vec<u8>)> {
    let (file, mut front) = (File::open(path)?, Vec::new());
    let bytes = file.metadata()?.len();
    file.take(Table::FRONT_SECTORS * SECTOR_BYTES as u64).read_to_end(&mut front)?;
    Ok((bytes, front))
}

fn is_of(table: &Table, description: &Description, node: u16) -> bool {
    u64::from_str_radix(&description.id, 16) == Ok(table.cluster.0) && table.node.get() == node
}

/// The problem of a node in whose place is the disk with this table.
fn misplaced(table: &Table, description: &Description, node: u16) -> Problem {
    let owner = table.node.get();
    if !is_of(table, description, owner) {
        return Problem::Foreign(table.cluster);
    }
    let is_own = |path: &PathBuf| {
        let table = read_front(path).ok().and_then(|(_, front)| Table::find(&front));
        table.is_some_and(|table| is_of(&table, description, node))
    };
    let own = description.node_numbers().map(|other| path(description, other)).find(is_own);
    Problem::Swapped { owner, own }
}

/// Creates a node's disk unless it exists.
///
/// # Errors
/// If that fails, or the disk has a [`problem`].
pub fn prepare(description: &Description, node: u16) -> anyhow::Result<Format> {
    if let Some(problem) = problem(description, node)? {
        anyhow::bail!(problem.explain(description, node));
    }
    // A new node has no disk yet.
    let _ = starts::record_usable(description, node);
    prepare_by(Path::new(FILE), description, node)
}

fn prepare_by(file: &Path, description: &Description, node: u16) -> anyhow::Result<Format> {
    let (path, mut known) = (path(description, node), load(file)?);
    let before = known.get(&node).copied();
    if before.is_none() {
        make(&path, description)?;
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

/// Enlarges all disks while their machines are off. If it is interrupted it can be repeated. Missing disks
/// are left to [`problem`].
///
/// # Errors
/// If that fails, or a disk has neither the old nor the new size.
pub fn enlarge(description: &Description, disk_mib: u32) -> anyhow::Result<()> {
    let [before, after] = [description.disk_mib, disk_mib].map(|mib| u64::from(mib) << 20);
    for node in description.node_numbers() {
        let path = path(description, node);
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

fn make(path: &Path, description: &Description) -> anyhow::Result<()> {
    let file = crate::file::private().create_new(true).write(true).open(path);
    match file {
        // The file is sparse.
        Ok(file) => Ok(file.set_len(u64::from(description.disk_mib) << 20)?),
        // An earlier attempt was interrupted, or the user has provided the disk.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            let file = File::options().write(true).open(path)?;
            let is_begun = file.metadata()?.len() == 0;
            if is_begun {
                file.set_len(u64::from(description.disk_mib) << 20)?;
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
pub fn record_formatted(description: &Description) -> anyhow::Result<()> {
    description.node_numbers().for_each(|node| starts::record(description, node));
    record_formatted_by(Path::new(FILE), description)
}

fn record_formatted_by(file: &Path, description: &Description) -> anyhow::Result<()> {
    let mut known = load(file)?;
    let before = known.clone();
    for (node, known) in &mut known {
        // Missing and unreadable disks are reported by `problem`.
        if is_formatted(&path(description, *node)).unwrap_or(false) {
            *known = Known::Formatted;
        }
    }
    if known == before { Ok(()) } else { save(file, &known) }
}

/// Removes the record of a removed node's disk. The node's number is not used again.
///
/// # Errors
/// If the record cannot be written.
pub fn forget(node: u16) -> anyhow::Result<()> {
    let file = Path::new(FILE);
    let mut known = load(file)?;
    known.remove(&node);
    starts::forget(node);
    save(file, &known)
}

/// The first bytes of a disk in any format. A node explains those that it does not support.
const MAGIC: &[u8] = b"COTERIE\0";
/// The superblock and its copy, which formatting writes last.
const FRONT_BYTES: usize = 2 * 512;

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
    state::write(file, known)
}

#[cfg(test)]
mod tests;
