//! The health pages tell healthy nodes from others.

use std::time::Duration;

use anyhow::{Context, ensure};

use crate::cluster::Cluster;
use crate::stories::{Ending, World};
use crate::{client, clock};

/// A follower that is not heard, and a leader that is cut off, are isolated but live, and recover.
pub fn states(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(&[])?;
    (1..=3).try_for_each(|node| wait_for(&cluster, node, "healthy"))?;

    let leader = cluster.leader(None)?;
    let follower = (1..=3).find(|node| *node != leader).context("a follower")?;
    for other in (1..=3).filter(|node| *node != follower) {
        let (from, to) = (follower.to_string(), other.to_string());
        cluster.run(&["link", &from, &to, "--drop", "100%", "--one-way"])?;
    }
    wait_for(&cluster, follower, "isolated: this node hears the leader")?;
    cluster.run(&["heal"])?;
    wait_for(&cluster, follower, "healthy")?;

    let leader = cluster.leader(None)?;
    let others: Vec<u16> = (1..=3).filter(|node| *node != leader).collect();
    cluster.part(leader, &others)?;
    wait_for(&cluster, leader, "isolated: no leader is known")?;
    others.iter().try_for_each(|node| wait_for(&cluster, *node, "healthy"))?;
    cluster.run(&["heal"])?;
    wait_for(&cluster, leader, "healthy")?;

    cluster.run(&["add"])?;
    wait_for(&cluster, 4, "healthy")?;
    cluster.run(&["sh", "1", "raft remove 4"])?;
    wait_for(&cluster, 4, "removed")?;
    Ok(Ending::Good)
}

/// Waits until all pages agree on a state, whose description starts like this.
fn wait_for(cluster: &Cluster, node: u16, description: &str) -> anyhow::Result<()> {
    let (port, state) =
        (cluster.http_port(node), description.split(':').next().unwrap_or_default());
    let code = |passes: bool| if passes { 200 } else { 503 };
    clock::wait(&format!("node {node} is {description}"), Duration::from_secs(20), || {
        let live = client::page(port, "/livez")?;
        ensure!(live.0 == code(state != "removed") && live.1.starts_with(description), "{live:?}");
        for path in ["/healthz", "/readyz"] {
            ensure!(client::page(port, path)?.0 == code(state == "healthy"), "{path} differs");
        }
        let metric = client::metric(port, &format!("coterie_health{{state=\"{state}\"}}"))?;
        Ok(metric == 1 && cluster.raft(node)?["health"] == state)
    })
}
