//! `coterie audit`: verifies the ledger on a node's disk with the members' public keys. It needs no running
//! node and does not change the disk.

use std::fs::File;
use std::io::{Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use api::keys;
use backup::audit::{self, Audit, Earlier, Flaw, audit_disk, audit_file};
use backup::{ARCHIVE_MAGIC, Keys};
use hostkit::progress::Progress;
use hostkit::state_dir::StateDir;
use operations::backups::{disk_file, ledgers};

/// Exit status if the command line is wrong or a file cannot be read.
const NOT_STARTED: u8 = 2;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The disk of a stopped machine, such as ~/.local/state/coterie/NAME/node-1/disk.img, an archive, or an
    /// old ledger of a restored cluster, such as NAME/ledgers/1/entries; it is not changed
    #[arg(value_name = "DISK-IMAGE")]
    image: PathBuf,
    /// The public keys of the members, such as NAME/keys/public or NAME/ledgers/1/public
    #[arg(long, value_name = "FILE")]
    keys: PathBuf,
    /// Print this entry with its certificate, as JSON, in place of the result
    #[arg(long, value_name = "POSITION")]
    entry: Option<u64>,
    /// The folder with earlier ledgers (default: NAME/ledgers, found from the keys)
    #[arg(long, value_name = "DIR")]
    earlier: Option<PathBuf>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

pub(crate) fn run(state: &StateDir, options: &Options) -> anyhow::Result<ExitCode> {
    let audit = match verify(state, options) {
        Ok(audit) => audit,
        Err(error) => {
            eprintln!("error: {error:#}");
            return Ok(ExitCode::from(NOT_STARTED));
        }
    };
    if let Some(position) = options.entry {
        return print_entry(&audit, position);
    }
    match options.is_json {
        true => writeln!(std::io::stdout(), "{}", audit::to_json(&audit))?,
        false => write!(std::io::stdout(), "{}", audit::to_text(&audit))?,
    }
    Ok(if audit.flaw.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// An entry counts if the chain is valid up to it.
fn print_entry(audit: &Audit, position: u64) -> anyhow::Result<ExitCode> {
    let entries = audit.chain.entries;
    match (&audit.proof, &audit.flaw) {
        (Some(proof), _) => writeln!(std::io::stdout(), "{proof}")?,
        (None, _) if (1..=audit.pruned()).contains(&position) => {
            anyhow::bail!(
                "entry {position} is not here: it is pruned, so look in an earlier archive"
            )
        }
        (None, _) if (1..=entries).contains(&position) => {
            anyhow::bail!("entry {position} is not here: a verified state replaces its block")
        }
        (None, Some(_)) => anyhow::bail!("{}", audit::to_text(audit).trim_end()),
        (None, None) => anyhow::bail!("there is no entry {position}; the ledger has {entries}"),
    }
    Ok(ExitCode::SUCCESS)
}

fn verify(state: &StateDir, options: &Options) -> anyhow::Result<Audit> {
    let keys = keys::read_public(&options.keys)?;
    let mut audit =
        verify_one(state, options, &keys).with_context(|| options.image.display().to_string())?;
    if options.entry.is_none() {
        follow(&mut audit, &folder_of_earlier(options)?)?;
    }
    Ok(audit)
}

fn verify_one(state: &StateDir, options: &Options, keys: &Keys) -> anyhow::Result<Audit> {
    let mut file = File::open(&options.image)?;
    let mut start = Vec::new();
    (&file).take(ARCHIVE_MAGIC.len() as u64).read_to_end(&mut start)?;
    file.rewind()?;
    if start == ARCHIVE_MAGIC {
        return Ok(audit_file(&mut file, keys, options.entry));
    }
    let disk = disk_file::open(state, &options.image)?;
    let mut progress = Progress::new();
    Ok(audit_disk(&disk, keys, options.entry, &mut |done, of| {
        progress.show(&format!("verified {} % of {of} records", done * 100 / of.max(1)));
    })?)
}

/// Follows the references back from an audited ledger, as far as their files are in this folder.
///
/// # Errors
/// If a file there cannot be read.
fn follow(audit: &mut Audit, folder: &Path) -> anyhow::Result<()> {
    let mut files = ledgers::all(folder);
    let mut next = audit.summary.as_ref().and_then(|summary| summary.previous.clone());
    while let Some(link) = next.take() {
        let mut is_verified = false;
        // Each file is used once, so references in a circle end.
        while let Some(candidate) = files.pop() {
            let (keys, mut file) = candidate.open()?;
            if keys.cluster.to_string() != link.cluster {
                continue;
            }
            let Audit { flaw, summary, .. } = audit_file(&mut file, &keys, None);
            let summary = summary.filter(|summary| summary.end == link);
            let problem = flaw.map(|flaw| flaw.reason).or_else(|| {
                summary.is_none().then(|| "it does not end as the next ledger says".into())
            });
            let path = candidate.entries.display();
            let flaw = problem.map(|it| Flaw::of_all(format!("the earlier ledger {path}: {it}")));
            is_verified = flaw.is_none();
            audit.flaw = audit.flaw.take().or(flaw);
            next = summary.and_then(|summary| summary.previous);
            break;
        }
        audit.earlier.push(Earlier { link, is_verified });
    }
    Ok(())
}

/// Keys are in `keys/public` or `ledgers/N/public` of a cluster's folder.
fn folder_of_earlier(options: &Options) -> anyhow::Result<PathBuf> {
    if let Some(folder) = &options.earlier {
        anyhow::ensure!(folder.is_dir(), "{}: no such folder", folder.display());
        return Ok(folder.clone());
    }
    let keys = std::fs::canonicalize(&options.keys).unwrap_or_default();
    let above = keys.ancestors().nth(2).unwrap_or(&keys);
    let inside = above.join(ledgers::FOLDER);
    Ok(if inside.is_dir() || !above.ends_with(ledgers::FOLDER) { inside } else { above.to_owned() })
}
