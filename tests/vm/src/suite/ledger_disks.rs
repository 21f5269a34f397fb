//! The ledger on disks that are damaged or small.

use anyhow::{Result, ensure};
use harness::{TIMEOUT, resp, wait};
use serde_json::Value;

use super::World;
use super::audit::{tamper, verdict};

const NODES: [u16; 4] = [1, 2, 3, 4];
const ENTRIES: u64 = 120;

/// Three of four disks are damaged, each at another block. All become complete again.
pub fn damaged(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "4", "--disk-size", "16"])?;
    (1..=ENTRIES).try_for_each(|at| cluster.append(1, &format!("entry {at}")).map(drop))?;
    let wait_for = |field: &str, value: Value| {
        NODES.into_iter().try_for_each(|node| {
            let has_it = || Ok(cluster.json(node, "/v1/ledger")?[field] == value);
            wait::until(&format!("node {node} has {field} {value}"), TIMEOUT, has_it)
        })
    };
    let are_complete = || wait_for("stored", format!("1-{ENTRIES}").into());
    are_complete()?;
    cluster.control_each("kill", &NODES)?;
    for (node, record) in [(1, 5), (2, 17), (3, 29)] {
        tamper(&cluster.disk(node), record)?;
        verdict(&cluster, node, 1)?;
    }
    cluster.control_each("start", &NODES)?;
    are_complete()?;
    wait_for("damaged_records", 0.into())?;
    for node in NODES {
        let mut connection = cluster.redis(node)?;
        for at in 1..=ENTRIES {
            let read: String = redis::cmd("LEDGER.GET").arg(at).query(&mut connection)?;
            ensure!(read == format!("entry {at}"), "node {node} has '{read}' at {at}");
        }
        let fetched: u64 = cluster.sample(node, "coterie_ledger_fetched_blocks_total")?;
        ensure!(fetched == u64::from(node < 4), "node {node} has fetched {fetched} blocks");
    }
    cluster.control_each("kill", &NODES)?;
    for node in NODES {
        let found = verdict(&cluster, node, 0)?;
        ensure!(found["entries"] == ENTRIES && found["absent"] == 0, "{found}");
    }
    Ok(())
}

/// Long entries fill the ledger itself, not the log of signatures, and no node drops out on the way.
pub fn small(world: &mut World) -> Result<()> {
    let entry = "x".repeat(30_000);
    for (mib, writers, entries) in [("16", 1, 60), ("32", 16, 128)] {
        let cluster = world.boot(&["--nodes", "4", "--disk-size", mib])?;
        let write = |node| -> Result<()> {
            let mut connection = cluster.redis(node)?;
            for _ in 0..entries / writers {
                resp::append(&mut connection, &entry)?;
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let threads =
                Vec::from_iter((0..writers).map(|at| scope.spawn(move || write(NODES[at % 4]))));
            threads.into_iter().try_for_each(|thread| thread.join().expect("it does not panic"))
        })?;
        for node in NODES {
            cluster.append(node, "it still takes part")?;
        }
        ensure!(cluster.serial_log(1)?.contains("% full"), "there was no warning");
        cluster.run(&["down"])?;
    }
    Ok(())
}

/// A full ledger goes on when the disks have grown, twice.
pub fn grown(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--disk-size", "16"])?;
    let (entry, mut length) = ("x".repeat(30_000), 0);
    for mib in ["16", "32", "64"] {
        cluster.up(&["--disk-size", mib])?;
        let before = std::mem::replace(&mut length, cluster.append_retrying(1, &entry)?);
        let refusal = loop {
            match cluster.append(1, &entry) {
                Ok(position) => length = position,
                Err(error) => break format!("{error:#}"),
            }
        };
        ensure!(refusal.contains("is full") && length >= before * 19 / 10, "{refusal} at {length}");
        let status = cluster.run(&["status"])?;
        ensure!(status.contains("the ledger is 100 % full"), "{status}");
        wait::until("a backup has all", TIMEOUT, || {
            Ok(cluster.json(2, "/v1/ledger")?["stored"] == format!("1-{length}"))
        })?;
        cluster.control_each("kill", &[1, 2, 3])?;
        ensure!(verdict(&cluster, 2, 0)?["entries"] == length);
    }
    Ok(())
}
