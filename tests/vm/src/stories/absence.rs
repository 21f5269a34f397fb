//! A ledger node is down while the others decide more blocks than they keep in memory.

use std::time::Duration;

use anyhow::Context;
use redis::Connection;
use serde_json::Value;

use crate::clock;
use crate::cluster::Cluster;
use crate::stories::{Ending, World};

/// The number of blocks that the node misses, one per entry: several windows.
const MISSED: usize = 200;
/// How long a node may take to catch up after its restart.
const BACK_WITHIN: Duration = Duration::from_secs(30);

/// The node installs a proven state, votes again, and serves the entries that it missed. It fetches these
/// from the other nodes and accepts what enough of them agree on.
pub fn comes_back(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(&["--nodes", "4"])?;
    let mut connection = cluster.redis(2)?;
    append(&mut connection, 1)?;
    cluster.order("kill", 4)?;
    for position in 2..2 + MISSED {
        append(&mut connection, position)?;
    }
    cluster.order("start", 4)?;
    let last = 2 + MISSED;
    let since = clock::now();
    // An entry that arrives while the node installs a state has an unknown outcome, and cannot be retried.
    clock::wait("node 4 installs a state", BACK_WITHIN, || {
        let status: Value =
            serde_json::from_str(&cluster.run(&["sh", "4", "bft status --json"])?)?;
        Ok(status["low_watermark"].as_u64() > Some(0))
    })?;
    while append(&mut cluster.redis(4)?, last).is_err() {
        anyhow::ensure!(clock::now() - since < BACK_WITHIN, "node 4 appends nothing");
        std::thread::sleep(Duration::from_millis(100));
    }
    println!("node 4 appends again after {:.2} s", (clock::now() - since).as_secs_f64());

    for position in [1, 2, 60, 130, last - 1, last] {
        let read: String = redis::cmd("LEDGER.GET").arg(position).query(&mut cluster.redis(4)?)?;
        anyhow::ensure!(read == format!("entry {position}"), "{position} is '{read}'");
    }
    let absent = verified(&cluster)?["absent"].as_u64().context("no number of absent blocks")?;
    anyhow::ensure!(
        absent > 60,
        "only {absent} blocks were not on its disk: it was not away for long"
    );
    // Without node 1, a quorum needs node 4.
    cluster.order("kill", 1)?;
    let since = clock::now();
    while append(&mut cluster.redis(3)?, last + 1).is_err() {
        anyhow::ensure!(clock::now() - since < BACK_WITHIN, "three of four append nothing");
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(Ending::Good)
}

/// Appends an entry that contains its position, and checks that position.
fn append(connection: &mut Connection, position: usize) -> anyhow::Result<()> {
    let entry = format!("entry {position}");
    let answer = redis::cmd("LEDGER.APPEND").arg(&entry).query(connection);
    let (at, _, _): (usize, String, u64) = answer.with_context(|| entry.clone())?;
    anyhow::ensure!(at == position, "'{entry}' is at {at}");
    Ok(())
}

/// The report of node 4 on its disk, after a complete verification.
fn verified(cluster: &Cluster) -> anyhow::Result<Value> {
    let since = clock::now();
    loop {
        let text = cluster.run(&["sh", "4", "bft verify --json"])?;
        let report: Value = serde_json::from_str(&text)?;
        if report["state"] != "running" {
            return Ok(report);
        }
        anyhow::ensure!(clock::now() - since < BACK_WITHIN, "it is still verifying: {report}");
        std::thread::sleep(Duration::from_millis(200));
    }
}
