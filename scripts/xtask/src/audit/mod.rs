//! `scripts/audit`: verifies the ledger on a node's disk with the members' public keys. It needs no running
//! node and does not change the disk.

mod chain;
mod disk;
mod report;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use lexopt::prelude::*;

use crate::cluster::keys::Public;
use crate::cluster::launch::Progress;
use disk::Disk;

/// scripts/audit prints the same file, so that its help needs no build.
const HELP: &str = include_str!("help.txt");

/// Exit status if the command line is wrong or a file cannot be read.
const NOT_STARTED: u8 = 2;

/// The command line.
#[derive(Debug)]
struct Options {
    image: PathBuf,
    keys: PathBuf,
    is_json: bool,
}

/// Runs the audit that the command line describes.
///
/// # Errors
/// If the command line is wrong, or the result cannot be written.
pub fn main(arguments: Vec<OsString>) -> anyhow::Result<ExitCode> {
    let Some(options) = parse(arguments)? else {
        write!(std::io::stdout(), "{HELP}")?;
        return Ok(ExitCode::SUCCESS);
    };
    let audit = match prove(&options) {
        Ok(audit) => audit,
        Err(error) => {
            eprintln!("error: {error:#}");
            return Ok(ExitCode::from(NOT_STARTED));
        }
    };
    match options.is_json {
        true => writeln!(std::io::stdout(), "{}", report::to_json(&audit))?,
        false => write!(std::io::stdout(), "{}", report::to_text(&audit))?,
    }
    Ok(if audit.flaw.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn parse(arguments: Vec<OsString>) -> Result<Option<Options>, lexopt::Error> {
    let (mut image, mut keys, mut is_json) = (None, None, false);
    let mut parser = lexopt::Parser::from_args(arguments);
    while let Some(argument) = parser.next()? {
        match argument {
            Long("help") | Short('h') => return Ok(None),
            Long("json") => is_json = true,
            Long("keys") => keys = Some(PathBuf::from(parser.value()?)),
            Value(path) if image.is_none() => image = Some(PathBuf::from(path)),
            other => return Err(other.unexpected()),
        }
    }
    let image = image.ok_or("missing argument: DISK-IMAGE")?;
    let keys = keys.ok_or("missing option: --keys FILE")?;
    Ok(Some(Options { image, keys, is_json }))
}

fn prove(options: &Options) -> anyhow::Result<chain::Audit> {
    let keys = Public::read(&options.keys)?;
    let mut disk = Disk::open(&options.image)?;
    let mut progress = Progress::new();
    let audit = chain::audit(&mut disk, &keys, |proven, of| {
        progress.show(&format!("verified {} % of {of} records", proven * 100 / of.max(1)));
    });
    audit.with_context(|| format!("{}", options.image.display()))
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
    let audit = chain::audit(&mut Disk::open_anyway(image)?, keys, progress)?;
    Ok((audit.stored, audit.flaw.is_none()))
}
