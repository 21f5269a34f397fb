//! The replicas of the ledger change, and an auditor who knows only the founders can follow.

use std::process::Command;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, program};
use hostkit::clock;

use super::World;
use super::audit::verdict;

/// Reads and verifies everything at a node, and appends two entries.
pub(super) fn run_auditor(cluster: &Cluster, node: u16) -> Result<()> {
    let mut command = Command::new("python3");
    command.arg("tests/vm/clients/auditor.py").arg(cluster.folder().join("keys/public"));
    let output = command
        .arg(cluster.http_port(node).to_string())
        .arg(cluster.folder().join("notes"))
        .output()?;
    print!("{}", program::text(&output));
    ensure!(output.status.success(), "the auditor is not satisfied");
    Ok(())
}

/// Appends without pauses at the node in `gateway`, which `work` may change. No append may fail. Returns the
/// longest one.
fn under_load(
    cluster: &Cluster,
    node: u16,
    work: impl FnOnce(&AtomicU16) -> Result<()>,
) -> Result<Duration> {
    let gateway = AtomicU16::new(node);
    // Before the work begins, so that each append that it may delay is timed.
    let first = cluster.append(node, "load")?;
    let write = || {
        let (mut longest, mut last) = (Duration::ZERO, first);
        while let node @ 1.. = gateway.load(Ordering::Relaxed) {
            let began = clock::now();
            ensure!(cluster.append(node, "load")? == last + 1, "entry {last} is repeated or lost");
            longest = longest.max(clock::now() - began);
            last += 1;
        }
        Ok(longest)
    };
    std::thread::scope(|scope| {
        let (writer, result) = (scope.spawn(write), work(&gateway));
        gateway.store(0, Ordering::Relaxed);
        result.and(writer.join().expect("it does not panic"))
    })
}

/// Every founder of a ledger with 1,000 entries is replaced under load.
pub fn replaced(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "4"])?;
    (1..=1_000).try_for_each(|at| cluster.append(1, &format!("entry {at}")).map(drop))?;
    run_auditor(&cluster, 2)?;
    let changes = under_load(&cluster, 4, |gateway| {
        for founder in 1..=4 {
            cluster.run(&["add"])?;
            gateway.store(5, Ordering::Relaxed);
            cluster.control("remove", founder)?;
        }
        Ok(())
    })?;
    let failover = under_load(&cluster, 8, |_| {
        cluster.control("pause", 5)?;
        harness::wait::sleep(Duration::from_secs(2))
    })?;
    println!(
        "the longest append: {changes:?} during the changes, {failover:?} when the primary hangs"
    );
    ensure!(changes <= failover, "a change takes longer than a failover");
    cluster.control_each("kill", &[5, 6, 7, 8])?;
    for node in 5..=8 {
        let found = verdict(&cluster, node, 0)?;
        ensure!(found["absent"] == 0 && found["changes"].as_array().map(Vec::len) == Some(8));
    }
    cluster.up(&[])?;
    run_auditor(&cluster, 8)?;
    let file = cluster.folder().join("backup.tar").display().to_string();
    let (backup, ledger) =
        (cluster.run(&["backup", &file, "--json"])?, cluster.json(8, "/v1/ledger")?);
    ensure!(ledger["head"].as_str().is_some_and(|head| backup.contains(head)), "{backup}");
    Ok(())
}

/// An acknowledged entry can be read everywhere at once, and proven.
pub fn reads(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "4"])?;
    for round in 0..100 {
        let path = format!("/v1/ledger/{}", cluster.append(1 + round % 4, "entry")?);
        (1..=4).rev().try_for_each(|node| cluster.json(node, &path).map(drop))?;
    }
    run_auditor(&cluster, 3)
}

/// A cluster shrinks to one node and grows again, also after the loss of a disk.
pub fn shrunk(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "4"])?;
    let expect = |node, members: &str| -> Result<()> {
        cluster.append(node, members)?;
        ensure!(cluster.json(node, "/v1/ledger")?["members"] == members);
        Ok(())
    };
    expect(4, "1 2 3 4")?;
    cluster.control("kill", 1)?;
    std::fs::remove_file(cluster.disk(1))?;
    for (node, members) in [(1, "2 3 4"), (2, "3 4"), (3, "4")] {
        cluster.control("remove", node)?;
        expect(4, members)?;
    }
    cluster.run(&["add"])?;
    expect(5, "4 5")?;
    cluster.fails(&["up", "--ledger-members", "fixed"], &["cannot change back"])?;
    run_auditor(&cluster, 5)
}

/// The ledgers of both releases keep their founders until the owner says otherwise.
pub fn released(world: &mut World) -> Result<()> {
    for commit in ["7b64c7b", "2348381"] {
        let image = format!("target/peers/coterie-{commit}");
        super::require_file(&image, "a released image: scripts/peers/release")?;
        let cluster = world.boot(&["--image", &image])?;
        (1..=40).try_for_each(|at| cluster.append_retrying(1, &format!("entry {at}")).map(drop))?;
        let enable = ["up", "--ledger-members", "dynamic"];
        cluster.fails(&enable, &["too old", "upgrade"])?;
        cluster.run(&["upgrade"])?;
        cluster.run(&["add"])?;
        run_auditor(&cluster, 2)?;
        ensure!(cluster.json(1, "/v1/ledger")?["epoch"] == 0);
        cluster.run(&enable)?;
        for founder in 1..=3 {
            cluster.run(&["add"])?;
            cluster.control("remove", founder)?;
        }
        run_auditor(&cluster, 7)?;
        cluster.run(&["down"])?;
        ensure!(verdict(&cluster, 7, 0)?["entries"].as_u64() >= Some(44));
    }
    Ok(())
}
