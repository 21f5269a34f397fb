//! Registers instances, and waits until all three nodes know of a change.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, TIMEOUT, wait};
use serde_json::{Value, json};

use crate::suite::NODES;

/// Registers an instance on the host through a node. Its ID is also its metadata `version`.
pub fn register(cluster: &Cluster, node: u16, service: &str, id: &str, port: u16) -> Result<()> {
    let instance = json!({ "address": format!("host:{port}"), "metadata": { "version": id } });
    cluster.mesh(node).put(&format!("services/{service}/instances/{id}"), instance).map(drop)
}

/// Registers an instance, and waits until all nodes see it healthy.
pub fn add_instance(cluster: &Cluster, service: &str, id: &str, port: u16) -> Result<()> {
    register(cluster, NODES[usize::from(port) % NODES.len()], service, id, port)?;
    wait_for_health(cluster, service, id, "healthy", TIMEOUT)
}

/// Waits until all nodes agree that an instance has this health.
pub fn wait_for_health(
    cluster: &Cluster,
    service: &str,
    id: &str,
    health: &str,
    within: Duration,
) -> Result<()> {
    let what = format!("instance {service}/{id} is {health}");
    let holds = |found: &Value| found["instances"][id]["health"] == health;
    wait_on_all(cluster, &what, &format!("services/{service}"), within, holds)
}

/// Waits until a document of the mesh's API meets a condition on all nodes.
pub fn wait_on_all(
    cluster: &Cluster,
    what: &str,
    path: &str,
    within: Duration,
    holds: impl Fn(&Value) -> bool,
) -> Result<()> {
    wait::retry(what, within, || {
        for node in NODES {
            let found = cluster.mesh(node).get(path)?;
            ensure!(holds(&found), "node {node} says {found}");
        }
        Ok(())
    })
}
