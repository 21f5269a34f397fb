//! Starts the nodes again after their disks were written.

use std::collections::BTreeMap;

use anyhow::ensure;
use api::patience::Patience;
use api::readiness::READY_TIMEOUT;
use api::{Cluster, client, status};
use hostkit::progress::Progress;
use remote::machine;

/// Restarts all nodes, and waits until they are healthy. `entries` has the number of the ledger's entries on
/// the disks, if these may be from different times.
///
/// A replica on an old disk has forgotten what it has signed, so a quorum of such replicas could decide a
/// position again. Therefore the nodes with the longest ledger start first. Each of the others starts only
/// when the one before it has caught up.
pub(super) fn resume(cluster: &dyn Cluster, entries: &BTreeMap<u16, u64>) -> anyhow::Result<()> {
    let most = entries.values().copied().max().unwrap_or(0);
    let (behind, ahead): (Vec<_>, Vec<_>) =
        cluster.nodes().partition(|node| entries.get(node).is_some_and(|it| *it < most));
    ahead.iter().try_for_each(|node| cluster.restart(*node))?;
    let has_started = |node| machine::of(cluster, node).is_ok_and(|it| !it.is_seized);
    for node in behind {
        wait(cluster, &ahead, "to restart", has_started)?;
        cluster.restart(node)?;
        wait(cluster, &[node], "to restart", has_started)?;
        wait(cluster, &[node], "to fetch the ledger", |node| has_caught_up(cluster, node, most))?;
    }
    let is_back =
        |node| has_started(node) && status::of_one(cluster, node).health.name == "healthy";
    wait(cluster, &Vec::from_iter(cluster.nodes()), "to become healthy", is_back)
}

/// Whether a node knows so many entries of the ledger, or will never vote.
fn has_caught_up(cluster: &dyn Cluster, node: u16, entries: u64) -> bool {
    let reply =
        client::request(cluster, cluster.http(node), "/v1/ledger", None, client::PAGE_TIMEOUT);
    reply.is_ok_and(|reply| {
        let ledger: serde_json::Value = serde_json::from_str(&reply.text).unwrap_or_default();
        reply.status == 404
            || ledger["state"] == "off"
            || ledger["entries"].as_u64() >= Some(entries)
    })
}

fn wait(
    cluster: &dyn Cluster,
    nodes: &[u16],
    what: &str,
    is_done: impl Fn(u16) -> bool,
) -> anyhow::Result<()> {
    let mut progress = Progress::new();
    let mut patience = Patience::new(READY_TIMEOUT);
    while let Some(node) = nodes.iter().copied().find(|node| !is_done(*node)) {
        ensure!(
            !patience.has_run_out(cluster, nodes.iter().copied()),
            "node {node} has failed {what}; see '{}', and repeat the command when its machine runs",
            cluster.command("status")
        );
        cluster.look_for(node, &[]);
        progress.pause(&format!("waiting for node {node} {what}"))?;
    }
    Ok(())
}
