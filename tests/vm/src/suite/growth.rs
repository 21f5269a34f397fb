//! The image grows, and no cluster is left behind for lack of memory.

use std::fs;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, resp};
use serde_json::Value;

use super::rolling::{CURRENT, SECOND_RELEASE};
use super::{NODES, World, require_file};

const VALUE_BYTES: usize = 100_000;
/// A machine of 32 MiB has less heap than this, and one of 48 MiB has more, whatever the image.
const HEAP_BYTES: u64 = 28 << 20;

/// A cluster that has asked for 32 MiB gets the smallest machines, however its nodes are started.
pub fn below_smallest(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--memory", "32"])?;
    cluster.write(1, "key", "value")?;
    cluster.run(&["down"])?;
    expect_notice(&cluster, &["up"], "48 MiB of memory, because 32 MiB are too little")?;
    cluster.run(&["stop", "2"])?;
    expect_notice(&cluster, &["start", "2"], "48 MiB")?;
    for node in NODES {
        let heap = cluster.shell_json(node, "node memory")?["heap_bytes"].as_u64();
        ensure!(heap > Some(HEAP_BYTES), "node {node} has a heap of {heap:?} bytes");
    }
    cluster.expect(&NODES, "key", "value")?;
    cluster.run(&["down"])?;
    let printed = cluster.warns(&["up", "--memory", "48"], &[])?;
    ensure!(!printed.contains("too little"), "{printed}");
    Ok(())
}

/// Machines whose data no longer fits get more memory, and so does a node that joins them.
pub fn outgrown(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--memory", "64"])?;
    let stored = fill(&cluster)?;
    cluster.run(&["down"])?;
    // This takes memory from the store as a much larger image would.
    let file = cluster.folder().join(launcher::state::DESCRIPTION);
    let mut description: Value = serde_json::from_slice(&fs::read(&file)?)?;
    description["memory_mib"] = 49.into();
    fs::write(&file, description.to_string())?;
    for command in ["up", "add"] {
        expect_notice(&cluster, &[command], "65 MiB of memory, because 49 MiB are too little")?;
    }
    check(&cluster, &[1, 2, 3, 4], stored)
}

/// Stores that release 0.2.0 has filled survive an upgrade and a power failure. No release holds more data.
pub fn full_release(world: &mut World) -> Result<()> {
    require_file(SECOND_RELEASE, "the released image: scripts/peers/release 0.2.0")?;
    for memory in ["48", "64"] {
        let cluster = world.boot(&["--image", SECOND_RELEASE, "--memory", memory])?;
        let stored = fill(&cluster)?;
        cluster.run(&["upgrade", "--image", CURRENT])?;
        cluster.run(&["down"])?;
        cluster.run(&["up"])?;
        check(&cluster, &NODES, stored).with_context(|| format!("with {memory} MiB"))?;
        cluster.run(&["down"])?;
    }
    Ok(())
}

fn expect_notice(cluster: &Cluster, words: &[&str], text: &str) -> Result<()> {
    let printed = cluster.warns(words, &[text])?;
    ensure!(printed.matches("too little").count() == 1, "not one notice: {printed}");
    Ok(())
}

fn value(key: usize) -> String {
    format!("{key}:{}", "x".repeat(VALUE_BYTES))
}

/// Writes until the store is full, and returns the number of keys.
fn fill(cluster: &Cluster) -> Result<usize> {
    let mut redis = cluster.redis(1)?;
    let refusal = (0..1_000)
        .find_map(|key| Some(key).zip(resp::set(&mut redis, &key.to_string(), &value(key)).err()));
    let (stored, error) = refusal.context("the store is never full")?;
    ensure!(stored > 0 && error.to_string().contains("OOM"), "after {stored} values: {error}");
    Ok(stored)
}

fn check(cluster: &Cluster, nodes: &[u16], stored: usize) -> Result<()> {
    (0..stored).try_for_each(|key| cluster.expect(nodes, &key.to_string(), &value(key)))
}
