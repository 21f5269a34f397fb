//! The operations of a cluster on this host.

use std::fs;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::leftovers;

use super::client::Place::Local;
use super::parts::Operation;
use super::{Expected, Release, SNAPSHOTS, World};
use crate::suite::hypervisors::lone::IMAGE;
use crate::suite::require_file;

const LAST_RELEASE: &str = "target/peers/coterie-c5d094d";

/// The operations that read and write all of the data.
pub fn briefly(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--append", SNAPSHOTS])?;
    let mut expected = Expected::fill(world, Local(&cluster), Release::Current)?;
    transfer_snapshot(&cluster, &mut expected)?;
    lose_power(&cluster, &mut expected)?;
    restore(world, &cluster, &mut expected).map(drop)
}

/// All operations, on data that the last release has begun.
pub fn on_this_host(world: &mut World) -> Result<()> {
    require_file(LAST_RELEASE, "the released image: scripts/peers/release 0.3.0")?;
    let cluster = world.boot(&["--append", SNAPSHOTS, "--image", LAST_RELEASE])?;
    let mut expected = Expected::fill(world, Local(&cluster), Release::Last)?;
    let steps: [(Operation, &[&str]); 10] = [
        (Operation::HeldUpgrade, &["upgrade", "--hold", "--image", IMAGE]),
        (Operation::Rollback, &["upgrade", "--rollback"]),
        (Operation::Upgrade, &["upgrade", "--image", IMAGE]),
        (Operation::Add, &["add"]),
        (Operation::Remove, &["remove", "2"]),
        (Operation::Secure, &["secure", "--force"]),
        (Operation::Rotation, &["ca", "rotate"]),
        (Operation::Rotation, &["ca", "retire"]),
        (Operation::Rotation, &["key", "rotate"]),
        (Operation::Rotation, &["key", "retire"]),
    ];
    for (operation, words) in steps {
        cluster.run(words)?;
        expected.check_after(operation, Local(&cluster))?;
    }
    transfer_snapshot(&cluster, &mut expected)?;
    lose_power(&cluster, &mut expected)?;
    cluster.run(&["down"])?;
    cluster.run(&["up", "--memory", "128", "--disk-size", "1024"])?;
    expected.check_after(Operation::Enlarging, Local(&cluster))?;
    let restored = restore(world, &cluster, &mut expected)?;
    recover(world, &restored, &mut expected)
}

/// Node 3 misses more than the others keep in their logs.
fn transfer_snapshot(cluster: &Cluster, expected: &mut Expected) -> Result<()> {
    cluster.control("kill", 3)?;
    cluster.leader(Some(3))?;
    expected.write_past_the_log(Local(cluster), 1)?;
    cluster.control("start", 3)?;
    expected.expect_snapshot(Local(cluster), 3)?;
    expected.check_after(Operation::SnapshotTransfer, Local(cluster))
}

fn lose_power(cluster: &Cluster, expected: &mut Expected) -> Result<()> {
    leftovers::kill_all(&Vec::from_iter(cluster.machines()?.into_iter().map(|(_, pid)| pid)))?;
    cluster.run(&["up"])?;
    expected.check_after(Operation::PowerLoss, Local(cluster))
}

/// Deletes the cluster after a backup, and returns the one that is restored.
fn restore(world: &mut World, old: &Cluster, expected: &mut Expected) -> Result<Cluster> {
    let file = world.folder.join("backup").to_string_lossy().into_owned();
    old.run(&["backup", &file])?;
    old.run(&["down", "--wipe"])?;
    let new = world.cluster()?;
    let report = new.restore(&file)?;
    ensure!(report.contains("restored and verified"), "{report}");
    expected.check_after(Operation::Restore, Local(&new))?;
    Ok(new)
}

/// Two of the three disks are lost.
fn recover(world: &mut World, old: &Cluster, expected: &mut Expected) -> Result<()> {
    // Node 3 has then applied all that is expected.
    expected.write_past_the_log(Local(old), 3)?;
    old.run(&["down"])?;
    [1, 2].into_iter().try_for_each(|node| fs::remove_file(old.disk(node)))?;
    let new = world.cluster()?;
    let base = new.port_base.to_string();
    old.run(&["recover", "--from", "3", "--into", &new.name, "--port-base", &base])?;
    expected.check_after(Operation::Restore, Local(&new))
}
