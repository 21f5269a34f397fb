//! Reads by lease, after the leader's machine has stood still together with its clock.

use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};

use anyhow::{Context, Result, ensure};
use harness::machine::Machine;
use harness::other_nodes;
use harness::qmp::{self, Monitor};
use harness::{Cluster, ELECTION_WITHIN, Program, resp, wait};
use redis::Connection;
use runner::World;
use serde_json::json;

/// Stops the leader while it has a lease on `old`. Returns it with a connection that it has accepted.
fn stop_leader(cluster: &Cluster, old: &str) -> Result<(u16, Connection, Monitor)> {
    let leader = cluster.leader(None)?;
    cluster.write(leader, "x", old)?;
    let mut monitor = qmp::monitor(cluster, leader)?;
    let mut connection = cluster.redis(leader)?;
    read_by_lease(cluster, leader, "x", old)?;
    resp::get(&mut connection, "x")?;
    monitor.execute("stop", json!({}))?;
    Ok((leader, connection, monitor))
}

/// Checks the first answer of the former leader: the new value, or that it has no majority.
fn expect_fresh(answer: redis::RedisResult<redis::Value>, new: &str) -> Result<()> {
    println!("it answers {answer:?}");
    match answer.and_then(|value| value.extract_error()) {
        Ok(value) => {
            let found: String = redis::from_redis_value(value)?;
            ensure!(found == new, "a stale read: '{found}', not '{new}'");
        }
        Err(error) => {
            let is_refusal = matches!(error.code(), Some("CLUSTERDOWN" | "TIMEOUT"));
            ensure!(is_refusal, "the node does not answer: {error}");
        }
    }
    Ok(())
}

/// A leader is replaced while it is stopped, and while it is saved in a file. It is cut off when it goes on,
/// so that only its own machine can tell it that time has passed.
pub fn leader_saved(world: &mut World) -> Result<()> {
    // QEMU cannot save a machine whose memory the switch writes to.
    let options = "--reads lease --append coterie.clock=continuous --net socket --clients user";
    let cluster = world.boot(&options.split(' ').collect::<Vec<_>>())?;
    let (leader, mut connection, mut monitor) = stop_leader(&cluster, "first")?;
    cluster.partition(leader, &other_nodes(leader))?;
    cluster.write(other_nodes(leader)[0], "x", "second")?;
    connection.send_packed_command(&redis::cmd("GET").arg("x").get_packed_command())?;
    monitor.execute("cont", json!({}))?;
    expect_fresh(connection.recv_response(), "second")?;
    drop(monitor);
    cluster.run(&["heal"])?;
    cluster.wait_until_follows(leader, cluster.leader(Some(leader))?)?;

    let (leader, _, mut monitor) = stop_leader(&cluster, "third")?;
    let mut restored = Machine::of(cluster.pid(leader)?)?;
    // QEMU's sandbox lets it start no program that would write a file.
    let listener = UnixListener::bind(cluster.folder().join("save.sock"))?;
    monitor.execute("migrate", json!({ "uri": "unix:save.sock" }))?;
    let mut saved = Vec::new();
    listener.accept()?.0.read_to_end(&mut saved)?;
    wait::until("it is saved", ELECTION_WITHIN, || {
        Ok(monitor.execute("query-migrate", json!({}))?["status"] == "completed")
    })?;
    drop(monitor);
    cluster.control("kill", leader)?;
    cluster.partition(leader, &other_nodes(leader))?;
    cluster.write(other_nodes(leader)[0], "x", "fourth")?;
    restored.add(&["-incoming", "unix:restore.sock", "-S"]);
    let _qemu = Program(restored.start()?);
    wait::until("it takes its state", ELECTION_WITHIN, || {
        UnixStream::connect(cluster.folder().join("restore.sock"))?.write_all(&saved)?;
        Ok(true)
    })?;
    expect_fresh(first_answer(&cluster, leader)?, "fourth")?;
    Ok(())
}

/// Lets a restored machine go on, and reads from it at once.
fn first_answer(cluster: &Cluster, node: u16) -> Result<redis::RedisResult<redis::Value>> {
    let mut monitor = None;
    wait::until("it is restored", ELECTION_WITHIN, || {
        let connected = monitor.insert(qmp::monitor(cluster, node)?);
        let is_restored = connected.execute("query-status", json!({}))?["status"] == "paused";
        monitor.take_if(|_| !is_restored);
        Ok(is_restored)
    })?;
    monitor.context("no monitor")?.execute("cont", json!({}))?;
    Ok(redis::cmd("GET").arg("x").query(&mut cluster.redis(node)?))
}

/// Reads a value until the leader answers by lease, which it loses briefly at each tick of its witness.
pub fn read_by_lease(cluster: &Cluster, leader: u16, key: &str, value: &str) -> Result<()> {
    let count = || cluster.metric(leader, "coterie_raft_reads_total{by=\"lease\"}");
    let before = count()?;
    for _ in 0..20 {
        cluster.expect(&[leader], key, value)?;
        if count()? > before {
            return Ok(());
        }
    }
    anyhow::bail!("no read was answered by lease")
}
