//! A node says what will soon keep it from serving.

use anyhow::{Result, ensure};
use harness::etcd::{self, Request};
use harness::{Cluster, TIMEOUT, resp, wait};

use runner::World;

const WARNING: &str = "the store is nearly full";
const VALUE_BYTES: usize = 10_000;

/// Clients of etcd's API fill the store. All nodes warn while they still serve, until there is room again.
pub fn store(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let count = resp::capacity(&mut cluster.redis(1)?)? / 100 * 92 / VALUE_BYTES;
    let put = |key| Request::put(format!("{key}").as_bytes(), &[0; VALUE_BYTES]);
    let puts: Vec<_> = (0..count).map(put).collect();
    etcd::Client::connect(cluster.etcd_port(1), TIMEOUT)?.call_all(&puts)?;
    for node in 1..=3 {
        wait::until("the node warns", TIMEOUT, || warns(&cluster, node))?;
        ensure!(cluster.serial_log(node)?.contains(WARNING), "node {node} has not logged it");
    }
    let status = harness::program::text(&cluster.attempt(&["status"])?);
    ensure!(status.contains(WARNING), "'status' does not warn");

    redis::cmd("FLUSHALL").exec(&mut cluster.redis(1)?)?;
    (1..=3).try_for_each(|node| {
        wait::until("the warning ends", TIMEOUT, || Ok(!warns(&cluster, node)?))
    })
}

fn warns(cluster: &Cluster, node: u16) -> Result<bool> {
    let (status, text) = cluster.page(node, "/healthz")?;
    ensure!(status == 200, "node {node} does not serve: {text}");
    Ok(text.contains(WARNING))
}
