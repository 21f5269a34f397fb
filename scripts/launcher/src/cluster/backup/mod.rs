//! `backup`, `restore` and `recover`. The crate `backup` knows the formats; this module finds the disks and
//! runs the machines.

pub(super) mod collecting;
mod comparing;
mod copying;
pub(super) mod files;
pub mod ledgers;
mod recovering;
mod report;
mod restoring;
mod settings;

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use anyhow::Context;
use backup::Backup;
use nix::fcntl::{Flock, FlockArg};
use serde_json::json;

use super::state::Folder;
use super::up::Options;
use crate::{interrupt, script};
use files::{Draft, Opened, Watched};
pub use recovering::{Recover, recover};

/// Writes and verifies a backup of a running cluster. `path` must be absolute.
///
/// # Errors
/// If no majority answers, or data is on no disk and that is not forced.
pub fn back_up(folder: &Folder, path: &Path, is_forced: bool, is_json: bool) -> anyhow::Result<()> {
    let description = super::enter(folder)?;
    // Not the cluster's lock: a long backup must not keep anybody from starting a node.
    let _lock = Flock::lock(File::create("backup.lock")?, FlockArg::LockExclusiveNonblock)
        .ok()
        .context("another backup of this cluster is being made; retry when it has finished")?;
    interrupt::watch()?;
    let draft = Draft::create(path)?;
    let (collector, warnings) = collecting::from_running(&description)?;
    files::announce("writing the backup");
    let written = collector.write(BufWriter::new(Watched(draft.file()?)));
    let missing = written.with_context(|| format!("{}", path.display()))?.missing;
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    anyhow::ensure!(
        missing.is_empty() || is_forced,
        "no backup was written, because it would lack:\n{}Start the nodes whose disks could not be read, if \
         there are any. To back up all the rest, run '{}'",
        report::list(&missing),
        script::on_this_cluster(&format!("backup {} --force", report::word(path)))
    );
    draft.file()?.sync_all().with_context(|| format!("{}", path.display()))?;
    let backup = open(draft.file()?).context("the backup does not verify, and was deleted")?;
    draft.publish()?;
    let mut json = report::to_json(backup.manifest());
    (json["file"], json["warnings"]) = (json!(path.to_string_lossy()), json!(warnings));
    let text = report::to_text(backup.manifest());
    print(is_json, &json, &format!("wrote and verified {}\n{text}", path.display()))
}

/// Checks a backup, and prints what it contains.
///
/// # Errors
/// If it is damaged.
pub fn verify(path: &Path, is_json: bool) -> anyhow::Result<()> {
    let backup = open_path(path)?;
    let mut json = report::to_json(backup.manifest());
    json["file"] = json!(path.to_string_lossy());
    let text = report::to_text(backup.manifest());
    print(is_json, &json, &format!("{} is intact\n{text}", path.display()))
}

/// Creates a cluster from a backup, and compares the two. `path` must be absolute.
///
/// # Errors
/// If the cluster exists, or the backup is damaged or does not fit.
pub fn restore(
    folder: &Folder,
    path: &Path,
    options: Options,
    is_json: bool,
) -> anyhow::Result<()> {
    super::up::check(&options).map_err(anyhow::Error::msg)?;
    restoring::check_vacant(folder, |name| {
        script::on_cluster(name, &format!("restore {}", report::word(path)))
    })?;
    let mut backup = open_path(path)?;
    let plan = restoring::Plan::new(&backup, options)?;
    super::build_image(&plan.options)?;
    interrupt::watch()?;
    let restored = restoring::create(folder, &mut backup, &plan)?;
    let (json, text) = restored.report(backup.manifest());
    let contents = report::to_text(backup.manifest());
    print(is_json, &json, &format!("restored and verified {}\n{contents}\n{text}", path.display()))
}

fn open_path(path: &Path) -> anyhow::Result<Opened> {
    let name = || format!("{}", path.display());
    // A pipe would block here, and cannot be read twice.
    anyhow::ensure!(path.metadata().with_context(name)?.is_file(), "{}: not a file", name());
    open(File::open(path).with_context(name)?).with_context(name)
}

fn open(file: File) -> anyhow::Result<Opened> {
    files::announce("verifying the backup");
    Backup::open(std::io::BufReader::with_capacity(1 << 16, Watched(file)))
}

fn print(is_json: bool, json: &serde_json::Value, text: &str) -> anyhow::Result<()> {
    match is_json {
        true => writeln!(std::io::stdout(), "{json}")?,
        false => write!(std::io::stdout(), "{text}")?,
    }
    Ok(())
}
