//! The cost of many nodes.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::threads::{self, Stop};
use harness::{resp, wait};

use runner::World;

const CLIENTS: usize = 64;
/// The usual factor is 14, and this leaves room for a noisy host. Release 0.3.0 often exceeds it.
const SLOWDOWN_MAX: usize = 20;

/// The cost of a write grows about as the number of nodes does.
pub fn writes(world: &mut World) -> Result<()> {
    let (few, many) = (count_writes(world, "3")?, count_writes(world, "32")?);
    println!("3 nodes have taken {few} writes, and 32 nodes {many}");
    ensure!(SLOWDOWN_MAX * many >= few, "32 nodes are too slow");
    Ok(())
}

/// Those of five seconds at the leader, after the machines' code has been translated.
fn count_writes(world: &mut World, nodes: &str) -> Result<usize> {
    let cluster = world.boot(&["--nodes", nodes])?;
    let leader = cluster.leader(None)?;
    let write = |client: usize, stop: &Stop| {
        let (mut connection, key, mut count) = (cluster.redis(leader)?, client.to_string(), 0);
        while !stop.is_set() {
            resp::set(&mut connection, &key, "value")?;
            count += 1;
        }
        Ok(count)
    };
    let load = || threads::during(0..CLIENTS, write, || wait::sleep(Duration::from_secs(5)));
    let ((), counts) = load().and_then(|_| load())?;
    cluster.run(&["down"])?;
    Ok(counts.iter().sum())
}
