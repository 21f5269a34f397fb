//! Stops all members of a cluster, and overwrites their disks.
//!
//! All nodes stop using their disks before the first one is written, and none restarts until all are. What
//! the newest disk has is saved as a backup first. A further attempt finishes what an interrupted one has
//! begun.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use api::description::node_id;
use api::{Cluster, activity, keys};
use backup::audit::audit_disk;
use backup::{Device, INDEX_GAP, InPlace, LogEnd, MasterKey, Occasion, Plan};
use base::{LogIndex, NodeId};
use hostkit::{file, interrupt};
use remote::machine;

use super::collecting;
use super::files::{self, Opened};
use super::remains::Remains;
use super::survey::Survey;

/// In the cluster's folder: the backups of what was overwritten.
const OVERWRITTEN: &str = "overwritten";
/// In the cluster's folder: where the latest attempt has let the cluster begin.
const BEGINNING: &str = "restored.json";
const UNFINISHED: &str = "the disks are not all written, and the cluster does not serve; repeat the command \
    before any node restarts";
const RESTARTED: &str = "no disk was written, and the nodes restart with their data";
const STOPPED: &str = "this attempt has written no disk, and the nodes stay stopped. Repeat the command; or, \
    unless an earlier attempt was interrupted, restart them";

type Disks = BTreeMap<NodeId, Box<dyn Device>>;

/// The cluster as the user has been told of it.
pub(super) struct Present {
    /// The last entry of its state.
    pub(super) index: LogIndex,
    pub(super) serves: bool,
    /// The master key for a backup of that state, if it needs one.
    pub(super) key: Option<MasterKey>,
}

/// What has happened to the disks.
pub(super) struct Written {
    /// The index after which their logs go on.
    pub(super) index: LogIndex,
    /// What they had.
    pub(super) overwritten: Survey,
    /// The file with what the cluster had last, if this computer has one.
    pub(super) kept: Option<PathBuf>,
    /// The number of the ledger's last entry on each disk.
    pub(super) entries: BTreeMap<u16, u64>,
}

/// Whether an attempt has written a disk whose node has not started since.
pub(super) fn is_unfinished(cluster: &dyn Cluster) -> bool {
    let end = |node| collecting::open(cluster, node, &*cluster.read_disk(node)?)?.log_end();
    cluster
        .nodes()
        .any(|node| !uses_disk(cluster, node) && end(node).is_ok_and(LogEnd::is_rewritten))
}

fn uses_disk(cluster: &dyn Cluster, node: u16) -> bool {
    cluster.is_running(node) && machine::of(cluster, node).is_ok_and(|it| !it.is_seized)
}

/// Writes a backup to all disks, or else what the newest of them has. The nodes stay stopped.
pub(super) fn rewrite(
    cluster: &dyn Cluster,
    mut backup: Option<&mut Opened>,
    present: Present,
    occasion: &Occasion,
) -> anyhow::Result<Written> {
    // The disks of a cluster that does not serve may be half written by an earlier attempt.
    let serving =
        Vec::from_iter(cluster.nodes().filter(|it| present.serves && uses_disk(cluster, *it)));
    interrupt::watch()?;
    let (mut disks, plan, mut written) = prepare(cluster, backup.as_deref_mut(), present, occasion)
        .inspect_err(|_| serving.iter().for_each(|node| drop(cluster.restart(*node))))
        .context(if serving.is_empty() { STOPPED } else { RESTARTED })?;
    activity::announce("writing the disks");
    let backup = backup.unwrap_or(&mut written.overwritten.backup);
    backup.write_in_place(plan, &mut borrowed(&mut disks)).context(UNFINISHED)?;
    Ok(written)
}

/// Stops the nodes, and does all that may fail before a disk is written.
fn prepare(
    cluster: &dyn Cluster,
    backup: Option<&mut Opened>,
    present: Present,
    occasion: &Occasion,
) -> anyhow::Result<(Disks, Plan, Written)> {
    let seized = cluster.seize_disks()?;
    let entries = ledger_entries(cluster, &seized)?;
    let by_id = seized.into_iter().map(|(node, disk)| Ok((node_id(node)?, disk)));
    let mut disks = by_id.collect::<anyhow::Result<Disks>>()?;
    let (mut overwritten, kept) = save_present(cluster, present.key)?;
    let path = cluster.folder().join(BEGINNING);
    let after =
        fs::read(&path).ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
    let place = InPlace {
        cluster: cluster.description().cluster_id()?,
        occasion,
        index_gap: INDEX_GAP,
        after,
    };
    let plan = backup
        .unwrap_or(&mut overwritten.backup)
        .plan_in_place(place, &mut borrowed(&mut disks))?;
    // A survey goes on without a disk that it cannot read.
    ensure!(
        plan.present == overwritten.end && plan.present.index >= present.index,
        "the newest disk could not be read completely"
    );
    file::replace(&path, &serde_json::to_vec(&plan.beginning)?, file::PRIVATE)?;
    let index = LogIndex(plan.beginning.index);
    Ok((disks, plan, Written { index, overwritten, kept, entries }))
}

fn borrowed(disks: &mut Disks) -> BTreeMap<NodeId, &mut (dyn Device + 'static)> {
    disks.iter_mut().map(|(node, disk)| (*node, &mut **disk)).collect()
}

/// Saves what the seized disks have. Returns that, and the file with what the cluster had last, if this
/// computer has one.
fn save_present(
    cluster: &dyn Cluster,
    key: Option<MasterKey>,
) -> anyhow::Result<(Survey, Option<PathBuf>)> {
    let survey = Survey::of(Remains::of_cluster(cluster)?, None)?;
    let folder = cluster.folder().join(OVERWRITTEN);
    file::create_private_folder(&folder)?;
    let LogEnd { term, index } = survey.end;
    let path = folder.join(format!("{index}-{term}.backup"));
    // An earlier attempt has saved it, and may have removed images since.
    if !survey.end.is_rewritten() && !path.exists() {
        let draft = files::draft(&path)?;
        survey.save(cluster.folder().state_dir(), key, &draft, &path)?;
        draft.publish()?;
    }
    let all = fs::read_dir(&folder)?.flatten();
    let latest =
        all.max_by_key(|it| it.metadata().and_then(|it| it.modified()).ok()).map(|it| it.path());
    Ok((survey, path.exists().then_some(path).or(latest)))
}

/// The number of the ledger's last entry on each disk. A node that is rejected would not tell it.
fn ledger_entries(
    cluster: &dyn Cluster,
    disks: &BTreeMap<u16, Box<dyn Device>>,
) -> anyhow::Result<BTreeMap<u16, u64>> {
    let mut entries = BTreeMap::new();
    for (node, disk) in disks.iter().filter(|(node, _)| cluster.description().has_key(**node)) {
        activity::announce(&format!("reading the ledger of node {node}"));
        let keys = keys::read_public(&keys::public_path(cluster.folder().path()))?;
        let stored = audit_disk(&**disk, &keys, None, &mut |_, _| ())?.stored;
        entries.insert(*node, stored.iter().map(|it| it.end.saturating_sub(1)).max().unwrap_or(0));
    }
    Ok(entries)
}
