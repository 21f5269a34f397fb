//! Disk audits: `scripts/audit` proves the ledger's entries from the disks of stopped machines and the public
//! keys alone, and rejects a disk that was tampered with. The cluster is described by a file.

use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use harness::leftovers;
use harness::{Cluster, TIMEOUT, program, wait};
use ledger_service::Region;
use serde_json::Value;
use store::anatomy::Anatomy;

use super::World;
use super::damage::{flip_bit, read_region, sectors_of};

const NODES: [u16; 4] = [1, 2, 3, 4];
/// The number of entries, one block each.
const ENTRIES: u64 = 12;
/// The block that is tampered with.
const TAMPERED: u64 = 5;
const KEYS: &str = "keys/public";

/// `scripts/audit` verifies disks and finds a changed byte.
pub fn disks(world: &mut World) -> Result<()> {
    // The file sets four nodes; the command line overrides its disk size.
    let cluster = world.boot(&["--config", "images/bft.toml", "--disk-size", "16"])?;
    let machines = cluster.machines()?.len();
    ensure!(machines == NODES.len(), "{machines} machines run");
    for number in 1..=ENTRIES {
        let node = NODES[number as usize % NODES.len()];
        let position = cluster.append(node, &format!("entry {number}"))?;
        ensure!(position == number, "entry {number} is at {position}");
    }
    for node in NODES {
        wait::until("a node has the last entry", TIMEOUT, || {
            let read = redis::cmd("LEDGER.GET").arg(ENTRIES).query(&mut cluster.redis(node)?);
            let entry: String = read?;
            Ok(entry == format!("entry {ENTRIES}"))
        })?;
    }
    let output = audit(&cluster, ["node-1/disk.img", KEYS], &[])?;
    let printed = String::from_utf8_lossy(&output.stderr);
    let is_refused = output.status.code() == Some(2) && printed.contains("using this disk");
    ensure!(is_refused, "the disk of a machine that runs: {printed}");

    let pids: Vec<_> = cluster.machines()?.iter().map(|(_, pid)| *pid).collect();
    leftovers::kill_all(&pids)?;
    let mut heads = Vec::new();
    for node in NODES {
        let found = verdict(&cluster, node, 0)?;
        ensure!(found["proven"] == true && found["node"] == node, "{found}");
        heads.push((found["entries"].as_u64(), found["head"].clone()));
    }
    // A quorum of three had the last entry when it was acknowledged.
    let newest = heads.iter().filter(|(entries, _)| *entries == Some(ENTRIES));
    let newest: Vec<_> = newest.map(|(_, head)| head).collect();
    let is_one = newest.windows(2).all(|two| two[0] == two[1]);
    ensure!(newest.len() >= 3 && is_one, "the disks hold {heads:?}");

    tamper(&cluster.disk(2), TAMPERED)?;
    let found = verdict(&cluster, 2, 1)?;
    let is_named = found["proven"] == false && found["fault"]["block"] == TAMPERED;
    ensure!(is_named && found["blocks"] == TAMPERED - 1, "{found}");
    let text = audit(&cluster, ["node-2/disk.img", KEYS], &[])?.stdout;
    let text = String::from_utf8_lossy(&text);
    let sentence = format!("INVALID: block {TAMPERED}: it is damaged on the disk");
    ensure!(text.contains(&sentence), "{text}");
    Ok(())
}

/// Runs `scripts/audit`, which may fail, on a disk or an archived ledger in the cluster's folder.
pub(super) fn audit(
    cluster: &Cluster,
    [file, keys]: [&str; 2],
    options: &[&str],
) -> Result<Output> {
    let mut command = Command::new("scripts/audit");
    command.arg(cluster.folder().join(file)).arg("--keys").arg(cluster.folder().join(keys));
    println!("$ {:?}", command.args(options));
    let output = command.output()?;
    print!("{}", program::text(&output));
    Ok(output)
}

/// The JSON output of `scripts/audit`, which must have this exit status.
pub(super) fn verdict(cluster: &Cluster, node: u16, status: i32) -> Result<Value> {
    let output = audit(cluster, [&format!("node-{node}/disk.img"), KEYS], &["--json"])?;
    ensure!(output.status.code() == Some(status), "the audit has ended with {}", output.status);
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Flips a bit in a block's record. Up to the first checkpoint, the log contains only blocks.
pub(super) fn tamper(disk: &Path, block: u64) -> Result<()> {
    // The disk has its initial size, so the ledger is in its initial place.
    let [_, entries] = Region::of(sectors_of(disk)?).parts();
    let image =
        read_region(disk, &Anatomy::without_snapshots(entries.sectors())?, entries.first())?;
    let (mut location, _) = image.records[block as usize - 1].payload.context("it is empty")?;
    location.sector += entries.first();
    flip_bit(disk, location)
}
