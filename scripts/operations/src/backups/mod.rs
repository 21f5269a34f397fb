//! `backup`, `restore` and `recover`. The crate `backup` knows the formats; this module finds the disks and
//! runs the machines.

mod collecting;
mod comparing;
mod continuity;
pub mod disk_file;
mod encryption;
mod files;
mod filling;
mod in_place;
pub mod ledgers;
mod losses;
mod recovering;
mod remains;
mod replacing;
mod restoring;
mod resuming;
mod rewriting;
mod settings;
mod summary;
mod survey;

use std::fs::File;
use std::io::{BufWriter, IsTerminal, Seek, Write};
use std::path::Path;

use anyhow::Context;
use api::activity::{self, Watched};
use api::folder::Folder;
use api::{Cluster, master_key};
use backup::MasterKey;
use hostkit::file::Draft;
use hostkit::state_dir::StateDir;
use hostkit::{interrupt, script};
use launcher::creation::{self, Options};
use nix::fcntl::{Flock, FlockArg};
use remote::Remote;
use serde_json::{Value, json};

use crate::{Location, Target};
use collecting::Collected;
pub use continuity::Continuity;
pub use encryption::Protection;
use encryption::{Encryption, KeySources, Unsealed};
use files::Opened;
pub use in_place::{Consent, restore_in_place};
pub use recovering::{Recover, recover};
use restoring::Restored;
pub use restoring::memory_for;

/// The path that stands for standard input or output.
const STREAM: &str = "-";

/// A backup that is to be read.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The absolute path of the backup, or `-` for standard input.
    pub path: &'a Path,
    /// The absolute path of the master key with which the backup must be signed.
    pub key: Option<&'a Path>,
}

/// What to do with a backup that lacks something because it is on no disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IfIncomplete {
    /// Write no backup, and fail.
    Refuse,
    /// Write all the rest.
    Write,
}

/// The result of a command in both of its forms.
struct Output {
    json: Value,
    text: String,
}

impl Output {
    fn print(&self, is_json: bool) -> anyhow::Result<()> {
        match is_json {
            true => writeln!(std::io::stdout(), "{}", self.json)?,
            false => write!(std::io::stdout(), "{}", self.text)?,
        }
        Ok(())
    }
}

/// A backup that has been verified.
struct Verified {
    backup: Opened,
    /// The key with which the backup is encrypted and signed, if it is.
    key: Option<MasterKey>,
}

/// What a backup contains. `key` is the name of the master key that opens it, if it is encrypted.
fn describe(backup: &Opened, key: Option<String>, path: &Path) -> Output {
    let mut json = summary::to_json(backup.manifest());
    let mut text = summary::to_text(backup.manifest());
    json["key"] = json!(key);
    json["file"] = json!(path.to_string_lossy());
    if let Some(key) = key {
        text += &format!("It is encrypted and signed with the master key {key}.\n");
    }
    Output { json, text }
}

/// A backup that is verified, and has yet to get its name.
struct Unfinished<'a> {
    backup: &'a Opened,
    /// The file of `backup`.
    plain: File,
    draft: &'a Draft,
    path: &'a Path,
}

impl Unfinished<'_> {
    /// Completes the draft, and describes it. With encryption, the draft gets the encrypted form of `plain`.
    /// Without, it must have the content of `plain` already.
    fn finish(
        self,
        state: &StateDir,
        encryption: Option<Encryption<'_>>,
    ) -> anyhow::Result<Output> {
        let Unfinished { backup, plain, draft, path } = self;
        let name = || format!("{}", path.display());
        let mut output = describe(backup, encryption.as_ref().map(Encryption::key_name), path);
        if let Some(Encryption::Master(key)) = &encryption {
            let kept = master_key::keep(state, key)?;
            output.json["key_file"] = json!(kept.to_string_lossy());
            output.text += &format!(
                "\nOnly {} opens it. Keep a copy of that file on another computer.\n",
                kept.display()
            );
        }
        if let Some(encryption) = encryption {
            encryption.seal(plain, draft.file()?).with_context(name)?;
        }
        draft.file()?.sync_all().with_context(name)?;
        Ok(output)
    }
}

/// Writes and verifies a backup of a running cluster. `path` must be absolute, or `-` for standard output;
/// the report then goes to standard error.
///
/// # Errors
/// If no majority answers, or the backup would be incomplete and that is refused.
pub fn back_up(
    target: &Target,
    path: &Path,
    protection: &Protection,
    if_incomplete: IfIncomplete,
    is_json: bool,
) -> anyhow::Result<()> {
    let is_stream = path == STREAM;
    anyhow::ensure!(
        !(is_stream && std::io::stdout().is_terminal()),
        "a backup is not written to a terminal; name a file, or pipe it into a program"
    );
    let cluster = &*target.open()?;
    let folder = cluster.folder();
    let size = cluster.machine_size()?;
    // Not the cluster's lock: a long backup must not keep anybody from starting a node.
    let _lock =
        Flock::lock(File::create(folder.join("backup.lock"))?, FlockArg::LockExclusiveNonblock)
            .ok()
            .context("another backup of this cluster is being made; retry when it has finished")?;
    interrupt::watch()?;
    let name = || format!("{}", path.display());
    let draft =
        if is_stream { Draft::beside(&folder.join("stream"))? } else { files::draft(path)? };
    let Collected { mut collector, mut warnings } = collecting::from_running(cluster, size)?;
    if protection.is_key_lost {
        let dropped = collector.forget_master_key();
        warnings.extend(
            dropped.iter().map(|it| format!("the backup lacks {it}, which needs the old key")),
        );
    }
    let encryption = protection.choose(cluster, collector.state())?;
    let plain = if encryption.is_some() { folder.scratch()? } else { draft.file()? };
    activity::announce("writing the backup");
    let written = collector.write(BufWriter::new(Watched(plain.try_clone()?)));
    let missing = written.with_context(name)?.missing;
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    anyhow::ensure!(
        missing.is_empty() || if_incomplete == IfIncomplete::Write,
        "no backup was written, because it would lack:\n{}Start the nodes whose disks could not be read, if \
         there are any. To back up all the rest, run '{}'",
        summary::list(&missing),
        cluster.command(&format!("backup {} --force", script::word(path)))
    );
    let backup =
        files::open(plain.try_clone()?).context("the backup does not verify, and was deleted")?;
    let unfinished = Unfinished { backup: &backup, plain, draft: &draft, path };
    let mut output = unfinished.finish(folder.state_dir(), encryption)?;
    output.json["warnings"] = json!(warnings);
    deliver(draft, path, output, is_json)?;
    if missing.is_empty() {
        record(cluster);
    }
    Ok(())
}

/// Tells the cluster that it has a backup. Older images refuse that, and have no metric for it.
fn record(cluster: &dyn Cluster) {
    if let Err(error) = api::ask(cluster, "/v1/backups/latest", Some("")) {
        eprintln!(
            "warning: the backup is complete, but the cluster has not recorded its date: {error:#}"
        );
    }
}

/// Gives a finished backup its name, or writes it to standard output.
fn deliver(
    draft: Draft,
    path: &Path,
    Output { json, text }: Output,
    is_json: bool,
) -> anyhow::Result<()> {
    if path != STREAM {
        draft.publish()?;
        let text = format!("wrote and verified {}\n{text}", path.display());
        return Output { json, text }.print(is_json);
    }
    let mut file = draft.file()?;
    drop(draft);
    file.rewind()?;
    std::io::copy(&mut Watched(file), &mut std::io::stdout())?;
    std::io::stdout().flush()?;
    match is_json {
        true => eprintln!("{json}"),
        false => eprint!("wrote a verified backup\n{text}"),
    }
    Ok(())
}

/// Checks a backup, and prints what it contains.
///
/// # Errors
/// If it is damaged.
pub fn verify(state: &StateDir, source: Source<'_>, is_json: bool) -> anyhow::Result<()> {
    let Verified { backup, key } = source.open(state, None)?;
    let Output { json, text } = describe(&backup, key.as_ref().map(MasterKey::name), source.path);
    Output { json, text: format!("{} is intact\n{text}", source.path.display()) }.print(is_json)
}

/// Creates a cluster from a backup, and compares the two. Machines cannot be created elsewhere, so for a
/// remote cluster the backup is written to the empty nodes that exist.
///
/// # Errors
/// If the local cluster exists or the remote one has data, or if the backup is damaged or does not fit.
pub fn restore(
    target: &Target,
    source: Source<'_>,
    options: Options,
    continuity: Continuity,
    is_json: bool,
) -> anyhow::Result<()> {
    let output = match target.location() {
        Location::Local(folder) => create(folder, source, options, continuity)?,
        Location::Remote(locator) => fill(&locator.connect()?, source, &options, &continuity)?,
    };
    output.print(is_json)
}

fn create(
    folder: &Folder,
    source: Source<'_>,
    options: Options,
    continuity: Continuity,
) -> anyhow::Result<Output> {
    let state = folder.state_dir();
    creation::check(&options).map_err(anyhow::Error::msg)?;
    restoring::check_vacant(folder, |name| {
        state.command_for(name, &format!("restore {}", script::word(source.path)))
    })?;
    let Verified { mut backup, key } = source.open(state, None)?;
    let plan = restoring::Plan::new(&backup, options, key, continuity)?;
    creation::prepare_host(state, &plan.options)?;
    interrupt::watch()?;
    let restored = restoring::create(folder, &mut backup, &plan)?;
    Ok(source.report(&backup, &restored))
}

fn fill(
    cluster: &Remote,
    source: Source<'_>,
    options: &Options,
    continuity: &Continuity,
) -> anyhow::Result<Output> {
    anyhow::ensure!(
        *options == Options::default(),
        "the options of 'up' do not apply to a remote cluster"
    );
    let Verified { mut backup, key } =
        source.open(cluster.folder().state_dir(), cluster.master_key()?)?;
    interrupt::watch()?;
    let restored = filling::fill(cluster, &mut backup, key.as_ref(), continuity)?;
    Ok(source.report(&backup, &restored))
}

impl Source<'_> {
    /// Decrypts and verifies the backup. `of_cluster` is tried besides the keys that were kept.
    fn open(self, state: &StateDir, of_cluster: Option<MasterKey>) -> anyhow::Result<Verified> {
        let sources = KeySources { state, given: self.key, of_cluster };
        let verify = |file| {
            let Unsealed { file, key } =
                encryption::unseal(files::decompress(state, file)?, &sources)?;
            anyhow::Ok(Verified { backup: files::open(file)?, key })
        };
        if self.path == STREAM {
            return spool(state).and_then(verify).context("standard input");
        }
        let name = || format!("{}", self.path.display());
        // A pipe would block here, and cannot be read twice.
        anyhow::ensure!(
            self.path.metadata().with_context(name)?.is_file(),
            "{}: not a file; to read a pipe, name the file -",
            name()
        );
        verify(File::open(self.path).with_context(name)?).with_context(name)
    }

    /// Describes the backup, and the cluster into which it was restored.
    fn report(self, backup: &Opened, restored: &Restored) -> Output {
        let Output { json, text } = restored.report(backup.manifest());
        let contents = summary::to_text(backup.manifest());
        Output {
            json,
            text: format!("restored and verified {}\n{contents}\n{text}", self.path.display()),
        }
    }
}

/// A copy of standard input, because a backup is read more than once. `/tmp` may be too small for it.
fn spool(state: &StateDir) -> anyhow::Result<File> {
    anyhow::ensure!(
        !std::io::stdin().is_terminal(),
        "it is a terminal; pipe a backup into this command"
    );
    let mut file = files::scratch_in(state)?;
    activity::announce("reading the backup");
    std::io::copy(&mut std::io::stdin(), &mut Watched(file.try_clone()?))?;
    file.rewind()?;
    Ok(file)
}
