//! Short commands that take long to apply.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::workloads::Roles;
use harness::{Cluster, resp, wait};
use hostkit::clock;

use super::Latencies;
use runner::World;

const FIELDS: usize = 10_000;
const PIPELINE_WITHIN: Duration = Duration::from_secs(200);

/// A long pipeline of them succeeds, and does not hold up another client.
pub fn pipeline(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let Roles { leader, follower } = Roles::of(&cluster)?;
    fill_hash(&cluster, leader)?;
    for node in [leader, follower] {
        let others = Latencies::beside(&cluster, node, || change_hash(&cluster, node, 1_000))?;
        ensure!(others.percentile(99) < Duration::from_millis(500), "small writes wait too long");
    }
    Ok(())
}

/// A node that restarts after many of them does not keep the others from writing when the leader dies.
pub fn replay(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    fill_hash(&cluster, 1)?;
    for _ in 0..3 {
        let Roles { leader, follower } = Roles::of(&cluster)?;
        let ready = 6 - leader - follower;
        change_hash(&cluster, leader, 2_500)?;
        cluster.control("kill", follower)?;
        let mut starting = cluster.command(&["start", &follower.to_string()]).spawn()?;
        wait::sleep(Duration::from_secs(2))?;
        cluster.control("kill", leader)?;
        let killed = clock::now();
        cluster.write(ready, "key", "value")?;
        println!("the next write has succeeded after {:?}", killed.elapsed());
        ensure!(killed.elapsed() < Duration::from_secs(2), "that is too late");
        starting.wait()?;
        cluster.control("start", leader)?;
    }
    Ok(())
}

fn fill_hash(cluster: &Cluster, node: u16) -> Result<()> {
    let mut connection = cluster.redis(node)?;
    let fields: Vec<_> = (0..FIELDS).map(|field| (format!("field:{field}"), "value")).collect();
    let set = |fields| redis::cmd("HSET").arg("hash").arg(fields).exec(&mut connection);
    Ok(fields.chunks(500).try_for_each(set)?)
}

/// Changes one field after the other, in one pipeline.
fn change_hash(cluster: &Cluster, node: u16, count: usize) -> Result<()> {
    let mut pipeline = redis::pipe();
    for field in 0..count {
        pipeline.hset("hash", format!("field:{field}"), field);
    }
    let started = clock::now();
    let added: Vec<u8> =
        pipeline.query(&mut resp::connect(cluster.resp_port(node), PIPELINE_WITHIN)?)?;
    println!("{count} changes through node {node} have taken {:?}", started.elapsed());
    ensure!(added == vec![0; count], "fields were missing");
    Ok(())
}
