//! HTTP requests to one node of a cluster, with the cluster's credentials.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;

use crate::cluster::{Cluster, StoredEntries};
use crate::transport::{self, Reply};

/// How long a node may take for a report.
pub const PAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends a `GET` to the HTTP port of a node, or a `PUT` if there is JSON for it. Every command begins with
/// such a request, so this is where it finds out that the cluster was locked or has another authority.
///
/// # Errors
/// If there is no response in time.
pub fn request(
    cluster: &dyn Cluster,
    address: SocketAddr,
    path: &str,
    json: Option<&str>,
    timeout: Duration,
) -> anyhow::Result<Reply> {
    let send = || cluster.credentials().attempt(address, path, json, timeout);
    let mut attempt = send();
    if attempt.needs_trust() && cluster.renew_trust()? {
        attempt = send();
    }
    attempt.reply()
}

/// Sends a request without a body to the HTTP port of a node, exactly once.
///
/// # Errors
/// If there is no response in time.
pub fn call(
    cluster: &dyn Cluster,
    method: &str,
    address: SocketAddr,
    path: &str,
    timeout: Duration,
) -> anyhow::Result<Reply> {
    let response = transport::exchange(&cluster.agent(timeout), method, address, path)?;
    Ok(Reply { status: response.status().as_u16(), text: String::from_utf8(response.into_body())? })
}

/// Gets a document from a node.
///
/// # Errors
/// If the request fails, or takes more than two seconds.
pub fn text(cluster: &dyn Cluster, node: u16, path: &str) -> anyhow::Result<String> {
    request(cluster, cluster.http(node), path, None, PAGE_TIMEOUT)?.into_success()
}

/// Gets a JSON document from a node.
///
/// # Errors
/// If the request fails or takes more than two seconds, or the answer is not JSON.
pub fn page(cluster: &dyn Cluster, node: u16, path: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&text(cluster, node, path)?)?)
}

/// Gets the Raft status of a node.
///
/// # Errors
/// If the node does not answer.
pub fn raft_status(cluster: &dyn Cluster, node: u16) -> anyhow::Result<Value> {
    page(cluster, node, "/v1/raft/status")
}

/// Asks a node which entries of the ledger its disk has. Pruned ones count, because no disk needs them.
pub fn stored_entries(cluster: &dyn Cluster, node: u16) -> Option<StoredEntries> {
    let status = page(cluster, node, "/v1/ledger").ok()?;
    let mut stored = StoredEntries::parse(status["stored"].as_str()?)?;
    stored
        .ranges
        .extend(status["pruned"].as_u64().filter(|it| *it > 0).map(|it| 1..it.saturating_add(1)));
    Some(stored)
}
