//! Reads by lease, after the leader's machine has stood still together with its clock.

use std::path::PathBuf;

use anyhow::Context;
use redis::Connection;
use serde_json::json;

use crate::cluster::{Cluster, ELECTION_WITHIN};
use crate::machine::Machine;
use crate::qmp::Monitor;
use crate::stories::leases::{machine_of, read_by_lease};
use crate::stories::{Ending, World};
use crate::{client, clock};

fn monitor_of(cluster: &Cluster, node: u16) -> PathBuf {
    cluster.folder().join(format!("node-{node}/qmp.sock"))
}

/// Stops the leader while it has a lease on `old`. Returns it with a connection that it has accepted.
fn stop_leader(cluster: &Cluster, old: &str) -> anyhow::Result<(u16, Connection, Monitor)> {
    let leader = cluster.leader(None)?;
    cluster.write(leader, "x", old)?;
    let mut monitor = Monitor::connect(&monitor_of(cluster, leader))?;
    let mut connection = cluster.redis(leader)?;
    read_by_lease(cluster, leader, "x", old)?;
    client::get(&mut connection, "x")?;
    monitor.execute("stop", json!({}))?;
    Ok((leader, connection, monitor))
}

/// Checks the first answer of the former leader: the new value, or that it has no majority.
fn expect_fresh(answer: redis::RedisResult<redis::Value>, new: &str) -> anyhow::Result<()> {
    println!("it answers {answer:?}");
    match answer.and_then(|value| value.extract_error()) {
        Ok(value) => {
            let found: String = redis::from_redis_value(value)?;
            anyhow::ensure!(found == new, "a stale read: '{found}', not '{new}'");
        }
        Err(error) => {
            let is_refusal = matches!(error.code(), Some("CLUSTERDOWN" | "TIMEOUT"));
            anyhow::ensure!(is_refusal, "the node does not answer: {error}");
        }
    }
    Ok(())
}

/// A leader is replaced while it is stopped, and while it is saved in a file. It is cut off when it goes on,
/// so that only its own machine can tell it that time has passed.
pub fn leader_saved(world: &mut World) -> anyhow::Result<Ending> {
    // QEMU cannot save a machine whose memory the switch writes to.
    let options = "--reads lease --append coterie.clock=continuous --net socket --clients user";
    let cluster = world.boot(&options.split(' ').collect::<Vec<_>>())?;
    let others = |leader: u16| [leader % 3 + 1, (leader + 1) % 3 + 1];

    let (leader, mut connection, mut monitor) = stop_leader(&cluster, "first")?;
    cluster.part(leader, &others(leader))?;
    cluster.write(others(leader)[0], "x", "second")?;
    connection.send_packed_command(&redis::cmd("GET").arg("x").get_packed_command())?;
    monitor.execute("cont", json!({}))?;
    expect_fresh(connection.recv_response(), "second")?;
    drop(monitor);
    cluster.run(&["heal"])?;
    cluster.wait_until_follows(leader, cluster.leader(Some(leader))?)?;

    let (leader, _, mut monitor) = stop_leader(&cluster, "third")?;
    let mut restored = Machine::of(machine_of(&cluster, leader)?)?;
    monitor.execute("migrate", json!({ "uri": "exec:cat >saved" }))?;
    clock::wait("it is saved", ELECTION_WITHIN, || {
        Ok(monitor.execute("query-migrate", json!({}))?["status"] == "completed")
    })?;
    drop(monitor);
    cluster.order("kill", leader)?;
    cluster.part(leader, &others(leader))?;
    cluster.write(others(leader)[0], "x", "fourth")?;
    restored.add(&["-incoming", "exec:cat saved", "-S"]);
    let mut qemu = restored.start()?;
    let answer = first_answer(&cluster, leader);
    qemu.kill().and_then(|()| qemu.wait())?;
    expect_fresh(answer?, "fourth")?;
    Ok(Ending::Good)
}

/// Lets a restored machine go on, and reads from it at once.
fn first_answer(cluster: &Cluster, node: u16) -> anyhow::Result<redis::RedisResult<redis::Value>> {
    let mut monitor = None;
    clock::wait("it is restored", ELECTION_WITHIN, || {
        let connected = monitor.insert(Monitor::connect(&monitor_of(cluster, node))?);
        let is_restored = connected.execute("query-status", json!({}))?["status"] == "paused";
        monitor.take_if(|_| !is_restored);
        Ok(is_restored)
    })?;
    monitor.context("no monitor")?.execute("cont", json!({}))?;
    Ok(redis::cmd("GET").arg("x").query(&mut cluster.redis(node)?))
}
