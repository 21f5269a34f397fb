//! `prove`: the compact proof of an entry against the current head, whether it is stored or pruned.

use std::fs::File;
use std::io::{BufReader, Write, stdout};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail};
use api::Cluster;
use backup::ArchiveProver;
use hostkit::progress::Progress;
use serde_json::Value;

use super::archiving::{ask, number, running_replicas};
use super::shelf::Shelf;
use crate::Target;

/// A node that has just started may have to index its ledger first.
const INDEXED_WITHIN: Duration = Duration::from_secs(120);

/// The arguments of `prove`.
#[derive(Debug, clap::Args)]
pub struct Prove {
    /// The position of the entry
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    position: u64,
    /// The folder of 'archive', which is needed if the entry is pruned. Repeat it for a ledger that was
    /// continued
    #[arg(long, value_name = "DIR", value_parser = hostkit::arguments::absolute_path())]
    archive: Vec<PathBuf>,
}

/// Prints the proof.
///
/// # Errors
/// If there is no such entry, an archive is missing or damaged, or no quorum signs the head.
pub fn prove(target: &Target, arguments: &Prove) -> anyhow::Result<()> {
    let cluster = &*target.open()?;
    let replicas = running_replicas(cluster);
    let (node, status) = replicas.first().context("no replica of the ledger answers")?;
    let (position, pruned) = (arguments.position, number(status, "pruned"));
    let proof = match &arguments.archive[..] {
        _ if position > pruned => {
            ask(cluster, *node, &format!("/v1/ledger?from={position}&limit=1"), INDEXED_WITHIN)?
        }
        [] => bail!(
            "entry {position} is pruned; add --archive DIR. The nodes name {}",
            status["archive"]
        ),
        folders => from_archives(cluster, *node, folders, position, pruned)?,
    };
    anyhow::ensure!(proof["entries"][0].is_object(), "there is no entry {position} yet");
    Ok(writeln!(stdout(), "{proof}")?)
}

fn from_archives(
    cluster: &dyn Cluster,
    node: u16,
    folders: &[PathBuf],
    position: u64,
    pruned: u64,
) -> anyhow::Result<Value> {
    // It is asked for first, because the node may prune more meanwhile.
    let later =
        ask(cluster, node, &format!("/v1/ledger/consistency?from={}", pruned + 1), INDEXED_WITHIN)?;
    let shelves =
        folders.iter().map(|folder| Shelf::read(folder)).collect::<anyhow::Result<Vec<_>>>()?;
    let mut archives = Vec::new();
    for shelf in &shelves {
        archives.extend(shelf.archives()?.into_iter().map(|positions| (positions, shelf)));
    }
    let mut prover = ArchiveProver::new(position, pruned);
    let mut progress = Progress::new();
    while let Some(wanted) = prover.wanted() {
        let found =
            archives.iter().filter(|it| it.0.contains(&wanted)).max_by_key(|it| it.0.start());
        let (positions, shelf) = found.with_context(|| {
            format!(
                "there is no archive with entry {wanted}; the proof needs {position} to {pruned}"
            )
        })?;
        let path = shelf.path(positions);
        progress.show(&format!("reading {}", path.display()));
        let file = File::open(&path).map_err(Into::into);
        let read = file.and_then(|it| prover.read(&shelf.keys, BufReader::new(it)));
        read.with_context(|| path.display().to_string())?;
    }
    prover.finish(&later)
}
