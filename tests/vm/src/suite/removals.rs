//! `remove` destroys no quorum and deletes no last copy, and says what has happened.

use std::fs;
use std::io::Write;
use std::os::unix::net::UnixStream;

use anyhow::{Result, ensure};
use harness::{ELECTION_WITHIN, wait};
use nix::sys::signal::{Signal, kill};

use super::rolling::SECOND_RELEASE;
use super::{World, require_file, require_guests};

/// The founders of a ledger with fixed members are replaced one by one.
pub fn founders(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--ledger-members", "fixed"])?;
    cluster.append_retrying(1, "entry")?;
    cluster.run(&["add"])?;
    cluster.control("stop", 3)?;
    cluster.fails(&["remove", "1"], &["node 1 is not removed", "first start node 3"])?;
    cluster.control("start", 3)?;
    cluster.write(3, "x", "0")?;
    cluster.warns(&["remove", "1"], &["the ledger tolerates no further failure"])?;
    ensure!(!cluster.disk(1).exists(), "a disk without last copies is kept");
    ensure!(cluster.run(&["remove", "1"])?.contains("already removed"));

    let way_out = ["node 2 is not removed", "ledger", "backup", "restore"];
    cluster.fails(&["remove", "2"], &way_out)?;
    cluster.fails(&["remove", "2", "--force", "--keep-disk"], &way_out)?;
    cluster.fails(&["sh", "4", "raft remove 2"], &way_out)?;
    cluster.append_retrying(2, "entry")?;
    ensure!(cluster.status()?["ledger"]["has_quorum"] == true);

    cluster.warns(&["remove", "2", "--abandon-ledger"], &["the ledger has no quorum"])?;
    ensure!(cluster.status()?["ledger"]["has_quorum"] == false);
    ensure!(cluster.run(&["status"])?.contains("the ledger has no quorum"));
    cluster.run(&["add"])?;
    let last_copy = ["last copy of the ledger's entries 1 to", "--keep-disk"];
    cluster.fails(&["remove", "3", "--force", "--abandon-ledger"], &last_copy)?;
    // Now the launcher has to read the disk.
    cluster.control("kill", 3)?;
    cluster.fails(&["remove", "3"], &last_copy)?;
    cluster.run(&["remove", "3", "--keep-disk"])?;
    ensure!(cluster.disk(3).exists(), "the last copy is gone");
    cluster.write(5, "x", "1")
}

/// A founder that took over a state has as many entries as the others, but is no copy of them until it has
/// fetched them. Release 0.2.0 never does.
pub fn gaps(world: &mut World) -> Result<()> {
    require_file(SECOND_RELEASE, "the released image: scripts/peers/release 0.2.0")?;
    let cluster = world.boot(&["--image", SECOND_RELEASE])?;
    cluster.run(&["add"])?;
    cluster.control("kill", 3)?;
    (0..200).try_for_each(|_| cluster.append_retrying(1, "entry").map(drop))?;
    cluster.control("start", 3)?;
    let ledger = |node| cluster.json(node, "/v1/ledger");
    wait::until("node 3 catches up", 3 * ELECTION_WITHIN, || {
        cluster.append_retrying(1, "entry")?;
        Ok(ledger(3)?["entries"].as_u64() > Some(200))
    })?;
    // The usual repair, although nothing is left to spare.
    cluster.control("kill", 2)?;
    fs::remove_file(cluster.disk(2))?;
    cluster.fails(&["remove", "1"], &["backup"])?;
    cluster.control("remove", 2)?;
    let abandon = ["remove", "1", "--abandon-ledger"];
    cluster.fails(&abandon, &["last copy of the ledger's entries 1 to"])?;
    // A removal in the shell deletes nothing, and nor does the cleaning up.
    cluster.shell(4, "raft remove 1 abandon-ledger")?;
    cluster.control("stop", 3)?;
    ensure!(cluster.run(&["remove", "1"])?.contains("kept, because it has the last copy"));
    ensure!(cluster.disk(1).exists(), "the last copy is gone");
    Ok(())
}

/// Members are to be changed just after the majority has failed.
pub fn without_majority(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--services", "raft"])?;
    let leader = cluster.leader(None)?;
    let [victim, other] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let (number, own) = (victim.to_string(), leader.to_string());
    // Through the serial port, the command arrives before the leader can have noticed anything.
    let mut serial =
        UnixStream::connect(cluster.folder().join(format!("node-{leader}/serial.sock")))?;
    for (_, pid) in cluster.machines()?.into_iter().filter(|(node, _)| *node != leader) {
        kill(pid, Signal::SIGKILL)?;
    }
    writeln!(serial, "\u{1e}test raft remove {victim}")?;
    let refusal = format!("node {victim} is not removed");
    serial.set_nonblocking(true)?;
    wait::until("the shell refuses", ELECTION_WITHIN, || {
        // The node's output waits while the socket is full.
        let _ = std::io::copy(&mut serial, &mut std::io::sink());
        Ok(cluster.serial_log(leader)?.contains(&refusal))
    })?;
    drop(serial);
    cluster.fails(&["remove", &number, "--force"], &[&refusal, "no majority"])?;
    cluster.fails(&["add"], &["no node is added"])?;

    cluster.control("start", other)?;
    cluster.write(leader, "x", "1")?;
    let nodes = cluster.run(&["sh", &own, "raft nodes"])?;
    ensure!(nodes.matches("voter").count() == 3, "the removal has taken effect: {nodes}");
    cluster
        .fails(&["remove", &own, "--force"], &[&format!("no majority without node {victim}")])?;
    cluster.fails(&["sh", &own, &format!("raft remove {other}")], &["is not removed"])?;

    // What a `remove` leaves behind that was killed while it waited for the answer.
    fs::write(cluster.folder().join(format!("node-{victim}/removing")), "delete-disk")?;
    cluster.control("kill", other)?;
    let printed =
        cluster.fails(&["remove", &number], &["unknown", &format!("remove {victim}' again")])?;
    ensure!(!printed.contains("is not removed"), "an earlier attempt may still succeed");
    cluster.control("start", other)?;
    cluster.write(leader, "x", "2")?;
    cluster.run(&["sh", &own, &format!("raft remove {victim}")])?;
    ensure!(cluster.status()?["nodes"][usize::from(victim) - 1]["health"] == "removed");
    cluster.warns(&["up"], &[&format!("has taken effect: removed node {victim} and its disk")])?;
    ensure!(cluster.status()?["nodes"].as_array().map(Vec::len) == Some(2));
    Ok(())
}

/// The only other node is drained, so the last copy of an image that counts is on the node that is to go.
pub fn last_image(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = world.boot(&["--nodes", "2", "--services", "raft"])?;
    cluster.run(&["run", "target/guests/hello.wasm", "--replicas", "0"])?;
    cluster.control("drain", 2)?;
    let remove = ["remove", "1", "--wait", "1"];
    cluster.fails(&remove, &["node 1 is not removed", "image hello", "--force"])?;
    ensure!(cluster.disk(1).exists() && cluster.raft(1)?["membership"] == "voter");
    cluster.run(&["drain", "2", "--undo"])?;
    cluster.control("remove", 1)?;
    let images = cluster.json(2, "/v1/images")?;
    let digest = images["images"][0]["digest"].as_str().unwrap_or_default();
    let block = cluster.http(2).get(&format!("/v1/images/{digest}/blocks/0"))?;
    ensure!(block.status == 200, "the image is lost");
    Ok(())
}
