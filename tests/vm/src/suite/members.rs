//! Membership changes while clients use the cluster.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::machine::Machine;
use harness::threads::{self, Stop};
use harness::{Cluster, ELECTION_WITHIN, resp, wait};
use serde_json::Value;

use super::World;
use super::alone::{BAD_SETTING, expect_end};

/// A node joins while clients write. It then votes and serves, and is needed for a majority.
pub fn grows(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--append", "coterie.snapshot=300"])?;
    let leader = cluster.leader(None)?;
    // The log before the snapshot was discarded, so the new node is sent the snapshot.
    for number in 0..800 {
        resp::set(&mut cluster.redis(leader)?, &format!("early-{number}"), "1")?;
    }
    let write = |node, stop: &Stop| write_until(&cluster, node, stop);
    let (row, written) = threads::during([leader], write, || cluster.run_json(&["add"]))?;
    let written = written[0];
    println!("{written} writes were acknowledged while node 4 came in");
    ensure!(written > 0, "nothing was written meanwhile");
    ensure!(row["id"] == 4 && row["raft"]["membership"] == "voter", "'add' says {row}");
    for key in ["early-0", "early-799", &format!("late-{written}")] {
        cluster.expect(&[4], key, "1")?;
    }
    cluster.write(4, "by-four", "1")?;
    cluster.expect(&[1, 2, 3, 4], "by-four", "1")?;

    // Without the old leader, the new node is needed for a majority.
    cluster.control("kill", leader)?;
    cluster.write(4, "without", "1")?;
    cluster.control("start", leader)?;
    let new = cluster.leader(None)?;
    if new != leader {
        cluster.wait_until_follows(leader, new)?;
    }
    // All writes must be on the disks.
    cluster.run(&["down"])?;
    cluster.up(&[])?;
    cluster.expect(&[1, 2, 3, 4], "without", "1")
}

/// Returns the number of writes, none of which may fail.
fn write_until(cluster: &Cluster, node: u16, stop: &Stop) -> Result<u64> {
    let (mut connection, mut written) = (cluster.redis(node)?, 0);
    while !stop.is_set() {
        written += 1;
        resp::set(&mut connection, &format!("late-{written}"), "1")?;
    }
    Ok(written)
}

/// The leader is removed and another is elected. Its number is not reused.
pub fn leader_removed(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let leader = cluster.leader(None)?;
    cluster.write(leader, "x", "before")?;
    cluster.prints(&["remove", &leader.to_string()], &[&format!("removed node {leader}")])?;
    ensure!(!cluster.disk(leader).exists(), "its disk is still there");
    let new = cluster.leader(Some(leader))?;
    cluster.write(new, "x", "after")?;
    let status = cluster.status()?;
    let ids: Vec<_> = status["nodes"].as_array().context("no nodes")?.iter().collect();
    ensure!(ids.iter().all(|node| node["id"] != leader), "it is listed: {status}");
    cluster.fails(&["start", &leader.to_string()], &[&format!("no node '{leader}'")])?;

    cluster.run(&["add"])?;
    cluster.expect(&[4], "x", "after")?;
    let nodes = members(&cluster, new)?;
    ensure!(nodes.contains(&(4, "voter".into())), "{nodes:?}");
    ensure!(nodes.contains(&(u64::from(leader), "retired".into())), "{nodes:?}");
    cluster.fails(&["sh", &new.to_string(), "raft remove 9"], &["no such member"])?;
    number_is_refused(&cluster, leader)
}

/// The members according to a node.
fn members(cluster: &Cluster, node: u16) -> Result<Vec<(u64, String)>> {
    let shown = cluster.shell_json(node, "raft nodes")?;
    let of = |node: &Value| Some((node["id"].as_u64()?, node["membership"].as_str()?.to_string()));
    Ok(shown.as_array().into_iter().flatten().filter_map(of).collect())
}

/// Boots a machine in the place of node 4 with an empty disk and the number of a removed node. It must stop.
fn number_is_refused(cluster: &Cluster, gone: u16) -> Result<()> {
    let mut machine = Machine::renumbered(cluster, 4, gone)?;
    machine.replace("keys/node-4", &format!("keys/node-{gone}"))?;
    cluster.control("kill", 4)?;
    cluster.unpin(4)?;
    expect_end(cluster, 4, &machine, BAD_SETTING, "numbers are not used twice")?;
    cluster.control("start", 4)?;
    cluster.wait_until_follows(4, cluster.leader(Some(4))?)
}

/// A node whose disk was deleted never starts again, and another replaces it.
pub fn wiped(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    cluster.write(1, "x", "1")?;
    let leader = cluster.leader(None)?;
    let victim = leader % 3 + 1;
    cluster.control("kill", victim)?;
    fs::remove_file(cluster.disk(victim))?;
    cluster.fails(&["start", &victim.to_string()], &["must not rejoin"])?;
    // An empty disk does not help.
    fs::File::create(cluster.disk(victim))?.set_len(256 << 20)?;
    cluster.fails(&["start", &victim.to_string()], &["the disk is empty"])?;
    fs::remove_file(cluster.disk(victim))?;
    cluster.warns(&["up"], &[&format!("the disk of node {victim} is missing")])?;

    cluster.run(&["remove", &victim.to_string()])?;
    cluster.run(&["add"])?;
    cluster.expect(&[4], "x", "1")?;
    let others: Vec<u16> = [1, 2, 3, 4].into_iter().filter(|node| *node != victim).collect();
    for node in &others {
        cluster.write(*node, "y", &node.to_string())?;
        cluster.expect(&others, "y", &node.to_string())?;
    }
    Ok(())
}

/// Ctrl-C while a node joins: only its number stays used.
pub fn add_interrupted(world: &mut World) -> Result<()> {
    use nix::sys::signal::{Signal, killpg};
    use std::os::unix::process::CommandExt;
    let cluster = world.boot(&[])?;
    let leader = cluster.leader(None)?;
    // The first node is isolated and cannot join; the second may have joined when the signal arrives.
    cluster.run(&["partition", "1,2,3"])?;
    for (number, millis) in [(4, 1_500), (5, 0)] {
        let mut child = cluster.command(&["add"]).process_group(0).spawn()?;
        wait::until("its machine runs", ELECTION_WITHIN, || {
            Ok(cluster.machines()?.iter().any(|(node, _)| *node == number))
        })?;
        std::thread::sleep(Duration::from_millis(millis));
        // It may have exited already.
        let _ = killpg(nix::unistd::Pid::from_raw(i32::try_from(child.id())?), Signal::SIGINT);
        let is_in = child.wait()?.success();
        ensure!(!is_in || number != 4, "nobody can have let it in");
        cluster.run(&["heal"])?;
        let runs = cluster.machines()?.iter().any(|(node, _)| *node == number);
        let known = members(&cluster, leader)?;
        let votes = known.contains(&(u64::from(number), "voter".into()));
        let learns = known.contains(&(u64::from(number), "learner".into()));
        ensure!(runs == is_in && votes == is_in && !learns, "{number}: {runs}, {known:?}");
        let status = cluster.status()?;
        let mut listed = status["nodes"].as_array().context("no nodes")?.iter();
        ensure!(listed.any(|node| node["id"] == number) == is_in, "{number} is left: {status}");
    }
    cluster.run(&["add"])?;
    let last = cluster.machines()?.last().context("no machine")?.0;
    ensure!(last == 6, "node {last} was added: numbers are not used twice");
    cluster.write(last, "x", "1")
}
