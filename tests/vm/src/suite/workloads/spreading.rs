//! Where replicas go if nobody says so.

use anyhow::{Result, ensure};
use harness::traffic::Load;
use harness::{Cluster, wait};

use super::worker;
use crate::suite::migration::{WITHIN, nodes_of};
use crate::suite::{NODES, World, require_guests};

/// Replicas start on different nodes, and move apart again after a drain and after a failure.
pub fn by_default(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    cluster.run(&worker("web", "--replicas 3"))?;
    expect_nodes(cluster, NODES)?;
    cluster.run(&worker("web", "--replicas 3 --env VERSION=2"))?;
    wait::retry("they are apart after an update", WITHIN, || expect_nodes(cluster, NODES))?;
    cluster.http(1).call("PUT", "/v1/schedule/settings", r#"{"settle_ms":1000}"#)?;

    cluster.control_each("drain", &[2, 3])?;
    expect_nodes(cluster, [1, 1, 1])?;
    let load = Load::run(cluster, "GET", "web", |_| {
        cluster.run(&["drain", "2", "--undo"])?;
        cluster.run(&["drain", "3", "--undo"])?;
        wait::retry("they move apart", WITHIN, || expect_nodes(cluster, NODES))
    })?;
    load.ensure_no_failure()?;

    cluster.control("kill", 3)?;
    wait::until("one is replaced", WITHIN, || Ok(!nodes_of(cluster, 1, "web")?.contains(&3)))?;
    cluster.prints(&["ps"], &["lost its node"])?;
    cluster.control("start", 3)?;
    wait::retry("it returns", WITHIN, || expect_nodes(cluster, NODES))
}

fn expect_nodes(cluster: &Cluster, expected: [u16; 3]) -> Result<()> {
    let mut nodes = nodes_of(cluster, 1, "web")?;
    nodes.sort_unstable();
    ensure!(nodes == expected, "the replicas are on {nodes:?} instead of {expected:?}");
    Ok(())
}
