//! Two clusters as regions of one mesh.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::backend::{self, Kind};
use harness::{Cluster, wait};
use serde_json::json;

use super::registry::register;
use crate::suite::World;

/// A summary expires after five seconds, and a busy host adds to that.
const NOTICED_WITHIN: Duration = Duration::from_secs(15);

/// Requests stay in their region, spill over when its instance dies, and do so again after a partition.
pub fn spill_over(world: &mut World) -> Result<()> {
    let east = world.boot(&["--nodes", "1"])?;
    let west = world.boot(&["--nodes", "1"])?;
    let (near, far) = (east.backend("near", 0, Kind::Http)?, west.backend("far", 0, Kind::Http)?);
    register(&east, 1, "orders", near.id, near.port)?;
    register(&west, 1, "orders", far.id, far.port)?;
    register(&west, 1, "billing", far.id, far.port)?;
    add_long_names(&west)?;
    introduce(&west, "east", &east)?;
    introduce(&east, "west", &west)?;
    ensure!(east.answers(1, "orders", 10)? == [near.id; 10], "requests have left a healthy region");
    let head = east.proxy(1, "billing", "/head")?.text;
    ensure!(
        backend::field(&head, "host") == Some("billing")
            && backend::field(&head, "coterie-spilled").is_none(),
        "the instance of a remote service has received {head}"
    );

    drop(near);
    ensure!(east.answers(1, "orders", 10)? == [far.id; 10], "requests have not spilled over");
    let listing = east.mesh(1).get("regions")?;
    let row = &listing["regions"][0];
    ensure!(row["services"] == 256 && row["requests"].as_u64() >= Some(11), "{listing}");
    east.prints(&["sh", "1", "mesh explain GET http://billing/"], &["100 % to west"])?;
    let shown = east.shell(1, "mesh explain GET http://orders/")?;
    ensure!(
        // Requests stay in the region while the breaker's trial is due.
        shown.contains("another region") == shown.contains("100 % to west"),
        "without local instances, mesh explain says {shown}"
    );

    partition(&east, &west).context("a partition")?;
    ensure!(east.answers(1, "billing", 3)? == [far.id; 3], "the region has not come back");
    Ok(())
}

/// Fills the registry, so that its summary has several pages.
fn add_long_names(cluster: &Cluster) -> Result<()> {
    let services: serde_json::Value = (0..254).map(|it| (format!("{it:063}"), json!({}))).collect();
    cluster.mesh(1).put("config", json!({ "services": services })).map(drop)
}

/// Registers another region, and waits for its summary.
fn introduce(cluster: &Cluster, name: &str, other: &Cluster) -> Result<()> {
    let port = other.mesh_port(1);
    cluster.run(&["allow", &port.to_string()])?;
    let region = json!({ "addresses": [format!("host:{port}")] });
    cluster.mesh(1).put(&format!("regions/{name}"), region)?;
    wait_for_state(cluster, name, "fresh")
}

/// The entries of a region that cannot be reached expire, but stay.
fn partition(east: &Cluster, west: &Cluster) -> Result<()> {
    let port = west.mesh_port(1).to_string();
    east.run(&["deny", &port])?;
    wait_for_state(east, "west", "stale")?;
    let reply = east.proxy(1, "billing", "/")?;
    ensure!(reply.failure.as_deref() == Some("no_instance"), "a stale service gives {reply}");
    east.run(&["allow", &port])?;
    wait_for_state(east, "west", "fresh")
}

/// Waits until a region is in a state, and its last summary has an available instance of `orders`.
fn wait_for_state(cluster: &Cluster, name: &str, state: &str) -> Result<()> {
    wait::retry(&format!("region {name} is {state}"), NOTICED_WITHIN, || {
        let found = cluster.mesh(1).get(&format!("regions/{name}"))?;
        ensure!(
            found["state"] == state && found["available"]["orders"] == 1,
            "{:.300}",
            found.to_string()
        );
        Ok(())
    })
}
