//! Disks that are restored from old copies. Such a node must never vote again, and nothing may be lost.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::cluster::{Cluster, ELECTION_WITHIN};
use crate::stories::mesh::rig::Rig;
use crate::stories::migration::{CHURN, nodes_of};
use crate::stories::{Ending, World};
use crate::{client, clock};

/// Emulated machines that are started together may be ready seconds apart.
const OPTIONS: &[&str] = &["--disk-size", "32", "--append", "coterie.admission_ms=4000"];
/// Longer than members need to record each other's progress.
const RECORDED_WITHIN: Duration = Duration::from_millis(1_500);

/// A write is on the nodes 1 and 3. The disk of node 3 is replaced by a copy from before, and all restart.
pub fn yesterday(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(OPTIONS)?;
    cluster.order("stop", 3)?;
    let old = keep(&cluster, 3, "old")?;
    cluster.order("kill", 2)?;
    cluster.order("start", 3)?;
    cluster.write(1, "key", "acknowledged")?;
    std::thread::sleep(RECORDED_WITHIN);
    [1, 3].into_iter().try_for_each(|node| cluster.order("kill", node))?;
    let latest = keep(&cluster, 3, "latest")?;

    // The launcher knows, although no member runs.
    copy(&old, &cluster.disk(3))?;
    let said = cluster.run_in_vain(&["start", "3"])?;
    anyhow::ensure!(said.contains("is an old copy") && said.contains("remove 3"), "{said}");
    copy(&latest, &cluster.disk(3))?;
    cluster.order("start", 3)?;
    cluster.order("kill", 3)?;

    // Without its record, only node 1 does, which comes last.
    restore_secretly(&cluster, &old)?;
    [3, 2, 1].into_iter().try_for_each(|node| cluster.order("start", node))?;
    is_rejected(&cluster)?;
    cluster.leader(None)?;
    cluster.expect(&[1, 2], "key", "acknowledged")?;

    // Neither restarts nor a fresh copy help, even without node 1.
    cluster.run(&["down"])?;
    cluster.up(&[])?;
    is_rejected(&cluster)?;
    [1, 3].into_iter().try_for_each(|node| cluster.order("kill", node))?;
    restore_secretly(&cluster, &old)?;
    cluster.order("start", 3)?;
    is_rejected(&cluster)?;

    cluster.order("start", 1)?;
    cluster.leader(None)?;
    cluster.order("remove", 3)?;
    cluster.run(&["add"])?;
    cluster.expect(&[1, 2, 4], "key", "acknowledged")?;
    Ok(Ending::Good)
}

/// The copy is of a running node, and the replicated log does not change afterwards.
pub fn ledger_only(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(OPTIONS)?;
    // So node 3 has to vote for the entry.
    cluster.order("kill", 2)?;
    cluster.leader(Some(2))?;
    std::thread::sleep(RECORDED_WITHIN);
    let old = keep(&cluster, 3, "old")?;
    redis::cmd("LEDGER.APPEND").arg("signed").query::<()>(&mut cluster.redis(1)?)?;
    std::thread::sleep(RECORDED_WITHIN);
    cluster.order("kill", 3)?;

    copy(&old, &cluster.disk(3))?;
    let said = cluster.run_in_vain(&["start", "3"])?;
    anyhow::ensure!(said.contains("is an old copy"), "{said}");
    restore_secretly(&cluster, &old)?;
    cluster.attempt(&["start", "3"])?;
    is_rejected(&cluster)?;
    let ledger = cluster.attempt(&["sh", "3", "ledger append forked"])?;
    anyhow::ensure!(!ledger.status.success(), "a rejected node appends to the ledger");
    Ok(Ending::Good)
}

/// The copy still has a container that runs on its node, and a service. Both were deleted since.
pub fn services(world: &mut World) -> anyhow::Result<Ending> {
    if !Path::new(CHURN).exists() {
        return Ok(Ending::Skipped("needs tests/guests/build"));
    }
    let rig =
        Rig { cluster: world.boot(&["--append", "coterie.admission_ms=4000", "--trace", "100%"])? };
    let cluster = &rig.cluster;
    cluster.run(&["run", CHURN, "--name", "web", "--memory", "2", "--", "64", "20"])?;
    if nodes_of(&rig, 1, "web")? != [3] {
        cluster.run(&["migrate", "web", "--to", "3"])?;
    }
    rig.change(3, "PUT", "services/deleted", "{}")?;
    let old = keep(cluster, 3, "old")?;
    cluster.run(&["rm", "web"])?;
    rig.change(3, "DELETE", "services/deleted", "")?;
    rig.change(3, "PUT", "services/later", "{}")?;
    std::thread::sleep(RECORDED_WITHIN);
    cluster.order("kill", 3)?;
    restore_secretly(cluster, &old)?;
    cluster.attempt(&["start", "3"])?;
    is_rejected(cluster)?;

    let (web, deleted) = (rig.proxy(3, "web", "/")?, rig.api(3, "GET", "services/deleted", "")?);
    anyhow::ensure!(web.status >= 400, "the deleted container answers: {}", web.text);
    anyhow::ensure!(deleted.status == 503, "the old registry is served: {}", deleted.text);
    cluster.leader(Some(3))?;
    cluster.run(&["trace"])?;
    cluster.order("remove", 3)?;
    cluster.run(&["add"])?;
    for node in [1, 2, 4] {
        rig.get(node, "services/later")?;
        for path in ["/v1/mesh/services/deleted", "/v1/containers/web"] {
            anyhow::ensure!(
                client::page(cluster.http_port(node), path)?.0 == 404,
                "node {node} has {path}"
            );
        }
    }
    Ok(Ending::Good)
}

/// Copies the disk of a node.
fn keep(cluster: &Cluster, node: u16, name: &str) -> anyhow::Result<PathBuf> {
    let path = cluster.folder().join(format!("{name}.img"));
    copy(&cluster.disk(node), &path).map(|()| path)
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let status = Command::new("cp").arg("--sparse=always").args([from, to]).status()?;
    anyhow::ensure!(status.success(), "cannot copy {}", from.display());
    Ok(())
}

/// Restores the disk of node 3 as under another hypervisor, where no launcher has a record of it.
fn restore_secretly(cluster: &Cluster, old: &Path) -> anyhow::Result<()> {
    copy(old, &cluster.disk(3))?;
    match fs::remove_file(cluster.folder().join("starts-3.json")) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// Waits until node 3 is rejected, and checks that every view says so.
fn is_rejected(cluster: &Cluster) -> anyhow::Result<()> {
    clock::wait("node 3 is rejected", ELECTION_WITHIN, || {
        Ok(cluster.raft(3)?["membership"] == "rejected")
    })?;
    for page in ["/healthz", "/livez", "/readyz"] {
        let (status, text) = client::page(cluster.http_port(3), page)?;
        anyhow::ensure!(status == 503 && text.contains("reject"), "{page}: {status} {text}");
    }
    let said = cluster.run(&["status"])? + &cluster.run(&["logs", "3"])?;
    anyhow::ensure!(said.contains("rejected") && said.contains("has lost state"), "{said}");
    Ok(())
}
