//! A cluster of three nodes without faults.

use anyhow::{Result, ensure};
use harness::resp;

use super::World;

/// Every node accepts writes, and all nodes can read them.
pub fn every_node(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let nodes = [1, 2, 3];
    resp::set(&mut cluster.redis(1)?, "greeting", "hello")?;
    cluster.expect(&nodes, "greeting", "hello")?;
    for node in nodes {
        resp::set(&mut cluster.redis(node)?, &format!("of-{node}"), &node.to_string())?;
    }
    for node in nodes {
        cluster.expect(&nodes, &format!("of-{node}"), &node.to_string())?;
        let health = cluster.page(node, "/healthz")?;
        ensure!(health.0 == 200, "node {node} is not healthy: {health:?}");
        // All nodes increment the same counter.
        let count: u16 = redis::cmd("INCR").arg("turns").query(&mut cluster.redis(node)?)?;
        ensure!(count == node, "the counter is {count} after {node} increments");
    }
    Ok(())
}
