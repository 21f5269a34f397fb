//! Damaged disks: a node repairs entries with copies from other nodes, and never drops one that no node has.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use block::SECTOR_BYTES;
use harness::{Cluster, TIMEOUT, resp, wait};
use store::anatomy::{Anatomy, DiskImage, DiskOffset};

use super::{World, other_nodes};

/// The smallest disk size, and early snapshots. The ledger uses the last quarter of the disk.
const OPTIONS: [&str; 4] = ["--disk-size", "16", "--append", "coterie.snapshot=200"];
const WRITES: usize = 260;

/// Damages a snapshot and an entry after it. The node starts, logs the damage, repairs it with copies from
/// the other nodes, and serves.
pub fn repaired(world: &mut World) -> Result<()> {
    let cluster = world.boot(&OPTIONS)?;
    write_many(&cluster)?;
    let leader = cluster.leader(None)?;
    let victim = other_nodes(leader)[0];
    cluster.wait_until_follows(victim, leader)?;
    cluster.control("stop", victim)?;
    let disk = cluster.disk(victim);
    let image = read_log(&disk)?;
    let snapshot = image.snapshots.last().context("a snapshot was taken")?;
    flip_bit(&disk, DiskOffset { sector: snapshot.data.start, offset: 7 })?;
    flip_bit(&disk, payload_of(&image, image.records.len() - 20)?)?;

    cluster.control("start", victim)?;
    cluster.wait_until_follows(victim, leader)?;
    let repaired = || cluster.metric(victim, "coterie_disk_repaired_total");
    wait::until("the node repairs its disk", TIMEOUT, || Ok(repaired()? >= 1))?;
    ensure!(cluster.raft(victim)?["damage"].is_null(), "something is damaged still");
    let log = cluster.run(&["logs", &victim.to_string()])?;
    for wanted in ["the snapshot of entry", "going on from entry", "is damaged", "is repaired"] {
        ensure!(log.contains(wanted), "the log does not say {wanted:?}");
    }
    for number in (0..WRITES).step_by(13) {
        cluster.expect(&[victim], &format!("key-{number}"), "good")?;
    }
    // The repair must be on the disk, so that the node no longer depends on the others.
    cluster.control("stop", victim)?;
    let image = read_log(&disk)?;
    let is_whole = image.records.iter().all(|record| record.is_payload_intact);
    ensure!(is_whole, "the repair is not on the disk");
    Ok(())
}

/// Damages both snapshots of two nodes whose logs do not reach back to the first entry. Both nodes must fetch
/// the state from the third one, although a majority has lost it.
pub fn recalled(world: &mut World) -> Result<()> {
    let cluster = world.boot(&OPTIONS)?;
    (0..3).try_for_each(|_| write_many(&cluster))?;
    let leader = cluster.leader(None)?;
    for node in [1, 2, 3] {
        let taken = || cluster.metric(node, "coterie_snapshots_taken_total");
        wait::until("two snapshots are taken", TIMEOUT, || Ok(taken()? >= 2))?;
    }
    cluster.control_each("stop", &[1, 2, 3])?;
    let victims = other_nodes(leader);
    for victim in &victims {
        let disk = cluster.disk(*victim);
        let image = read_log(&disk)?;
        ensure!(image.snapshots.len() == 2, "there are two snapshots");
        let reaches_back = image.records.first().is_some_and(|record| record.index.0 == 1);
        ensure!(!reaches_back, "the log should have been given up");
        for snapshot in &image.snapshots {
            flip_bit(&disk, DiskOffset { sector: snapshot.data.start, offset: 7 })?;
        }
    }
    cluster.control_each("start", &[1, 2, 3])?;
    for victim in &victims {
        let has_state = || Ok(cluster.raft(*victim).is_ok_and(|status| status["damage"].is_null()));
        wait::until("the state has come", TIMEOUT, has_state)?;
        cluster.prints(&["logs", &victim.to_string()], &["another node is asked for one"])?;
    }
    cluster.write(1, "after", "good")?;
    cluster.expect(&[1, 2, 3], "after", "good")?;
    for number in (0..WRITES).step_by(13) {
        cluster.expect(&[1, 2, 3], &format!("key-{number}"), "good")?;
    }
    Ok(())
}

/// Damages one entry on all three disks. The cluster stops and reports why, and continues as soon as one disk
/// is intact again.
pub fn nowhere(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--disk-size", "16"])?;
    write_many(&cluster)?;
    cluster.expect(&[1, 2, 3], &format!("key-{}", WRITES - 1), "good")?;
    let mut damaged = Vec::new();
    for node in [1, 2, 3] {
        cluster.control("stop", node)?;
        let image = read_log(&cluster.disk(node))?;
        damaged.push(payload_of(&image, 100)?);
    }
    for (node, location) in (1..).zip(&damaged) {
        flip_bit(&cluster.disk(node), *location)?;
    }
    cluster.control_each("start", &[1, 2, 3])?;
    for node in [1, 2, 3] {
        let says_why = || {
            let status = cluster.raft(node)?;
            let damage = status["damage"].as_str().unwrap_or_default().to_string();
            Ok(damage.contains("entry 101") && damage.contains("no other node has an intact copy"))
        };
        wait::until("a node says why it stops", TIMEOUT, says_why)?;
    }
    let answer = resp::set(&mut cluster.redis(1)?, "after", "bad");
    ensure!(answer.is_err(), "a write is accepted by a cluster that lacks an entry");

    cluster.control("stop", 2)?;
    flip_bit(&cluster.disk(2), damaged[1])?;
    cluster.control("start", 2)?;
    cluster.leader(None)?;
    cluster.write(1, "after", "good")?;
    cluster.expect(&[1, 2, 3], "after", "good")?;
    cluster.expect(&[1, 2, 3], "key-100", "good")
}

fn write_many(cluster: &Cluster) -> Result<()> {
    let mut connection = cluster.redis(1)?;
    for number in 0..WRITES {
        resp::set(&mut connection, &format!("key-{number}"), "good")?;
    }
    Ok(())
}

/// Reads the replicated log on the disk of a stopped machine.
fn read_log(disk: &Path) -> Result<DiskImage> {
    read_region(disk, &Anatomy::new(sectors_of(disk)?)?, 0)
}

/// The size of a disk in sectors.
pub(super) fn sectors_of(disk: &Path) -> Result<u64> {
    Ok(fs::metadata(disk)?.len() / SECTOR_BYTES as u64)
}

/// Reads the part of a disk that begins at the sector `first`.
pub(super) fn read_region(disk: &Path, anatomy: &Anatomy, first: u64) -> Result<DiskImage> {
    let bytes = fs::read(disk)?;
    let read = |sector: u64| {
        let start = (first + sector) as usize * SECTOR_BYTES;
        bytes[start..start + SECTOR_BYTES].try_into().expect("a sector")
    };
    anatomy.look(&read).context("there is no store on the disk")
}

/// The first payload byte of the record at a position, or of the next record that has a payload.
fn payload_of(image: &DiskImage, position: usize) -> Result<DiskOffset> {
    let payload = image.records.iter().skip(position).find_map(|record| record.payload);
    Ok(payload.context("there are records with content")?.0)
}

/// Flips a bit. A second call restores it.
pub(super) fn flip_bit(disk: &Path, location: DiskOffset) -> Result<()> {
    let file = fs::File::options().read(true).write(true).open(disk)?;
    let at = location.sector * SECTOR_BYTES as u64 + location.offset as u64;
    let mut byte = [0];
    file.read_exact_at(&mut byte, at)?;
    file.write_all_at(&[byte[0] ^ 1], at)?;
    Ok(())
}
