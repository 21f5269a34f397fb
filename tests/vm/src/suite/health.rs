//! The health pages tell healthy nodes from others.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, wait};

use super::{World, other_nodes};

/// A follower that is not heard, and a leader that is cut off, are isolated but live, and recover.
pub fn states(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    (1..=3).try_for_each(|node| wait_for(&cluster, node, "healthy"))?;

    let leader = cluster.leader(None)?;
    let follower = other_nodes(leader)[0];
    for other in (1..=3).filter(|node| *node != follower) {
        let (from, to) = (follower.to_string(), other.to_string());
        cluster.run(&["link", &from, &to, "--drop", "100%", "--one-way"])?;
    }
    wait_for(&cluster, follower, "isolated: this node hears the leader")?;
    cluster.run(&["heal"])?;
    wait_for(&cluster, follower, "healthy")?;

    let leader = cluster.leader(None)?;
    let others = other_nodes(leader);
    cluster.partition(leader, &others)?;
    wait_for(&cluster, leader, "isolated: no leader is known")?;
    others.iter().try_for_each(|node| wait_for(&cluster, *node, "healthy"))?;
    cluster.run(&["heal"])?;
    wait_for(&cluster, leader, "healthy")?;

    cluster.run(&["add"])?;
    wait_for(&cluster, 4, "healthy")?;
    cluster.shell(1, "raft remove 4")?;
    wait_for(&cluster, 4, "removed")
}

/// Waits until all pages agree on a state, whose description starts like this.
fn wait_for(cluster: &Cluster, node: u16, description: &str) -> Result<()> {
    let state = description.split(':').next().unwrap_or_default();
    let code = |passes: bool| if passes { 200 } else { 503 };
    wait::until(&format!("node {node} is {description}"), Duration::from_secs(20), || {
        let live = cluster.page(node, "/livez")?;
        ensure!(live.0 == code(state != "removed") && live.1.starts_with(description), "{live:?}");
        for path in ["/healthz", "/readyz"] {
            ensure!(cluster.page(node, path)?.0 == code(state == "healthy"), "{path} differs");
        }
        let metric = cluster.metric(node, &format!("coterie_health{{state=\"{state}\"}}"))?;
        Ok(metric == 1 && cluster.raft(node)?["health"] == state)
    })
}
