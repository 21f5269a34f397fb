//! Byzantine faults: one of four nodes lies in several ways in turn. The others continue, and identify the
//! liar where its lies can be proven.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Cluster;
use launcher::clock;
use serde_json::Value;

use super::World;

/// The liar. Node 1 is the primary of the first view.
const LIAR_NAME: &str = "1";
const HONEST: [u16; 3] = [2, 3, 4];
/// How long the honest nodes may take to agree, including one or two view changes.
const WITHIN: Duration = Duration::from_secs(15);
/// The number of entries that are appended during each kind of lie.
const ENTRIES: usize = 12;

/// One Byzantine node of four is outvoted and identified.
pub fn outvoted(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "4", "--adversary"])?;
    cluster.prints(&["logs", "1"], &["THIS IMAGE IS FOR TESTS"])?;
    let mut appended = 0;
    for lie in ["equivocate", "silent", "delay", "forge"] {
        cluster.shell(1, &format!("bft adversary {lie}"))?;
        let since = clock::now();
        for at in 0..ENTRIES {
            let entry = format!("{lie} {at}");
            cluster.append_retrying(HONEST[at % HONEST.len()], &entry)?;
            appended += 1;
        }
        println!("{lie}: {ENTRIES} entries in {:.2} s", (clock::now() - since).as_secs_f64());
        agree(&cluster, appended)?;
        match lie {
            "equivocate" => appended += named(&cluster, "proven_liars")?,
            "forge" => appended += named(&cluster, "bad_signatures_from")?,
            _ => {}
        }
    }
    cluster.shell(1, "bft adversary off")?;
    Ok(())
}

/// Waits until the honest nodes have the same chain, with at least this many entries.
fn agree(cluster: &Cluster, entries_min: u64) -> Result<()> {
    let since = clock::now();
    loop {
        let all = HONEST.map(|node| cluster.shell_json(node, "bft status"));
        let all = all.into_iter().collect::<Result<Vec<_>>>()?;
        let entries: Vec<u64> = all.iter().filter_map(|one| one["entries"].as_u64()).collect();
        let is_same = all.windows(2).all(|two| two[0]["head"] == two[1]["head"]);
        if is_same && entries.iter().all(|entries| *entries >= entries_min) {
            return no_honest_liar(&all);
        }
        ensure!(since.elapsed() <= WITHIN, "they do not agree: {all:?}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Checks that no honest node is accused.
fn no_honest_liar(all: &[Value]) -> Result<()> {
    for one in all {
        let named = one["proven_liars"].as_str().unwrap_or(LIAR_NAME);
        ensure!(named == LIAR_NAME, "an honest node is named: {one}");
    }
    Ok(())
}

/// Waits until an honest node identifies the liar. Returns the number of entries that this took: a node that
/// has a quorum without the liar ignores its other messages, so one of them must be needed first.
fn named(cluster: &Cluster, what: &str) -> Result<u64> {
    let since = clock::now();
    let mut appended = 0;
    loop {
        for node in HONEST {
            if cluster.shell_json(node, "bft status")?[what].as_str() == Some(LIAR_NAME) {
                return Ok(appended);
            }
        }
        ensure!(since.elapsed() <= WITHIN, "nobody says that node {LIAR_NAME} lies ({what})");
        cluster.append_retrying(HONEST[0], &format!("{what} {appended}"))?;
        appended += 1;
    }
}
