//! Disks that are restored from old copies. Such a node must never vote again, and nothing may be lost.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, ELECTION_WITHIN, program, wait};

use super::migration::nodes_of;
use super::{World, require_guests};

/// Emulated machines that are started together may be ready seconds apart.
const OPTIONS: &[&str] = &["--disk-size", "32", "--append", "coterie.admission_ms=4000"];
/// Longer than members need to record each other's progress.
const RECORDED_WITHIN: Duration = Duration::from_millis(1_500);

/// A write is on the nodes 1 and 3. The disk of node 3 is replaced by a copy from before, and all restart.
pub fn yesterday(world: &mut World) -> Result<()> {
    let cluster = world.boot(OPTIONS)?;
    cluster.control("stop", 3)?;
    let old = keep(&cluster, 3, "old")?;
    cluster.control("kill", 2)?;
    cluster.control("start", 3)?;
    cluster.write(1, "key", "acknowledged")?;
    std::thread::sleep(RECORDED_WITHIN);
    cluster.control_each("kill", &[1, 3])?;
    let latest = keep(&cluster, 3, "latest")?;

    // The launcher knows, although no member runs.
    program::copy_disk(&old, &cluster.disk(3))?;
    cluster.fails(&["start", "3"], &["is an old copy", "remove 3"])?;
    program::copy_disk(&latest, &cluster.disk(3))?;
    cluster.control("start", 3)?;
    cluster.control("kill", 3)?;

    // Without its record, only node 1 does, which comes last.
    restore_secretly(&cluster, &old)?;
    cluster.control_each("start", &[3, 2, 1])?;
    is_rejected(&cluster)?;
    cluster.leader(None)?;
    cluster.expect(&[1, 2], "key", "acknowledged")?;

    // Neither restarts nor a fresh copy help, even without node 1.
    cluster.run(&["down"])?;
    cluster.up(&[])?;
    is_rejected(&cluster)?;
    cluster.control_each("kill", &[1, 3])?;
    restore_secretly(&cluster, &old)?;
    cluster.control("start", 3)?;
    is_rejected(&cluster)?;

    cluster.control("start", 1)?;
    cluster.leader(None)?;
    cluster.control("remove", 3)?;
    cluster.run(&["add"])?;
    cluster.expect(&[1, 2, 4], "key", "acknowledged")
}

/// The copy is of a running node, and the replicated log does not change afterwards.
pub fn ledger_only(world: &mut World) -> Result<()> {
    let cluster = world.boot(OPTIONS)?;
    // So node 3 has to vote for the entry.
    cluster.control("kill", 2)?;
    cluster.leader(Some(2))?;
    std::thread::sleep(RECORDED_WITHIN);
    let old = keep(&cluster, 3, "old")?;
    cluster.append(1, "signed")?;
    std::thread::sleep(RECORDED_WITHIN);
    cluster.control("kill", 3)?;

    program::copy_disk(&old, &cluster.disk(3))?;
    cluster.fails(&["start", "3"], &["is an old copy"])?;
    restore_secretly(&cluster, &old)?;
    cluster.attempt(&["start", "3"])?;
    is_rejected(&cluster)?;
    let ledger = cluster.attempt(&["sh", "3", "ledger append forked"])?;
    ensure!(!ledger.status.success(), "a rejected node appends to the ledger");
    Ok(())
}

/// The copy still has a container that runs on its node, and a service. Both were deleted since.
pub fn services(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--append", "coterie.admission_ms=4000", "--trace", "100%"])?;
    cluster.run_guest("churn", "web", "--memory 2 -- 64 20")?;
    if nodes_of(cluster, 1, "web")? != [3] {
        cluster.run(&["migrate", "web", "--to", "3"])?;
    }
    cluster.mesh(3).put("services/deleted", "{}")?;
    let old = keep(cluster, 3, "old")?;
    cluster.run(&["rm", "web"])?;
    cluster.mesh(3).delete("services/deleted")?;
    cluster.mesh(3).put("services/later", "{}")?;
    std::thread::sleep(RECORDED_WITHIN);
    cluster.control("kill", 3)?;
    restore_secretly(cluster, &old)?;
    cluster.attempt(&["start", "3"])?;
    is_rejected(cluster)?;

    let (web, deleted) =
        (cluster.proxy(3, "web", "/")?, cluster.mesh(3).request("GET", "services/deleted", "")?);
    ensure!(web.status >= 400, "the deleted container answers: {}", web.text);
    ensure!(deleted.status == 503, "the old registry is served: {}", deleted.text);
    cluster.leader(Some(3))?;
    cluster.run(&["trace"])?;
    cluster.control("remove", 3)?;
    cluster.run(&["add"])?;
    for node in [1, 2, 4] {
        cluster.mesh(node).get("services/later")?;
        for path in ["/v1/mesh/services/deleted", "/v1/containers/web"] {
            ensure!(cluster.page(node, path)?.0 == 404, "node {node} has {path}");
        }
    }
    Ok(())
}

/// Copies the disk of a node.
fn keep(cluster: &Cluster, node: u16, name: &str) -> Result<PathBuf> {
    let path = cluster.folder().join(format!("{name}.img"));
    program::copy_disk(&cluster.disk(node), &path).map(|()| path)
}

/// Restores the disk of node 3 as under another hypervisor, where no launcher has a record of it.
fn restore_secretly(cluster: &Cluster, old: &Path) -> Result<()> {
    program::copy_disk(old, &cluster.disk(3))?;
    match fs::remove_file(cluster.folder().join("starts-3.json")) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// Waits until node 3 is rejected, and checks that every view says so.
fn is_rejected(cluster: &Cluster) -> Result<()> {
    wait::until("node 3 is rejected", ELECTION_WITHIN, || {
        Ok(cluster.raft(3)?["membership"] == "rejected")
    })?;
    for page in ["/healthz", "/livez", "/readyz"] {
        let (status, text) = cluster.page(3, page)?;
        ensure!(status == 503 && text.contains("reject"), "{page}: {status} {text}");
    }
    let printed = cluster.run(&["status"])? + &cluster.run(&["logs", "3"])?;
    ensure!(printed.contains("rejected") && printed.contains("has lost state"), "{printed}");
    Ok(())
}
