//! Changes of memory and disk sizes.

use anyhow::{Result, ensure};
use harness::{Cluster, TIMEOUT, resp, wait};

use super::World;

const VALUE_BYTES: usize = 250_000;
/// More than machines with 64 MiB can store.
const VALUES: usize = 160;

/// Too little memory is rejected; more memory and larger disks work.
pub fn changed(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--memory", "160", "--disk-size", "384"])?;
    let before = capacity(&cluster)?;
    let mut connection = cluster.redis(1)?;
    for number in 0..VALUES {
        resp::set(&mut connection, &number.to_string(), &value(number))?;
    }
    cluster.run(&["down"])?;
    cluster.fails(&["up", "--memory", "64"], &["give it more memory"])?;
    cluster.fails(&["up", "--memory", "160", "--disk-size", "512"], &["at least double"])?;

    cluster.run(&["up", "--memory", "320", "--disk-size", "1024"])?;
    for node in [1, 2, 3] {
        let mut connection = cluster.redis(node)?;
        for number in (0..VALUES).step_by(7) {
            let found = resp::get(&mut connection, &number.to_string())?;
            ensure!(found == Some(value(number)), "node {node} does not have {number}");
        }
    }
    wait::until("the cluster stores more", TIMEOUT, || {
        Ok(capacity(&cluster)? > before + before / 2)
    })?;
    // A node that is started later has the same amount of memory.
    cluster.run(&["stop", "2"])?;
    cluster.run(&["start", "2"])?;
    let memory = cluster.shell_json(2, "node memory")?;
    let heap_mib = memory["heap_bytes"].as_u64().unwrap_or_default() >> 20;
    ensure!(heap_mib > 200, "node 2 has only {heap_mib} MiB after 'start'");
    Ok(())
}

fn value(number: usize) -> String {
    format!("{number}:{}", "x".repeat(VALUE_BYTES))
}

/// The capacity of the cluster in bytes.
pub fn capacity(cluster: &Cluster) -> Result<usize> {
    resp::capacity(&mut cluster.redis(1)?)
}
