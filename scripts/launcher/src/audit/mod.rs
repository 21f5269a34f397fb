//! `coterie audit`: verifies the ledger on a node's disk with the members' public keys. It needs no running
//! node and does not change the disk.

mod chain;
mod disk;
mod earlier;
mod report;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use backup::ARCHIVE_MAGIC;
use lexopt::prelude::*;

use crate::cluster::backup::ledgers;
use crate::cluster::keys::Public;
use crate::cluster::launch::Progress;
use disk::Disk;

/// scripts/audit prints the same file, so that its help needs no build.
pub(crate) const HELP: &str = include_str!("help.txt");

/// Exit status if the command line is wrong or a file cannot be read.
const NOT_STARTED: u8 = 2;

/// The command line.
#[derive(Debug)]
struct Options {
    image: PathBuf,
    keys: PathBuf,
    /// The position of the entry to print.
    entry: Option<u64>,
    /// The folder with earlier ledgers.
    earlier: Option<PathBuf>,
    is_json: bool,
}

/// Runs the audit that the command line describes.
///
/// # Errors
/// If the command line is wrong, or the result cannot be written.
pub fn main(arguments: Vec<OsString>) -> anyhow::Result<ExitCode> {
    let Some(options) = parse(arguments)? else {
        write!(std::io::stdout(), "{}", crate::script::help("audit", HELP))?;
        return Ok(ExitCode::SUCCESS);
    };
    let audit = match prove(&options) {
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
        true => writeln!(std::io::stdout(), "{}", report::to_json(&audit))?,
        false => write!(std::io::stdout(), "{}", report::to_text(&audit))?,
    }
    Ok(if audit.flaw.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// An entry counts if the chain is valid up to it.
fn print_entry(audit: &chain::Audit, position: u64) -> anyhow::Result<ExitCode> {
    let entries = audit.chain.entries;
    match (&audit.proof, &audit.flaw) {
        (Some(proof), _) => writeln!(std::io::stdout(), "{proof}")?,
        (None, _) if (1..=entries).contains(&position) => {
            anyhow::bail!("entry {position} is not here: a verified state replaces its block")
        }
        (None, Some(_)) => anyhow::bail!("{}", report::to_text(audit).trim_end()),
        (None, None) => anyhow::bail!("there is no entry {position}; the ledger has {entries}"),
    }
    Ok(ExitCode::SUCCESS)
}

fn parse(arguments: Vec<OsString>) -> Result<Option<Options>, lexopt::Error> {
    let (mut image, mut keys, mut is_json) = (None, None, false);
    let (mut entry, mut earlier) = (None, None);
    let mut parser = lexopt::Parser::from_args(arguments);
    while let Some(argument) = parser.next()? {
        match argument {
            Long("help") | Short('h') => return Ok(None),
            Long("json") => is_json = true,
            Long("keys") => keys = Some(PathBuf::from(parser.value()?)),
            Long("entry") => entry = Some(parser.value()?.parse()?),
            Long("earlier") => earlier = Some(PathBuf::from(parser.value()?)),
            Value(path) if image.is_none() => image = Some(PathBuf::from(path)),
            other => return Err(other.unexpected()),
        }
    }
    let image = image.ok_or("missing argument: DISK-IMAGE")?;
    let keys = keys.ok_or("missing option: --keys FILE")?;
    Ok(Some(Options { image, keys, entry, earlier, is_json }))
}

fn prove(options: &Options) -> anyhow::Result<chain::Audit> {
    let keys = Public::read(&options.keys)?;
    let mut audit = prove_one(options, &keys)?;
    if options.entry.is_none() {
        earlier::follow(&mut audit, &folder_of_earlier(options)?)?;
    }
    Ok(audit)
}

fn prove_one(options: &Options, keys: &Public) -> anyhow::Result<chain::Audit> {
    let name = || format!("{}", options.image.display());
    let mut disk = Disk::open(&options.image)?;
    let (mut file, mut start) = (File::open(&options.image).with_context(name)?, Vec::new());
    Read::by_ref(&mut file)
        .take(ARCHIVE_MAGIC.len() as u64)
        .read_to_end(&mut start)
        .with_context(name)?;
    if start == ARCHIVE_MAGIC {
        return earlier::audit_file(start.chain(file), &keys.to_keys(), options.entry);
    }
    let mut progress = Progress::new();
    let audit = chain::audit(&mut disk, keys, options.entry, |proven, of| {
        progress.show(&format!("verified {} % of {of} records", proven * 100 / of.max(1)));
    });
    audit.with_context(name)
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

/// The positions of the verified entries on a disk, and whether all of it could be verified.
///
/// # Errors
/// If it cannot be read.
pub(crate) fn stored(
    image: &std::path::Path,
    keys: &Public,
    progress: impl FnMut(u64, u64),
) -> anyhow::Result<(Vec<std::ops::Range<u64>>, bool)> {
    let audit = chain::audit(&mut Disk::open_anyway(image)?, keys, None, progress)?;
    Ok((audit.stored, audit.flaw.is_none()))
}
