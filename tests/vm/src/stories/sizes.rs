//! Changes of memory and disk sizes.

use anyhow::Context;

use crate::client;
use crate::cluster::Cluster;
use crate::stories::{Ending, World};

const VALUE_BYTES: usize = 250_000;
/// More than machines with 64 MiB can store.
const VALUES: usize = 160;

/// Too little memory is rejected; more memory and larger disks work.
pub fn changed(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(&["--memory", "160", "--disk-size", "384"])?;
    let before = capacity(&cluster)?;
    let mut connection = cluster.redis(1)?;
    for number in 0..VALUES {
        client::set(&mut connection, &number.to_string(), &value(number))?;
    }
    cluster.run(&["down"])?;
    let refused = cluster.run_in_vain(&["up", "--memory", "64"])?;
    anyhow::ensure!(refused.contains("give it more memory"), "it is refused with: {refused}");
    let refused = cluster.run_in_vain(&["up", "--memory", "160", "--disk-size", "512"])?;
    anyhow::ensure!(
        refused.contains("at least double"),
        "a slightly larger disk is refused with: {refused}"
    );

    cluster.run(&["up", "--memory", "320", "--disk-size", "1024"])?;
    for node in [1, 2, 3] {
        let mut connection = cluster.redis(node)?;
        for number in (0..VALUES).step_by(7) {
            let found = client::get(&mut connection, &number.to_string())?;
            anyhow::ensure!(found == Some(value(number)), "node {node} does not have {number}");
        }
    }
    crate::clock::wait("the cluster stores more", client::TIMEOUT, || {
        Ok(capacity(&cluster)? > before + before / 2)
    })?;
    // A node that is started later has the same amount of memory.
    cluster.run(&["stop", "2"])?;
    cluster.run(&["start", "2"])?;
    let memory: serde_json::Value =
        serde_json::from_str(&cluster.run(&["sh", "2", "node memory --json"])?)?;
    let heap_mib = memory["heap_bytes"].as_u64().unwrap_or_default() >> 20;
    anyhow::ensure!(heap_mib > 200, "node 2 has only {heap_mib} MiB after 'start'");
    Ok(Ending::Good)
}

fn value(number: usize) -> String {
    format!("{number}:{}", "x".repeat(VALUE_BYTES))
}

/// The capacity of the cluster in bytes.
pub fn capacity(cluster: &Cluster) -> anyhow::Result<usize> {
    let info: String = redis::cmd("INFO").arg("memory").query(&mut cluster.redis(1)?)?;
    let bytes = info.lines().find_map(|line| line.strip_prefix("maxmemory:"));
    Ok(bytes.context("the node says no maxmemory")?.trim().parse()?)
}
