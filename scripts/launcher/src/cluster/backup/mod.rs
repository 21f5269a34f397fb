//! `backup`, `restore` and `recover`. The crate `backup` knows the formats; this module finds the disks and
//! runs the machines.

pub mod collecting;
mod comparing;
mod copying;
mod encryption;
pub mod files;
mod filling;
pub mod ledgers;
mod recovering;
mod report;
mod restoring;
mod settings;

use std::fs::File;
use std::io::{BufWriter, IsTerminal, Seek, Write};
use std::path::Path;

use anyhow::Context;
use backup::{Backup, MasterKey};
use nix::fcntl::{Flock, FlockArg};
use serde_json::json;

use super::state::{Description, Folder};
use super::up::{self, Options};
use super::{master_key, remote};
use crate::{interrupt, script};
pub use encryption::Protection;
use files::{Draft, Opened, Watched};
pub use recovering::{Recover, recover};
pub use report::date;

/// The path that stands for standard input or output.
const STREAM: &str = "-";

/// Writes and verifies a backup of a running cluster. `path` must be absolute, or `-` for standard output;
/// the report then goes to standard error.
///
/// # Errors
/// If no majority answers, or data is on no disk and that is not forced.
pub fn back_up(
    folder: &Folder,
    path: &Path,
    protection: &Protection,
    is_forced: bool,
    is_json: bool,
) -> anyhow::Result<()> {
    let is_stream = path == STREAM;
    anyhow::ensure!(
        !(is_stream && std::io::stdout().is_terminal()),
        "a backup is not written to a terminal; name a file, or pipe it into a program"
    );
    let description = with_sizes(super::enter(folder)?)?;
    // Not the cluster's lock: a long backup must not keep anybody from starting a node.
    let _lock = Flock::lock(File::create("backup.lock")?, FlockArg::LockExclusiveNonblock)
        .ok()
        .context("another backup of this cluster is being made; retry when it has finished")?;
    interrupt::watch()?;
    let draft = if is_stream { Draft::beside(Path::new("stream"))? } else { Draft::create(path)? };
    let (collector, warnings) = collecting::from_running(&description)?;
    let key = protection.key_for(&description, collector.state())?;
    let plain = if key.is_some() { files::scratch()? } else { draft.file()? };
    files::announce("writing the backup");
    let written = collector.write(BufWriter::new(Watched(plain.try_clone()?)));
    let missing = written.with_context(|| format!("{}", path.display()))?.missing;
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    anyhow::ensure!(
        missing.is_empty() || is_forced,
        "no backup was written, because it would lack:\n{}Start the nodes whose disks could not be read, if \
         there are any. To back up all the rest, run '{}'",
        report::list(&missing),
        script::on_this_cluster(&format!("backup {} --force", report::word(path)))
    );
    let backup = open(plain.try_clone()?).context("the backup does not verify, and was deleted")?;
    let (mut json, mut text) = describe(&backup, key.as_ref());
    if let Some(key) = &key {
        let kept = master_key::keep(key)?;
        encryption::seal(key, plain, draft.file()?)
            .with_context(|| format!("{}", path.display()))?;
        json["key_file"] = json!(kept.to_string_lossy());
        text += &format!(
            "\nOnly {} opens it. Keep a copy of that file on another computer.\n",
            kept.display()
        );
    }
    draft.file()?.sync_all().with_context(|| format!("{}", path.display()))?;
    (json["file"], json["warnings"]) = (json!(path.to_string_lossy()), json!(warnings));
    deliver(draft, path, is_json, (&json, &text))
}

/// What a backup contains: as JSON, and as text.
fn describe(backup: &Opened, key: Option<&MasterKey>) -> (serde_json::Value, String) {
    let (mut json, mut text) =
        (report::to_json(backup.manifest()), report::to_text(backup.manifest()));
    json["key"] = json!(key.map(MasterKey::name));
    text.extend(
        key.map(|key| format!("It is encrypted and signed with the master key {}.\n", key.name())),
    );
    (json, text)
}

/// Gives a finished backup its name, or writes it to standard output.
fn deliver(
    draft: Draft,
    path: &Path,
    is_json: bool,
    (json, text): (&serde_json::Value, &str),
) -> anyhow::Result<()> {
    if path == STREAM {
        let mut file = draft.file()?;
        drop(draft);
        file.rewind()?;
        std::io::copy(&mut Watched(file), &mut std::io::stdout())
            .and_then(|_| std::io::stdout().flush())?;
        eprint!(
            "{}",
            if is_json { format!("{json}\n") } else { format!("wrote a verified backup\n{text}") }
        );
        return Ok(());
    }
    draft.publish()?;
    print(is_json, json, &format!("wrote and verified {}\n{text}", path.display()))
}

/// A backup records the size of the machines, which only the nodes of a remote cluster know.
fn with_sizes(mut description: Description) -> anyhow::Result<Description> {
    if remote::current().is_some() {
        let node = description.node_numbers().find(|node| super::is_running(*node));
        let machine = remote::machine::of(&description, node.context("no node answers")?)?;
        description.memory_mib = restoring::memory_mib(machine.memory_bytes)
            .clamp(up::MEMORY_MIB_MIN, up::MEMORY_MIB_MAX);
        description.disk_mib =
            to_mib(machine.disk_sectors.saturating_mul(block::SECTOR_BYTES as u64))
                .clamp(up::DISK_MIB_MIN, up::DISK_MIB_MAX);
    }
    Ok(description)
}

fn to_mib(bytes: u64) -> u32 {
    bytes.div_ceil(1 << 20).try_into().unwrap_or(u32::MAX)
}

/// Checks a backup, and prints what it contains.
///
/// # Errors
/// If it is damaged.
pub fn verify(path: &Path, key: Option<&Path>, is_json: bool) -> anyhow::Result<()> {
    let (backup, key) = open_path(path, key)?;
    let (mut json, text) = describe(&backup, key.as_ref());
    json["file"] = json!(path.to_string_lossy());
    print(is_json, &json, &format!("{} is intact\n{text}", path.display()))
}

/// Creates a cluster from a backup, or fills a remote one, and compares the two. `path` must be absolute, or
/// `-` for standard input.
///
/// # Errors
/// If the cluster exists, or the backup is damaged or does not fit.
pub fn restore(
    folder: &Folder,
    (path, key): (&Path, Option<&Path>),
    options: Options,
    is_json: bool,
) -> anyhow::Result<()> {
    let (backup, restored) = match remote::current() {
        Some(_) => {
            anyhow::ensure!(
                options == Options::default(),
                "the options of 'up' do not apply to a remote cluster"
            );
            let ((mut backup, key), description) = (open_path(path, key)?, super::enter(folder)?);
            interrupt::watch()?;
            let restored = filling::fill(&description, &mut backup, key.as_ref())?;
            (backup, restored)
        }
        None => create(folder, (path, key), options)?,
    };
    let (json, text) = restored.report(backup.manifest());
    let contents = report::to_text(backup.manifest());
    print(is_json, &json, &format!("restored and verified {}\n{contents}\n{text}", path.display()))
}

fn create(
    folder: &Folder,
    (path, key): (&Path, Option<&Path>),
    options: Options,
) -> anyhow::Result<(Opened, restoring::Restored)> {
    up::check(&options).map_err(anyhow::Error::msg)?;
    restoring::check_vacant(folder, |name| {
        script::on_cluster(name, &format!("restore {}", report::word(path)))
    })?;
    let (mut backup, key) = open_path(path, key)?;
    let plan = restoring::Plan::new(&backup, options, key)?;
    super::build_image(&plan.options)?;
    interrupt::watch()?;
    let restored = restoring::create(folder, &mut backup, &plan)?;
    Ok((backup, restored))
}

/// A copy of standard input, because a backup is read more than once. `/tmp` may be too small for it.
fn spool() -> anyhow::Result<File> {
    anyhow::ensure!(
        !std::io::stdin().is_terminal(),
        "it is a terminal; pipe a backup into this command"
    );
    let mut file = files::scratch_in_state()?;
    files::announce("reading the backup");
    std::io::copy(&mut std::io::stdin(), &mut Watched(file.try_clone()?))?;
    file.rewind()?;
    Ok(file)
}

fn open_path(path: &Path, key: Option<&Path>) -> anyhow::Result<(Opened, Option<MasterKey>)> {
    let open = |file| encryption::unseal(file, key).and_then(|(file, key)| Ok((open(file)?, key)));
    if path == STREAM {
        return spool().and_then(open).context("standard input");
    }
    let name = || format!("{}", path.display());
    // A pipe would block here, and cannot be read twice.
    anyhow::ensure!(
        path.metadata().with_context(name)?.is_file(),
        "{}: not a file; to read a pipe, name the file -",
        name()
    );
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
