//! `recover`: makes a backup from what is left of a cluster, and restores it.

use std::fs::File;
use std::io::BufWriter;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use backup::{LogEnd, Replayed};
use serde_json::json;

use super::collecting::{self, Collection};
use super::files::{self, Opened, Watched};
use super::restoring::{self, Plan, Restored};
use super::{copying, report};
use crate::cluster::config::UpArguments;
use crate::cluster::master_key;
use crate::cluster::starts;
use crate::cluster::state::{Description, Folder};
use crate::cluster::up::{self, Options};
use crate::cluster::{build_image, change, disks, launch, state_dir, status};
use crate::{clock, interrupt, script};

/// Enough for nodes to boot and elect a leader on a busy host.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The arguments of `recover`.
#[derive(Debug, clap::Args)]
pub struct Recover {
    /// The node whose disk has survived
    #[arg(long, value_name = "NODE")]
    from: String,
    /// The name of the new cluster (default: that of the old one, which is kept as NAME-old and gives up
    /// its ports)
    #[arg(long, value_name = "NAME")]
    into: Option<String>,
    /// Only list what the disk has and may lack
    #[arg(long = "dry-run")]
    is_dry_run: bool,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
    #[command(flatten)]
    up: UpArguments,
}

/// What the disks have, and what they may lack.
struct Survey {
    backup: Opened,
    may_be_missing: Vec<String>,
    notes: Vec<String>,
}

/// Creates a new cluster from one disk of this one.
///
/// # Errors
/// If the cluster still serves, or the disk has no usable state.
pub fn recover(folder: Folder, recover: Recover) -> anyhow::Result<()> {
    let Recover { from, into, is_dry_run, is_json, up } = recover;
    let options = up.load()?;
    up::check(&options).map_err(anyhow::Error::msg)?;
    let (folder, old) = change(folder)?;
    let node = old.parse_node(&from)?;
    let into =
        into.filter(|name| name != folder.name()).map(|name| state_dir::find(&name)).transpose()?;
    if let Some(into) = &into {
        restoring::check_vacant(into, |name| {
            script::on_this_cluster(&format!("recover --from {node} --into {name}"))
        })?;
    }
    ensure!(
        !serves(&old),
        "cluster '{}' still serves, so there is nothing to recover. Replace a lost node with 'remove' and \
         'add', or copy the cluster with '{}'",
        folder.name(),
        script::on_this_cluster("backup FILE")
    );
    check_disk(&old, node).with_context(|| unusable(node))?;
    let options = options.or(options_of_host(&old, into.is_none()));
    if !is_dry_run {
        build_image(&options)?;
    }
    interrupt::watch()?;
    if !is_dry_run && into.is_none() {
        // From here on, no old node can acknowledge anything that the new cluster would lack.
        launch::stop_all(&old)?;
    }
    let mut survey = survey(&old, node)?;
    let mut json = json!({
        "from": node,
        "dry_run": is_dry_run,
        "backup": report::to_json(survey.backup.manifest()),
        "may_be_missing": survey.may_be_missing,
        "notes": survey.notes,
    });
    match is_json {
        true => eprint!("{}", survey.to_text(node)),
        false => super::print(false, &json, &survey.to_text(node))?,
    }
    // A cluster of an earlier version has none.
    let key = std::path::Path::new(master_key::FILE);
    let plan = Plan::new(
        &survey.backup,
        options,
        key.exists().then(|| master_key::read(key)).transpose()?,
    )?;
    if is_dry_run {
        return super::print(is_json, &json, "\nNothing was changed.\n");
    }
    let (restored, kept) = match &into {
        Some(into) => (restoring::create(into, &mut survey.backup, &plan)?, folder.name().into()),
        None => replace(&folder, &old, &mut survey.backup, &plan)?,
    };
    let (mut created, table) = restored.report(survey.backup.manifest());
    for field in ["cluster", "old_ledgers", "warnings"] {
        json[field] = created[field].take();
    }
    json["old_cluster"] = json!(kept);
    let (name, wipe) =
        (into.as_ref().unwrap_or(&folder).name(), script::on_cluster(&kept, "down --wipe"));
    let text = format!(
        "\nrecovered and verified cluster '{name}'\n{table}\nThe old cluster is kept as '{kept}', with \
         its disks unchanged. Do not let it serve again; delete it with '{wipe}'.\n"
    );
    super::print(is_json, &json, &text)
}

/// Whether the cluster serves. If a majority of its machines runs, it gets the time for an election.
fn serves(old: &Description) -> bool {
    let deadline = clock::now() + ELECTION_TIMEOUT;
    loop {
        let nodes = status::of(old);
        if status::serves(old, &nodes) {
            return true;
        }
        let running = nodes.iter().filter(|node| node.state == "running").count();
        if 2 * running <= nodes.len() || clock::now() >= deadline {
            return false;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Finds a mistaken `--from` before any machine is stopped.
fn check_disk(old: &Description, node: u16) -> anyhow::Result<()> {
    let path = std::path::absolute(disks::path(old, node))?;
    let file = File::open(&path).with_context(|| format!("{}", path.display()))?;
    collecting::open(old, node, &Watched(file)).map(drop)
}

fn unusable(node: u16) -> String {
    format!("cannot recover from the disk of node {node}")
}

/// The new cluster runs on the same host. If it takes the place of the old one, it gets its ports, too.
fn options_of_host(old: &Description, replaces_old: bool) -> Options {
    let default = crate::image::path(false);
    Options {
        net: Some(old.net),
        ovs_db: old.ovs_db.clone(),
        clients: Some(old.clients),
        machine: Some(old.machine),
        port_base: replaces_old.then_some(old.port_base),
        etcd_port: old.etcd_port.filter(|_| replaces_old),
        disk_dir: old.disk_dir.clone(),
        // The default image is built if need be.
        image: Some(old.image.clone())
            .filter(|it| it.exists() && default.ok().as_ref() != Some(it)),
        ring_size: Some(old.ring_size),
        is_packed: Some(old.is_packed),
        ..Options::default()
    }
}

fn survey(old: &Description, node: u16) -> anyhow::Result<Survey> {
    let unusable = || unusable(node);
    let file = copying::disk_of(old, node).with_context(unusable)?;
    let disk = collecting::open(old, node, &*file).with_context(unusable)?;
    let replayed = collecting::replay(&disk, None).with_context(unusable)?;
    let reached = LogEnd { term: replayed.term, index: replayed.state.index() };
    let (mut may_be_missing, mut notes) = judge_log(old, node, &replayed);
    let is_truncated = disk.is_truncated();
    let mut collection = Collection::new(old, replayed)?;
    if is_truncated {
        collection.note_missing(format!(
            "whatever was at the end of the disk of node {node}: it is truncated"
        ));
    }
    collection.add(node, Ok(file))?;
    let mut readable = 1;
    for other in old.node_numbers().filter(|other| *other != node) {
        let file = copying::disk_of(old, other);
        let disk = file.as_ref().ok().and_then(|file| collecting::open(old, other, &**file).ok());
        if let Some(end) = disk.and_then(|disk| disk.log_end().ok()) {
            readable += 1;
            may_be_missing.extend((end > reached).then(|| newer(other, end)));
        }
        collection.add(other, file)?;
    }
    if 2 * readable > old.nodes.len() {
        let up = script::on_this_cluster("up");
        notes.push(format!(
            "a majority of the disks can be read, so '{up}' may lose nothing at all"
        ));
    }
    let (collector, failures) = collection.finish();
    let (doubts, scratch) = (collector.doubts(), files::scratch()?);
    files::announce("collecting the data");
    may_be_missing
        .extend(collector.write(BufWriter::new(Watched(File::try_clone(&scratch)?)))?.missing);
    may_be_missing.extend(doubts);
    notes.extend(failures);
    Ok(Survey { backup: super::open(scratch)?, may_be_missing, notes })
}

/// What may be missing from the log, and other things to know about it.
fn judge_log(old: &Description, node: u16, replayed: &Replayed) -> (Vec<String>, Vec<String>) {
    let (last, end, mut missing) = (replayed.state.index(), replayed.end, Vec::new());
    if last < end.index {
        let (next, end) = (last.next(), end.index);
        missing.push(format!("entries {next} to {end} of the log: the first of them is damaged"));
    }
    if starts::setback(old, node).is_some() || starts::verdict(old, node).is_some() {
        missing.push(format!(
            "writes that node {node} itself has acknowledged: its disk is an old copy, or was rejected"
        ));
    }
    if old.nodes.len() > 1 {
        let written = disks::path(old, node).metadata().map(|it| it.mtime());
        let written =
            written.map_or("an unknown time".into(), |it| report::date(it.max(0).cast_unsigned()));
        missing.push(format!(
            "writes that the other nodes have acknowledged without node {node}: its log ends at entry {} of \
             term {}, and its disk was last written at {written}",
            end.index, end.term
        ));
    }
    if replayed.latest_term > end.term {
        let term = replayed.latest_term;
        missing.push(format!(
            "writes of term {term}, if it had a leader: node {node} has no entry of it"
        ));
    }
    let tail = (replayed.snapshot < last).then(|| {
        format!(
            "a disk does not record which entries are committed. All of {} to {last} are kept, so the last \
             writes may be there although they were never acknowledged",
            replayed.snapshot.next()
        )
    });
    (missing, tail.into_iter().collect())
}

fn newer(node: u16, end: LogEnd) -> String {
    format!(
        "writes that node {node} has: its disk is newer, with a log up to entry {} of term {}; to keep them, \
         recover with --from {node}",
        end.index, end.term
    )
}

impl Survey {
    fn to_text(&self, node: u16) -> String {
        let mut text = format!("Found on the disk of node {node}:\n");
        text += &report::contents(self.backup.manifest());
        text += &match self.may_be_missing.is_empty() {
            true => "Nothing is known that may be missing.\n".into(),
            false => format!("What may be missing:\n{}", report::list(&self.may_be_missing)),
        };
        if !self.notes.is_empty() {
            text += &format!("Notes:\n{}", report::list(&self.notes));
        }
        text
    }
}

/// Gives the old cluster another name, and the new one its place. Returns that name, too.
fn replace(
    folder: &Folder,
    old: &Description,
    backup: &mut Opened,
    plan: &Plan,
) -> anyhow::Result<(Restored, String)> {
    let name = restoring::free_name(folder.name(), "old")?;
    let kept = Folder::within(folder.path().parent().context("the folder has no parent")?, &name)?;
    let renamed = Description { name: name.clone(), ..old.clone() };
    rename((folder, old), (&kept, &renamed))?;
    let new = state_dir::find(folder.name())?;
    match restoring::create(&new, backup, plan) {
        Ok(restored) => Ok((restored, name)),
        Err(error) if !new.exists() && rename((&kept, &renamed), (folder, old)).is_ok() => {
            Err(error)
        }
        Err(error) => Err(error.context(format!("the old cluster is kept as '{name}'"))),
    }
}

/// Renames a stopped cluster. In a `--disk-dir`, the names of its disks contain that of the cluster; they
/// have both names meanwhile, so that it finds them wherever this is interrupted.
fn rename(from: (&Folder, &Description), to: (&Folder, &Description)) -> anyhow::Result<()> {
    let paths = |node| [from.1, to.1].map(|description| disks::path(description, node));
    let nodes = from.1.node_numbers().filter(|_| from.1.disk_dir.is_some());
    let moved: Vec<[PathBuf; 2]> = nodes.map(paths).filter(|[old, _]| old.exists()).collect();
    for [old, new] in &moved {
        std::fs::hard_link(old, new).with_context(|| {
            format!("cannot rename {}; recover with --into NAME instead", old.display())
        })?;
    }
    from.0.save(to.1)?;
    files::rename(from.0.path(), to.0.path())?;
    moved.iter().try_for_each(|[old, _]| Ok(std::fs::remove_file(old)?))
}
