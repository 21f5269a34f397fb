//! Leaders that are killed, paused or partitioned.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, ELECTION_WITHIN, resp, wait};
use hostkit::clock;

use super::{World, other_nodes};

/// How long a node in a minority may take to refuse a request. Its own timeout is a second shorter.
const REFUSED_WITHIN: Duration = Duration::from_secs(4);

/// Boots three nodes. Returns the cluster, its leader, and the other nodes.
fn boot(world: &mut World) -> Result<(Cluster, u16, [u16; 2])> {
    let cluster = world.boot(&[])?;
    let leader = cluster.leader(None)?;
    Ok((cluster, leader, other_nodes(leader)))
}

/// The leader is killed, the others continue, and it catches up after its restart.
pub fn leader_killed(world: &mut World) -> Result<()> {
    let (cluster, leader, others) = boot(world)?;
    cluster.write(leader, "before", "1")?;
    cluster.control("kill", leader)?;
    cluster.write(others[0], "after", "1")?;
    for number in 0..100 {
        resp::set(&mut cluster.redis(others[1])?, &format!("missed-{number}"), "1")?;
    }
    let new = cluster.leader(Some(leader))?;
    cluster.control("start", leader)?;
    cluster.wait_until_follows(leader, new)?;
    cluster.expect(&[1, 2, 3], "before", "1")?;
    cluster.expect(&[1, 2, 3], "missed-99", "1")?;
    cluster.write(leader, "after", "2")?;
    cluster.expect(&[1, 2, 3], "after", "2")
}

/// A vote takes longer than several election timeouts, and an entry longer than a client waits.
pub fn slow_disks(world: &mut World) -> Result<()> {
    let (cluster, leader, others) = boot(world)?;
    cluster.write(leader, "before", "1")?;
    others.iter().try_for_each(|node| cluster.limit_disk(*node, 2))?;
    cluster.control("kill", leader)?;
    let new = cluster.leader(Some(leader))?;
    let term = || anyhow::Ok(cluster.raft(new)?["term"].take());
    let elected_in = term()?;
    std::thread::sleep(Duration::from_secs(6));
    ensure!(
        cluster.leader(Some(leader))? == new && term()? == elected_in,
        "node {new} does not stay the leader"
    );
    others.iter().try_for_each(|node| cluster.limit_disk(*node, 0))?;
    cluster.write(others[0], "after", "1")?;
    cluster.expect(&others, "before", "1")
}

/// A large write takes longer than a small one may wait. It succeeds all the same.
pub fn large_writes_on_slow_disks(world: &mut World) -> Result<()> {
    let (cluster, leader, others) = boot(world)?;
    cluster.write(leader, "before", "1")?;
    (1..=3).try_for_each(|node| cluster.limit_disk_bytes(node, 250_000))?;
    let (value, mut slowest) = ("x".repeat(1_000_000), Duration::ZERO);
    for node in [leader, others[0], others[1]] {
        let mut client = resp::connect(cluster.resp_port(node), Duration::from_secs(30))?;
        let started = clock::now();
        resp::set(&mut client, "large", &value).with_context(|| format!("node {node}"))?;
        slowest = slowest.max(started.elapsed());
    }
    ensure!(slowest > Duration::from_secs(3), "the disks were not slow: {slowest:?}");
    (1..=3).try_for_each(|node| cluster.limit_disk_bytes(node, 0))?;
    cluster.expect(&[1, 2, 3], "large", &value)
}

/// The leader is paused. When it resumes, it still believes for a moment that it leads.
pub fn leader_paused(world: &mut World) -> Result<()> {
    let (cluster, leader, others) = boot(world)?;
    cluster.write(leader, "x", "old")?;
    cluster.control("pause", leader)?;
    cluster.write(others[0], "x", "new")?;
    let new = cluster.leader(Some(leader))?;
    let status = cluster.status()?;
    let state = &status["nodes"][usize::from(leader) - 1]["state"];
    ensure!(state == "paused", "the state of node {leader} is {state}");
    cluster.control("resume", leader)?;
    // The first read after the pause must not return the old value.
    let found = resp::get(&mut cluster.redis(leader)?, "x")?;
    ensure!(found.as_deref() == Some("new"), "a stale read after the pause: {found:?}");
    cluster.wait_until_follows(leader, new)?;
    cluster.expect(&[1, 2, 3], "x", "new")
}

/// The leader is partitioned from the other nodes.
pub fn partition(world: &mut World) -> Result<()> {
    let (cluster, leader, others) = boot(world)?;
    cluster.write(leader, "x", "before")?;
    cluster.partition(leader, &others)?;
    for key in ["lost", "lost-again"] {
        refused(&cluster, leader, key)?;
    }
    cluster.write(others[0], "x", "majority")?;
    let new = cluster.leader(Some(leader))?;
    ensure!(others.contains(&new), "node {new} cannot lead: it is alone");
    cluster.expect(&others, "x", "majority")?;
    let asked = redis::cmd("GET").arg("x").query::<Option<String>>(&mut cluster.redis(leader)?);
    let refusal = asked.as_ref().err().map(resp::code);
    ensure!(refusal.as_deref() == Some("CLUSTERDOWN"), "a read alone: {asked:?}");

    cluster.run(&["heal"])?;
    cluster.wait_until_follows(leader, new)?;
    cluster.expect(&[1, 2, 3], "x", "majority")?;
    // The refusal said that the write may still be executed. All nodes must agree on whether it was.
    wait::until("all nodes agree on the write that was refused", ELECTION_WITHIN, || {
        let mut values = Vec::new();
        for node in [1, 2, 3] {
            values.push(resp::get(&mut cluster.redis(node)?, "lost")?);
        }
        Ok(values.iter().all(|value| *value == values[0]))
    })?;
    cluster.write(leader, "x", "healed")?;
    cluster.expect(&[1, 2, 3], "x", "healed")
}

/// Checks that a node in a minority refuses a write in time, and says whether it may still be executed.
fn refused(cluster: &Cluster, node: u16, key: &str) -> Result<()> {
    let mut connection = cluster.redis(node)?;
    let started = clock::now();
    let answer = redis::cmd("SET").arg(key).arg("1").query::<String>(&mut connection);
    let took = started.elapsed();
    println!("the minority answers after {} ms: {answer:?}", took.as_millis());
    let error = answer.err().context("a minority has acknowledged a write")?;
    let detail = error.detail().unwrap_or_default().to_string();
    ensure!(detail.contains("executed"), "it does not say what became of it: {detail}");
    // Clients repeat a command after CLUSTERDOWN, so it certainly was not executed then.
    let code = if detail.contains("may or may not") { "TIMEOUT" } else { "CLUSTERDOWN" };
    ensure!(resp::code(&error) == code, "refused with {error}");
    ensure!(took <= REFUSED_WITHIN, "refused only after {} ms", took.as_millis());
    Ok(())
}
