//! Restores a backup into a remote cluster that is still empty.
//!
//! All nodes stop using their disks before the first one is written, and none restarts until all are. So the
//! same command finishes what an interrupted one has begun.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use api::cluster::TrustChange;
use api::description::node_id;
use api::{Cluster, activity, client, trust};
use backup::{Link, MasterKey};
use hostkit::clock;
use remote::Remote;
use remote::disk::RemoteDisk;
use remote::machine::{self, Machine};
use serde_json::Value;

use super::comparing::{self, Keys};
use super::continuity::{Continued, Continuity};
use super::files::Opened;
use super::restoring::{self, Restored};
use super::{collecting, ledgers, resuming};

const NOT_EMPTY: &str = "a backup is only restored into an empty cluster, and this one has";

/// Writes a backup to the disks of all nodes, restarts them, and compares the cluster with the backup. `key`
/// is the master key with which the backup was signed.
pub(super) fn fill(
    cluster: &Remote,
    backup: &mut Opened,
    key: Option<&MasterKey>,
    continuity: &Continuity,
) -> anyhow::Result<Restored> {
    continuity.check(backup, cluster.description().has_keys)?;
    let machines = cluster.nodes().map(|node| machine::of(cluster, node));
    let machines =
        machines.collect::<anyhow::Result<Vec<_>>>().context("all nodes must be running")?;
    check_room(cluster, backup, &machines)?;
    let first = cluster.nodes().next().context("there are no nodes")?;
    // Nodes keep later keys on their disks, and would go back to different ones.
    ensure!(
        client::page(cluster, first, "/v1/security")
            .map_or(true, |it| it["is_master_key_replaced"] != true),
        "the master key of this cluster was replaced; restore into a new one, or add --in-place"
    );
    let has_begun = machines.iter().any(|machine| machine.is_seized);
    if !has_begun {
        let state = collecting::committed_state(cluster)?.replayed.state;
        ensure!(
            backup.may_replace(&state),
            "{NOT_EMPTY} data or users. To overwrite its data, add --in-place"
        );
    }
    let anchors = authorities(cluster, backup, key)?;
    let continued = continuity.prepare(cluster, backup)?;
    let needs_link = cluster.description().has_keys && !has_begun && continued.is_none();
    if let Some(last) = backup.manifest().ledgers.last().filter(|_| needs_link) {
        begin_ledger(cluster, &last.end)?;
    }
    let is_locked = client::page(cluster, first, "/v1/console")?["is_locked"] == true;
    if is_locked {
        backup.lock(clock::since_1970().as_millis() as u64)?;
    }
    let again = "the restore is not finished, and the cluster does not serve; repeat the command. To give up \
        instead, replace the disks of all nodes";
    let index = write_disks(cluster, backup, continued.as_ref()).context(again)?;
    ledgers::keep(backup, &cluster.folder().join(ledgers::FOLDER)).context(again)?;
    if !anchors.is_empty() {
        let anchors = [cluster.credentials().anchors, anchors].concat();
        cluster.record_trust(TrustChange::Locked(&anchors))?;
    }
    resuming::resume(cluster, &BTreeMap::new())?;
    if is_locked {
        // The backup may be older than users.
        api::document(api::ask(cluster, "/v1/security/lock", Some(""))?)?;
    }
    comparing::compare(cluster, backup, index, Keys::Skipped, continued.as_ref())
        .context("the cluster runs, but is not verified")?;
    let warnings = Vec::from_iter(continued.as_ref().and_then(Continued::warning));
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    Ok(Restored { cluster: Box::new(cluster.clone()), warnings })
}

/// The authorities that commands must trust once the cluster has the state of the backup.
fn authorities(
    cluster: &Remote,
    backup: &Opened,
    key: Option<&MasterKey>,
) -> anyhow::Result<Vec<tls::Certificate>> {
    let state = backup.state();
    let first = security::Authorities::default();
    let authorities = state.security().authorities;
    if !state.is_confidential()
        && (authorities == first || cluster.credentials().anchors.is_empty())
    {
        return Ok(Vec::new());
    }
    let key = key.context(restoring::NOT_SIGNED)?.sealing();
    let wanted = authorities.anchors(&key);
    let shown = trust::fetch(cluster)?;
    ensure!(
        shown == first.anchors(&key) || shown == wanted,
        "the backup needs a cluster with its own master key; \
         create one with 'export TOOL DIR --node ... --key FILE'"
    );
    Ok(wanted)
}

fn check_room(cluster: &Remote, backup: &Opened, machines: &[Machine]) -> anyhow::Result<()> {
    let memory_mib = machines.iter().map(Machine::memory_mib).min().unwrap_or_default();
    restoring::check_machines(backup, memory_mib)?;
    let shape = backup::Shape {
        nodes: machines.len() as u16,
        disk_sectors: machines.iter().map(|it| it.disk_sectors).min().unwrap_or_default(),
        has_ledger: cluster.description().has_keys,
        has_images: true,
    };
    backup.check_room(shape).context("the disks are too small")
}

/// Makes the end of the backup's ledger the first entry of this one.
fn begin_ledger(cluster: &Remote, link: &Link) -> anyhow::Result<()> {
    let node = cluster.nodes().next().context("there are no nodes")?;
    let entry = link.to_entry();
    let is_first =
        || client::page(cluster, node, "/v1/ledger/1").is_ok_and(|it| it["entry"] == entry);
    if !is_first() {
        machine::post::<Value>(cluster, node, "ledger/link", entry.as_bytes())
            .context("cannot link the ledger to that of the backup")?;
    }
    ensure!(is_first(), "{NOT_EMPTY} entries in its ledger");
    Ok(())
}

fn write_disks(
    cluster: &Remote,
    backup: &mut Opened,
    continued: Option<&Continued>,
) -> anyhow::Result<base::LogIndex> {
    activity::announce("writing the disks");
    let mut disks = Vec::new();
    for node in cluster.nodes() {
        machine::post::<Machine>(cluster, node, "disk/seize", &[])?;
        disks.push((node_id(node)?, RemoteDisk::open(cluster, node)?));
    }
    let check = |it: &Continued| {
        disks.iter().try_for_each(|(node, disk)| it.check_disk(cluster, node.get(), disk))
    };
    let unused = continued.map_or(Ok(()), check);
    let id = cluster.description().cluster_id()?;
    let written = unused.and_then(|()| backup.restore_over(id, &mut disks));
    if written.as_ref().is_err_and(|error| error.is::<backup::NotEmpty>()) {
        // A client has come first, and nothing was written.
        resuming::resume(cluster, &BTreeMap::new())?;
    }
    let index = written?;
    for (node, disk) in &mut disks {
        continued.map(|it| it.install(cluster, node.get(), disk)).transpose()?;
    }
    Ok(index)
}
