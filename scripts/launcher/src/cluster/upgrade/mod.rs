//! `upgrade`: replaces the image of a running cluster, one node at a time.
//!
//! Nodes with the new image hold back its formats until all have proved healthy. Up to then, the old image
//! can read every disk, and the same steps lead back to it.

mod formats;
mod record;
mod remote;
mod restart;

use std::collections::BTreeSet;
use std::fs;
use std::io::{Write, stdout};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use serde_json::json;

use super::containers::{DrainPolicy, drain};
use super::launch::{Progress, READY_TIMEOUT};
use super::state::{Description, Folder};
use super::{booted, membership};
use crate::arguments::{absolute_path, timeout};
use crate::{image, interrupt, script};
pub use record::HOLD_KEY;
use record::{Phase, Record};
pub(super) use record::{for_node, remove_unused_images};
use restart::{Before, Restarts};

/// The options of the command.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The image to boot (default: that of this command, or for a rollback the previous one)
    #[arg(long, value_name = "FILE", value_parser = absolute_path())]
    pub image: Option<PathBuf>,
    /// Do not enable the new formats yet, so that --rollback stays possible
    #[arg(long = "hold", conflicts_with = "is_rollback")]
    pub holds: bool,
    /// Return to the previous image
    #[arg(long = "rollback")]
    pub is_rollback: bool,
    /// Print the result as JSON
    #[arg(long = "json")]
    pub is_json: bool,
    /// Stop if a node is not healthy after this time (default 120)
    #[arg(long = "timeout", value_name = "SECONDS", value_parser = timeout())]
    pub timeout_s: Option<u64>,
    #[command(flatten)]
    pub(super) policy: DrainPolicy,
}

/// How the command has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Unchanged,
    Held,
    Upgraded,
    RolledBack,
}

/// What the command has done.
struct Report {
    outcome: Outcome,
    restarted: Vec<u16>,
    has_new_formats: bool,
}

/// Runs the command.
///
/// # Errors
/// If a node is not healthy, or does not come back. The cluster keeps serving, and the message says how to go
/// on or back.
pub fn run(folder: Folder, options: &Options) -> anyhow::Result<()> {
    let (folder, description) = super::change(folder)?;
    drain::end_after_restarts(&description);
    let timeout = options.timeout_s.map_or(READY_TIMEOUT, Duration::from_secs);
    let cluster = Restarts { description: &description, policy: options.policy, timeout };
    if super::remote::current().is_some() {
        return remote::run(&cluster, options)?.print(&description.name, options.is_json);
    }
    let mut upgrade = Upgrade { folder: &folder, cluster, options, restarted: Vec::new() };
    let result = if options.is_rollback { upgrade.back() } else { upgrade.forward() };
    let outcome = result.map_err(|error| match notice() {
        Some(notice) => anyhow::anyhow!("{error:#}\n{notice}"),
        None => error,
    })?;
    let record = Record::load()?.filter(|_| outcome != Outcome::Unchanged);
    let has_new_formats = record.is_some_and(|record| record.has_new_formats);
    Report { outcome, restarted: upgrade.restarted, has_new_formats }
        .print(&description.name, options.is_json)
}

/// What to do about an upgrade that is not finished, if there is one.
pub(super) fn notice() -> Option<String> {
    let record = Record::unfinished().ok()??;
    let on = script::on_this_cluster("upgrade");
    let back = match record.has_new_formats {
        true => String::new(),
        false => format!(", or go back with '{}'", script::on_this_cluster("upgrade --rollback")),
    };
    let nodes = membership::names(record.upgraded);
    Some(format!(
        "An upgrade is not finished ({nodes} with the new image). Finish it with '{on}'{back}"
    ))
}

/// Checks that no upgrade is in progress, before another command does what would prevent a rollback.
/// `action` says what that is.
///
/// # Errors
/// If one is.
pub fn check_finished(action: &str) -> anyhow::Result<()> {
    notice().map_or(Ok(()), |notice| anyhow::bail!("cannot {action} now.\n{notice}"))
}

struct Upgrade<'a> {
    folder: &'a Folder,
    cluster: Restarts<'a>,
    options: &'a Options,
    restarted: Vec<u16>,
}

impl Upgrade<'_> {
    fn forward(&mut self) -> anyhow::Result<Outcome> {
        let mut record = match (Record::unfinished()?, &self.options.image) {
            (Some(record), None) => record,
            (Some(record), Some(image)) if keep_checked(image)? == record.new => record,
            (Some(_), Some(_)) => anyhow::bail!("the last upgrade was to another image"),
            (None, Some(image)) => self.plan(image.clone())?,
            (None, None) => self.plan(image::prepare(false)?)?,
        };
        interrupt::watch()?;
        if record.phase == Phase::Done {
            self.adopt(&record.source, &record.new)?;
            return Ok(Outcome::Unchanged);
        }
        self.replace(&mut record, Direction::Forward)?;
        if self.options.holds && record.phase == Phase::Replacing {
            return Ok(Outcome::Held);
        }
        formats::enable(&self.cluster, &mut |are_new| {
            (record.phase, record.has_new_formats) =
                (Phase::Enabling, record.has_new_formats || are_new);
            record.save()
        })?;
        self.adopt(&record.source, &record.new)?;
        Record { phase: Phase::Done, ..record }.save()?;
        Ok(Outcome::Upgraded)
    }

    /// A new record, which is done already if all nodes run the image.
    fn plan(&self, source: PathBuf) -> anyhow::Result<Record> {
        let new = keep_checked(&source)?;
        anyhow::ensure!(
            image::knows_setting(&new, HOLD_KEY),
            "{} is damaged, or too old for a rolling upgrade; to undo an upgrade, use '{}'",
            source.display(),
            script::on_this_cluster("upgrade --rollback")
        );
        self.cluster.description.http.check(&source)?;
        self.cluster.check_all()?;
        let description = self.cluster.description;
        let runs_it = |node: &u16| booted::of(*node).is_some_and(|image| image == new);
        let (upgraded, others): (BTreeSet<_>, BTreeSet<_>) =
            description.node_numbers().partition(runs_it);
        let configured = || booted::keep(&description.image).ok().filter(|image| *image != new);
        let old = others.iter().find_map(|node| booted::of(*node)).or_else(configured);
        let phase = if others.is_empty() { Phase::Done } else { Phase::Replacing };
        if phase == Phase::Replacing {
            warn(description, old.is_some());
        }
        Ok(Record { phase, old, new, source, upgraded, has_new_formats: false })
    }

    fn back(&mut self) -> anyhow::Result<Outcome> {
        let description = self.cluster.description;
        let runs = |image: &Path| {
            description.node_numbers().any(|node| booted::of(node).is_some_and(|it| it == image))
        };
        let record =
            Record::load()?.filter(|record| record.phase != Phase::Done || runs(&record.new));
        let mut record = record.context("there is no upgrade to roll back")?;
        anyhow::ensure!(
            !record.has_new_formats,
            "the upgrade has enabled formats that the old image cannot read; only a backup from before \
             it leads back"
        );
        if let Some(image) = &self.options.image {
            record.old = Some(keep_checked(image)?);
        }
        let old = record.old.clone().with_context(|| {
            let command = script::on_this_cluster("upgrade --rollback --image FILE");
            format!("the cluster has no copy of its old image; name it with '{command}'")
        })?;
        description.http.check(&old)?;
        interrupt::watch()?;
        if record.phase != Phase::Replacing {
            (record.phase, record.upgraded) = (Phase::Replacing, description.nodes.clone());
        }
        self.revive(&mut record)?;
        self.replace(&mut record, Direction::Back)?;
        self.adopt(self.options.image.as_ref().unwrap_or(&description.image), &old)?;
        Record::remove()?;
        Ok(Outcome::RolledBack)
    }

    /// Returns the nodes that fail with the new image to the old one, all at once: one alone may not make a
    /// majority.
    fn revive(&mut self, record: &mut Record) -> anyhow::Result<()> {
        let nodes = record.upgraded.intersection(&self.cluster.description.nodes).copied();
        let failing: Vec<_> = nodes.filter(|node| self.cluster.problem(*node).is_some()).collect();
        let mut children = Vec::new();
        for node in failing {
            self.cluster.stop(node)?;
            record.upgraded.remove(&node);
            record.save()?;
            children.push((node, self.cluster.start(node)?));
        }
        for (node, child) in children {
            self.cluster.wait(node, child, Before::default())?;
            Direction::Back.note_restart(node, None);
            self.restarted.push(node);
        }
        Ok(())
    }

    /// Restarts the nodes that have the wrong image, the leader last.
    fn replace(&mut self, record: &mut Record, to: Direction) -> anyhow::Result<()> {
        let nodes = &self.cluster.description.nodes;
        loop {
            let is_done = |node: &u16| record.upgraded.contains(node) == (to == Direction::Forward);
            let (done, left): (Vec<u16>, Vec<u16>) = nodes.iter().copied().partition(is_done);
            let Some(first) = left.first() else { return Ok(()) };
            self.cluster.check_all()?;
            let node = *left.iter().find(|node| !self.cluster.leads(**node)).unwrap_or(first);
            let progress = Progress::new();
            let comeback = self.cluster.roll(node, done.first().copied(), &mut |before| {
                self.cluster.stop(node)?;
                to.record(record, node)?;
                Ok(self
                    .cluster
                    .start(node)
                    .and_then(|child| self.cluster.wait(node, child, before)))
            })?;
            if let Err(error) = comeback {
                // An interrupt leaves the node as it is.
                interrupt::check()?;
                return Err(self.undo(record, node, to, &error));
            }
            to.note_restart(node, Some(progress.elapsed()));
            self.restarted.push(node);
        }
    }

    /// Returns a node that has not come back to the image that it had, and describes both.
    fn undo(
        &self,
        record: &mut Record,
        node: u16,
        to: Direction,
        error: &anyhow::Error,
    ) -> anyhow::Error {
        let logs = script::on_this_cluster(&format!("logs {node}"));
        let failure = format!(
            "node {node} has not come back with the {} image: {error:#}\nSee '{logs}'.",
            to.image()
        );
        if record.old.is_none() {
            return anyhow::anyhow!("{failure} The cluster has no copy of its old image");
        }
        let mut undo = || {
            self.cluster.stop(node)?;
            to.opposite().record(record, node)?;
            self.cluster.wait(node, self.cluster.start(node)?, Before::default())?;
            if record.upgraded.is_empty() {
                Record::remove()?;
            }
            anyhow::Ok(())
        };
        let before = to.opposite().image();
        match undo() {
            Ok(()) => anyhow::anyhow!("{failure} It runs the {before} image again"),
            Err(error) => anyhow::anyhow!("{failure} The {before} image fails as well: {error:#}"),
        }
    }

    /// Makes an image that of the cluster: the original, or its copy if that has changed.
    fn adopt(&self, original: &Path, copy: &Path) -> anyhow::Result<()> {
        let is_same = fs::read(original).is_ok_and(|content| booted::path_of(&content) == copy);
        let image = std::path::absolute(if is_same { original } else { copy })?;
        self.folder.save(&Description { image, ..self.cluster.description.clone() })
    }
}

impl Report {
    fn print(&self, name: &str, is_json: bool) -> anyhow::Result<()> {
        let Report { outcome, has_new_formats, .. } = *self;
        let (result, text) = match outcome {
            Outcome::Unchanged => {
                ("unchanged", format!("all nodes of cluster '{name}' already run this image"))
            }
            Outcome::Held => ("held", notice().unwrap_or_else(remote::notice)),
            Outcome::RolledBack => {
                ("rolled_back", format!("cluster '{name}' runs its old image again"))
            }
            Outcome::Upgraded if has_new_formats => {
                ("upgraded", format!("upgraded cluster '{name}', and enabled new formats"))
            }
            Outcome::Upgraded => {
                let back = script::on_this_cluster("upgrade --rollback");
                ("upgraded", format!("upgraded cluster '{name}'; '{back}' undoes that"))
            }
        };
        let report = json!({
            "result": result,
            "restarted": self.restarted,
            "has_new_formats": has_new_formats,
        });
        Ok(writeln!(stdout(), "{}", if is_json { report.to_string() } else { text })?)
    }
}

/// Which image nodes are given.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Direction {
    Forward,
    Back,
}

impl Direction {
    fn opposite(self) -> Direction {
        if self == Direction::Forward { Direction::Back } else { Direction::Forward }
    }

    fn image(self) -> &'static str {
        if self == Direction::Forward { "new" } else { "old" }
    }

    fn note_restart(self, node: u16, took: Option<Duration>) {
        let took = took.map(|took| format!(" ({:.1} s)", took.as_secs_f64())).unwrap_or_default();
        eprintln!("node {node} is healthy with the {} image{took}", self.image());
    }

    /// Saves that a node boots this image from now on.
    fn record(self, record: &mut Record, node: u16) -> anyhow::Result<()> {
        match self {
            Direction::Forward => record.upgraded.insert(node),
            Direction::Back => record.upgraded.remove(&node),
        };
        record.save()
    }
}

/// Keeps a copy of an image, unless it is clear that no node could boot it.
fn keep_checked(image: &Path) -> anyhow::Result<PathBuf> {
    check_is_image(image)?;
    booted::keep(image)
}

/// The image of `--image`, or else that of this command, if it can be configured by user data.
pub fn read_bootable(given: Option<&Path>) -> anyhow::Result<Vec<u8>> {
    let path = given.map_or_else(|| image::prepare(false), |path| Ok(path.into()))?;
    check_is_image(&path)?;
    anyhow::ensure!(
        image::knows_setting(&path, "coterie.boot"),
        "{} is damaged, or too old to boot from a disk",
        path.display()
    );
    Ok(image::read(&path)?.content.clone())
}

fn check_is_image(image: &Path) -> anyhow::Result<()> {
    let path = image.display();
    anyhow::ensure!(image.is_file(), "there is no image at {path}");
    let mut magic = [0; 4];
    let read =
        fs::File::open(image).and_then(|mut file| std::io::Read::read(&mut file, &mut magic));
    read.with_context(|| format!("cannot read {path}"))?;
    anyhow::ensure!(magic == *b"\x7fELF", "{path} is not an image: it is not an ELF file");
    Ok(())
}

/// Says in advance what this upgrade cannot guarantee.
fn warn(description: &Description, has_old_image: bool) {
    if description.nodes.len() < 3 {
        eprintln!("a cluster of fewer than three nodes does not serve while one of them restarts");
    }
    if !has_old_image {
        eprintln!(
            "the old image was replaced before a copy was kept: a rollback needs it as --image"
        );
    }
}
