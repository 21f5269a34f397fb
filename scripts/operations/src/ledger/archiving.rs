//! `archive`: copies the ledger into a file, verifies that file, and on request has the nodes drop what it
//! has.

use std::cmp::Reverse;
use std::fs::File;
use std::io::{BufReader, BufWriter, Write, stdout};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use api::cluster::SHELL_TIMEOUT;
use api::{Cluster, client};
use backup::{ArchiveWriter, Cut, verify_archive};
use hostkit::file::{self, Draft};
use hostkit::interrupt;
use hostkit::progress::Progress;
use serde_json::{Value, json};

use super::shelf::Shelf;
use crate::Target;

/// How long a node may be unable to answer, and the replicas may show no progress.
const BUSY_MAX: Duration = Duration::from_secs(5);
const NO_PROGRESS_MAX: Duration = Duration::from_secs(60);
/// The consent is renewed well before it ends.
const RENEW_EVERY: Duration = Duration::from_secs(5);
/// How long the other replicas may take after the first has pruned.
const STRAGGLERS_MAX: Duration = Duration::from_secs(5);

/// The arguments of `archive`.
#[derive(Debug, clap::Args)]
pub struct Archive {
    /// The folder for the archives of this ledger
    #[arg(value_name = "DIR", value_parser = hostkit::arguments::absolute_path())]
    folder: PathBuf,
    /// Then delete the archived entries from the nodes, for good
    #[arg(long)]
    prune: bool,
    /// With --prune: leave at least the last N entries on the nodes
    #[arg(long, value_name = "N", requires = "prune")]
    keep: Option<u64>,
    /// With --prune: where readers of a pruned entry are told to look (default: the folder)
    #[arg(long, value_name = "TEXT", requires = "prune")]
    place: Option<String>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

/// An archive that is verified and durable.
struct Written {
    positions: RangeInclusive<u64>,
    /// The last block in it that may be pruned.
    cut: Option<Cut>,
}

/// Archives the stored entries of the ledger.
///
/// # Errors
/// If no replica delivers a valid copy, it cannot be written, or no quorum agrees to prune.
pub fn archive(target: &Target, arguments: &Archive) -> anyhow::Result<()> {
    let cluster = &*target.open()?;
    let shelf = Shelf::open(cluster, &arguments.folder)?;
    let replicas = running_replicas(cluster);
    let (_, latest) = replicas.first().context("no replica of the ledger answers")?;
    ensure!(!latest["pruned"].is_null(), "the nodes are too old for this; upgrade them first");
    let mut stable = Vec::from_iter(replicas.iter().map(|(_, it)| number(it, "low_watermark")));
    stable.sort_by_key(|block| Reverse(*block));
    let stable = stable.get((number(latest, "quorum") as usize).saturating_sub(1)).copied();
    let keep = arguments.keep.unwrap_or(0).max(1);
    let may_prune = |cut: &Cut| {
        Some(cut.block) <= stable && cut.entries.saturating_add(keep) <= number(latest, "entries")
    };

    interrupt::watch()?;
    shelf.create()?;
    let Written { positions, cut } = copy_from_any(cluster, &replicas, &shelf, &may_prune)?;
    let path = (!positions.is_empty()).then(|| shelf.path(&positions));
    let mut pruned = positions.start() - 1;
    let tell = |text: String| if arguments.is_json { Ok(()) } else { writeln!(stdout(), "{text}") };
    tell(match &path {
        Some(path) => {
            format!("{}: entries {} to {}, verified", path.display(), pruned + 1, positions.end())
        }
        None => "the ledger has no entries".into(),
    })?;
    if arguments.prune {
        ensure!(
            stable.is_some(),
            "nothing was pruned: the ledger has no quorum of running replicas"
        );
        if let Some(cut) = cut.filter(|cut| cut.entries > pruned) {
            let place =
                arguments.place.clone().unwrap_or_else(|| shelf.folder.display().to_string());
            prune(cluster, cut, &place)
                .context("the archive is complete, but the pruning is not")?;
            pruned = cut.entries;
        }
        tell(match pruned >= *positions.start() {
            true => format!("the nodes have pruned the entries up to {pruned}"),
            false => "nothing was pruned: all stored entries are too recent".into(),
        })?;
    }
    if arguments.is_json {
        let (first, last) =
            (path.as_ref().map(|_| positions.start()), path.as_ref().map(|_| positions.end()));
        writeln!(
            stdout(),
            "{}",
            json!({ "file": path, "first": first, "last": last, "pruned": pruned })
        )?;
    }
    Ok(())
}

/// The replicas that answer, each with its status. Those that are furthest come first.
pub(super) fn running_replicas(cluster: &dyn Cluster) -> Vec<(u16, Value)> {
    let nodes = cluster.nodes().filter(|node| cluster.description().has_key(*node));
    let ask = |node| Some((node, client::page(cluster, node, "/v1/ledger").ok()?));
    let mut replicas = Vec::from_iter(nodes.filter_map(ask).filter(|(_, it)| it["view"].is_u64()));
    replicas.sort_by_key(|(_, status)| Reverse(number(status, "number")));
    replicas
}

pub(super) fn number(status: &Value, field: &str) -> u64 {
    status[field].as_u64().unwrap_or(0)
}

/// Gets a document from a node, and asks again for a while if the node is busy.
pub(super) fn ask(
    cluster: &dyn Cluster,
    node: u16,
    path: &str,
    patience: Duration,
) -> anyhow::Result<Value> {
    let mut progress = Progress::new();
    loop {
        let reply = client::request(cluster, cluster.http(node), path, None, SHELL_TIMEOUT)?;
        if reply.status != 503 || progress.elapsed() > patience {
            return Ok(reply.into_success()?.parse()?);
        }
        progress.pause(&format!("node {node}: {}", reply.text.trim_end()))?;
    }
}

fn copy_from_any(
    cluster: &dyn Cluster,
    replicas: &[(u16, Value)],
    shelf: &Shelf,
    may_prune: &dyn Fn(&Cut) -> bool,
) -> anyhow::Result<Written> {
    let mut failures = String::new();
    for (node, status) in replicas {
        let draft = Draft::beside(&shelf.path(&(0..=0)))
            .with_context(|| shelf.folder.display().to_string())?;
        let copied = copy(cluster, *node, number(status, "number"), draft.file()?);
        match copied.and_then(|()| verify(shelf, draft.path(), may_prune)) {
            Ok(written) => return publish(shelf, &draft, &written.positions).map(|()| written),
            Err(error) => failures += &format!("\n  node {node}: {error:#}"),
        }
        interrupt::check()?;
    }
    bail!("no archive was written, and nothing was pruned:{failures}")
}

/// Writes the stored blocks of a node to a file, at least up to the block `last`.
fn copy(cluster: &dyn Cluster, node: u16, last: u64, file: File) -> anyhow::Result<()> {
    let mut progress = Progress::new();
    let mut out = BufWriter::new(&file);
    let mut writer =
        ArchiveWriter::new(&mut out, &ask(cluster, node, "/v1/ledger/pruned", BUSY_MAX)?)?;
    let first = writer.next_block();
    while writer.next_block() <= last {
        interrupt::check()?;
        let next = writer.next_block();
        progress.show(&format!(
            "copied {} % of the ledger",
            10 * (next - first) / (last - first + 1) * 10
        ));
        writer.add(&ask(cluster, node, &format!("/v1/ledger/blocks?from={next}"), BUSY_MAX)?)?;
    }
    out.flush()?;
    Ok(file.sync_all()?)
}

fn verify(shelf: &Shelf, path: &Path, may_prune: &dyn Fn(&Cut) -> bool) -> anyhow::Result<Written> {
    let mut progress = Progress::new();
    let (mut last, mut cut) = (0, None);
    let start = verify_archive(&shelf.keys, BufReader::new(File::open(path)?), |end| {
        progress.show(&format!("verified up to block {}", end.block / 5_000 * 5_000));
        last = end.entries;
        cut = Some(end).filter(may_prune).or(cut);
        interrupt::check()
    })?;
    Ok(Written { positions: start.entries + 1..=last, cut })
}

/// Names a verified archive. It replaces those that it has only extended.
fn publish(shelf: &Shelf, draft: &Draft, positions: &RangeInclusive<u64>) -> anyhow::Result<()> {
    if positions.is_empty() {
        return Ok(());
    }
    file::rename(draft.path(), &shelf.path(positions))?;
    let mut others = shelf.archives()?;
    others.retain(|it| it.start() == positions.start() && it.end() < positions.end());
    others.iter().try_for_each(|it| file::remove_if_present(&shelf.path(it)))
}

/// Gives the owner's consent to the running replicas, until they have pruned.
fn prune(cluster: &dyn Cluster, cut: Cut, place: &str) -> anyhow::Result<()> {
    let route = format!("ledger/prune?block={}&head={}", cut.block, cut.head);
    let mut progress = Progress::new();
    let (mut renew_at, mut state, mut changed_at) = (Duration::ZERO, String::new(), Duration::ZERO);
    let mut decided_at = None;
    loop {
        let mut replicas = running_replicas(cluster);
        let count = replicas.len();
        replicas.retain(|(_, status)| number(status, "pruned") < cut.entries);
        let now = progress.elapsed();
        if replicas.len() < count {
            // The others follow by themselves.
            if replicas.is_empty() || now > *decided_at.get_or_insert(now) + STRAGGLERS_MAX {
                return Ok(());
            }
        } else if now >= renew_at {
            renew_at = now + RENEW_EVERY;
            let tell = |(node, _): &(u16, Value)| {
                remote::machine::post::<Value>(cluster, *node, &route, place.as_bytes())
            };
            let failures = Vec::from_iter(replicas.iter().filter_map(|it| tell(it).err()));
            if let Some(error) = failures.into_iter().nth(count.saturating_sub(1)) {
                return Err(error);
            }
        }
        let states = replicas
            .iter()
            .filter_map(|(node, it)| Some(format!("node {node}: {}", it["pruning"].as_str()?)));
        let latest = Vec::from_iter(states).join("; ");
        if latest != state {
            state = latest;
            changed_at = now;
        }
        ensure!(
            now - changed_at < NO_PROGRESS_MAX,
            "no quorum of the replicas has agreed. {state}"
        );
        progress.pause("the replicas are comparing the archive with their disks")?;
    }
}
