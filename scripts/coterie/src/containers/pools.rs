//! Points out the containers whose requests have had to wait for an instance.

use std::collections::BTreeSet;
use std::time::Duration;

use api::{Cluster, client};
use operations::containers::rows;
use serde_json::Value;

/// This is only a hint, so a node that does not answer at once is left out.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Asks the nodes of the replicas in a listing, because only those know about their pools.
pub(super) fn suggest_instances(cluster: &dyn Cluster, listing: &Value) {
    let hosts =
        BTreeSet::from_iter(rows(listing, "replicas").iter().map(|row| row["node"].to_string()));
    let nodes =
        cluster.nodes().filter(|it| hosts.contains(&it.to_string()) && cluster.is_running(*it));
    let statuses = nodes.filter_map(|node| {
        let reply =
            client::call(cluster, "GET", cluster.http(node), "/v1/schedule", TIMEOUT).ok()?;
        serde_json::from_str::<Value>(&reply.text).ok()
    });
    for name in BTreeSet::from_iter(statuses.flat_map(|status| kept_waiting(&status))) {
        eprintln!(
            "note: requests to '{name}' have waited for an instance; to handle more at a time, run it with a \
             higher --instances, and enough --memory"
        );
    }
}

/// The containers in a node's status whose replicas have kept requests waiting.
fn kept_waiting(status: &Value) -> Vec<String> {
    let replicas =
        rows(status, "replicas").iter().filter(|row| row["instance_waits"].as_u64() > Some(0));
    replicas.filter_map(|row| Some(row["replica"].as_str()?.split_once('/')?.0.into())).collect()
}
