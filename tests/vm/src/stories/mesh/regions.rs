//! Two clusters as regions of one mesh.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::json;

use super::backend::{self, Kind};
use super::rig::Rig;
use crate::clock;
use crate::stories::{Ending, World};

/// A summary expires after five seconds, and a busy host adds to that.
const NOTICED_WITHIN: Duration = Duration::from_secs(15);

/// Requests stay in their region, spill over when its instance dies, and do so again after a partition.
pub fn spill_over(world: &mut World) -> anyhow::Result<Ending> {
    let east = Rig { cluster: world.boot(&["--nodes", "1"])? };
    let west = Rig { cluster: world.boot(&["--nodes", "1"])? };
    let (near, far) = (east.backend("near", 0, Kind::Http)?, west.backend("far", 0, Kind::Http)?);
    east.register(1, "orders", near.id, near.port)?;
    west.register(1, "orders", far.id, far.port)?;
    west.register(1, "billing", far.id, far.port)?;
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
    let listing = east.get(1, "regions")?;
    let row = &listing["regions"][0];
    ensure!(row["services"] == 256 && row["requests"].as_u64() >= Some(11), "{listing}");
    let shown = east.cluster.run(&["sh", "1", "mesh explain GET http://billing/"])?;
    ensure!(shown.contains("100 % to west"), "mesh explain says {shown}");
    let shown = east.cluster.run(&["sh", "1", "mesh explain GET http://orders/"])?;
    ensure!(
        // Requests stay in the region while the breaker's trial is due.
        shown.contains("another region") == shown.contains("100 % to west"),
        "without local instances, mesh explain says {shown}"
    );

    partition(&east, &west).context("a partition")?;
    ensure!(east.answers(1, "billing", 3)? == [far.id; 3], "the region has not come back");
    Ok(Ending::Good)
}

/// Fills the registry, so that its summary has several pages.
fn add_long_names(rig: &Rig) -> anyhow::Result<()> {
    let services: serde_json::Value = (0..254).map(|it| (format!("{it:063}"), json!({}))).collect();
    rig.change(1, "PUT", "config", &json!({ "services": services }).to_string()).map(drop)
}

/// Registers another region, and waits for its summary.
fn introduce(rig: &Rig, name: &str, other: &Rig) -> anyhow::Result<()> {
    let port = other.cluster.mesh_port(1);
    rig.cluster.run(&["allow", &port.to_string()])?;
    let region = json!({ "addresses": [format!("host:{port}")] });
    rig.change(1, "PUT", &format!("regions/{name}"), &region.to_string())?;
    wait_for_state(rig, name, "fresh")
}

/// The entries of a region that cannot be reached expire, but stay.
fn partition(east: &Rig, west: &Rig) -> anyhow::Result<()> {
    let port = west.cluster.mesh_port(1).to_string();
    east.cluster.run(&["deny", &port])?;
    wait_for_state(east, "west", "stale")?;
    let reply = east.proxy(1, "billing", "/")?;
    ensure!(reply.failure.as_deref() == Some("no_instance"), "a stale service gives {reply}");
    east.cluster.run(&["allow", &port])?;
    wait_for_state(east, "west", "fresh")
}

/// Waits until a region is in a state, and its last summary has an available instance of `orders`.
fn wait_for_state(rig: &Rig, name: &str, state: &str) -> anyhow::Result<()> {
    clock::wait(&format!("region {name} is {state}"), NOTICED_WITHIN, || {
        let found = rig.get(1, &format!("regions/{name}"))?;
        ensure!(
            found["state"] == state && found["available"]["orders"] == 1,
            "{:.300}",
            found.to_string()
        );
        Ok(true)
    })
}
