//! Restores a backup into a remote cluster that is still empty.
//!
//! All nodes stop using their disks before the first one is written, and none restarts until all are. So the
//! same command finishes what an interrupted one has begun.

use std::path::Path;

use anyhow::{Context, ensure};
use backup::{Link, MasterKey};
use serde_json::Value;

use super::files::{self, Opened};
use super::restoring::{self, Restored};
use super::{collecting, comparing, ledgers};
use crate::cluster::launch::{Progress, READY_TIMEOUT};
use crate::cluster::remote::disk::RemoteDisk;
use crate::cluster::remote::machine::{self, Machine};
use crate::cluster::state::Description;
use crate::cluster::{api, client, console, containers, status, trust};
use crate::{clock, interrupt, script};

const NOT_EMPTY: &str = "a backup is only restored into an empty cluster, and this one has";

/// The working directory is the folder of the cluster.
pub(super) fn fill(
    description: &Description,
    backup: &mut Opened,
    key: Option<&MasterKey>,
) -> anyhow::Result<Restored> {
    let machines = description.node_numbers().map(|node| machine::of(description, node));
    let machines =
        machines.collect::<anyhow::Result<Vec<_>>>().context("all nodes must be running")?;
    check_room(description, backup, &machines)?;
    let first = description.node_numbers().next().context("there are no nodes")?;
    // Nodes keep later keys on their disks, and would go back to different ones.
    ensure!(
        client::page(description.http(first), "/v1/security")
            .map_or(true, |it| it["is_master_key_replaced"] != true),
        "the master key of this cluster was replaced; restore into a new one"
    );
    let anchors = authorities(description, backup, key)?;
    if !machines.iter().any(|machine| machine.is_seized) {
        let state = collecting::committed_state(description)?.2.state;
        ensure!(backup.may_replace(&state), "{NOT_EMPTY} keys, services, containers or images");
        if let Some(last) = backup.manifest().ledgers.last().filter(|_| description.has_keys) {
            begin_ledger(description, &last.end)?;
        }
    }
    let is_locked = client::page(description.http(first), "/v1/console")?["is_locked"] == true;
    if is_locked {
        backup.lock(clock::since_1970().as_millis() as u64)?;
    }
    let again = "the restore is not finished, and the cluster does not serve; repeat the command. To give up \
        instead, replace the disks of all nodes";
    let index = write_disks(description, backup).context(again)?;
    ledgers::keep(backup, Path::new(ledgers::FOLDER)).context(again)?;
    if !anchors.is_empty() {
        trust::remember(&[trust::anchors(), anchors].concat())?;
    }
    restart(description)?;
    if is_locked {
        // The backup may be older than users.
        containers::document(api::ask(description, "/v1/security/lock", Some(""))?)?;
    }
    comparing::compare(description, backup, index)
        .context("the cluster runs, but is not verified")?;
    Ok(Restored {
        description: description.clone(),
        folder: std::env::current_dir()?,
        warnings: Vec::new(),
    })
}

/// The authorities that commands must trust once the cluster has the state of the backup.
fn authorities(
    description: &Description,
    backup: &Opened,
    key: Option<&MasterKey>,
) -> anyhow::Result<Vec<tls::Certificate>> {
    let (state, first) = (backup.state(), security::Authorities::default());
    let authorities = state.security().authorities;
    if !state.is_confidential() && (authorities == first || trust::anchors().is_empty()) {
        return Ok(Vec::new());
    }
    let key = key.context(restoring::NOT_SIGNED)?.sealing();
    let (wanted, shown) = (authorities.anchors(&key), trust::fetch(description)?);
    ensure!(
        shown == first.anchors(&key) || shown == wanted,
        "the backup needs a cluster with its own master key; \
         create one with 'export TOOL DIR --node ... --key FILE'"
    );
    Ok(wanted)
}

fn check_room(
    description: &Description,
    backup: &Opened,
    machines: &[Machine],
) -> anyhow::Result<()> {
    let least = |of: fn(&Machine) -> u64| machines.iter().map(of).min().unwrap_or_default();
    restoring::check_machines(backup, restoring::memory_mib(least(|it| it.memory_bytes)))?;
    let shape = backup::Shape {
        nodes: machines.len() as u16,
        disk_sectors: least(|it| it.disk_sectors),
        has_ledger: description.has_keys,
        has_images: true,
    };
    backup.check_room(shape).context("the disks are too small")
}

/// Makes the end of the backup's ledger the first entry of this one.
fn begin_ledger(description: &Description, link: &Link) -> anyhow::Result<()> {
    let node = description.node_numbers().next().context("there are no nodes")?;
    let entry = link.to_entry();
    let is_first = || {
        client::page(description.http(node), "/v1/ledger/1").is_ok_and(|it| it["entry"] == entry)
    };
    if !is_first() {
        machine::change::<Value>(description, node, ("POST", "ledger/link"), entry.as_bytes())
            .context("cannot link the ledger to that of the backup")?;
    }
    ensure!(is_first(), "{NOT_EMPTY} entries in its ledger");
    Ok(())
}

fn write_disks(description: &Description, backup: &mut Opened) -> anyhow::Result<base::LogIndex> {
    files::announce("writing the disks");
    let mut disks = Vec::new();
    for node in description.node_numbers() {
        machine::change::<Machine>(description, node, ("POST", "disk/seize"), &[])?;
        disks.push((collecting::node_id(node)?, RemoteDisk::open(description, node)?));
    }
    let written = backup.restore_over(collecting::cluster_id(description)?, &mut disks);
    if written.as_ref().is_err_and(|error| error.is::<backup::NotEmpty>()) {
        // A client has come first, and nothing was written.
        restart(description)?;
    }
    written
}

fn restart(description: &Description) -> anyhow::Result<()> {
    // A node may restart before its answer has arrived; one that does not is noticed below.
    status::at_once(description.node_numbers(), |node| console::on_node(node, "reboot").is_ok());
    let mut progress = Progress::new();
    let is_back = |node: &u16| {
        machine::of(description, *node).is_ok_and(|it| !it.is_seized)
            && status::of_one(description, *node).health.name == "healthy"
    };
    while let Some(node) = description.node_numbers().find(|node| !is_back(node)) {
        let status = script::on_this_cluster("status");
        ensure!(
            progress.elapsed() < READY_TIMEOUT,
            "all disks are written, but node {node} has not come back; restart its machine, see '{status}'"
        );
        progress.show(&format!("waiting for node {node} to restart"));
        interrupt::check()?;
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    Ok(())
}
