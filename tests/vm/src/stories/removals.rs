//! `remove` destroys no quorum and deletes no last copy, and says what has happened.

use std::fs;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::Path;

use anyhow::ensure;
use nix::sys::signal::{Signal, kill};

use crate::cluster::{Cluster, ELECTION_WITHIN};
use crate::stories::{Ending, World};
use crate::{client, clock};

/// Runs a command that must fail with all these words.
pub(super) fn fails(cluster: &Cluster, command: &[&str], words: &[&str]) -> anyhow::Result<String> {
    let said = cluster.run_in_vain(command)?;
    ensure!(words.iter().all(|word| said.contains(word)), "{command:?} does not say {words:?}");
    Ok(said)
}

/// Runs a command that must succeed, with all these words on standard error.
pub(super) fn warns(cluster: &Cluster, command: &[&str], words: &[&str]) -> anyhow::Result<()> {
    let output = cluster.attempt(command)?;
    ensure!(output.status.success(), "{command:?} has failed");
    let said = String::from_utf8(output.stderr)?;
    ensure!(words.iter().all(|word| said.contains(word)), "{command:?} does not say {words:?}");
    Ok(())
}

fn append(cluster: &Cluster, node: u16) -> anyhow::Result<()> {
    clock::wait("an entry is appended", ELECTION_WITHIN, || {
        redis::cmd("LEDGER.APPEND").arg("entry").exec(&mut cluster.redis(node)?)?;
        Ok(true)
    })
}

/// The founders are replaced one by one.
pub fn founders(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(&[])?;
    append(&cluster, 1)?;
    cluster.run(&["add"])?;
    cluster.order("stop", 3)?;
    fails(&cluster, &["remove", "1"], &["node 1 is not removed", "first start node 3"])?;
    cluster.order("start", 3)?;
    cluster.write(3, "x", "0")?;
    warns(&cluster, &["remove", "1"], &["the ledger tolerates no further failure"])?;
    ensure!(!cluster.disk(1).exists(), "a disk without last copies is kept");
    ensure!(cluster.run(&["remove", "1"])?.contains("already removed"));

    let way_out = ["node 2 is not removed", "ledger", "backup", "restore"];
    fails(&cluster, &["remove", "2"], &way_out)?;
    fails(&cluster, &["remove", "2", "--force", "--keep-disk"], &way_out)?;
    fails(&cluster, &["sh", "4", "raft remove 2"], &way_out)?;
    append(&cluster, 2)?;
    ensure!(cluster.status()?["ledger"]["has_quorum"] == true);

    warns(&cluster, &["remove", "2", "--abandon-ledger"], &["the ledger has no quorum"])?;
    ensure!(cluster.status()?["ledger"]["has_quorum"] == false);
    ensure!(cluster.run(&["status"])?.contains("the ledger has no quorum"));
    cluster.run(&["add"])?;
    let last_copy = ["last copy of the ledger's entries 1 to", "--keep-disk"];
    fails(&cluster, &["remove", "3", "--force", "--abandon-ledger"], &last_copy)?;
    // Now the launcher has to read the disk.
    cluster.order("kill", 3)?;
    fails(&cluster, &["remove", "3"], &last_copy)?;
    cluster.run(&["remove", "3", "--keep-disk"])?;
    ensure!(cluster.disk(3).exists(), "the last copy is gone");
    cluster.write(5, "x", "1")?;
    Ok(Ending::Good)
}

/// A founder that took over a state has as many entries as the others, but is no copy of them.
pub fn gaps(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(&[])?;
    cluster.run(&["add"])?;
    cluster.order("kill", 3)?;
    (0..200).try_for_each(|_| append(&cluster, 1))?;
    cluster.order("start", 3)?;
    let ledger = |node| client::json(cluster.http_port(node), "/v1/ledger");
    clock::wait("node 3 catches up", 3 * ELECTION_WITHIN, || {
        append(&cluster, 1)?;
        Ok(ledger(3)?["entries"].as_u64() > Some(200))
    })?;
    // The usual repair, although nothing is left to spare.
    cluster.order("kill", 2)?;
    fs::remove_file(cluster.disk(2))?;
    fails(&cluster, &["remove", "1"], &["backup"])?;
    cluster.order("remove", 2)?;
    let abandon = ["remove", "1", "--abandon-ledger"];
    fails(&cluster, &abandon, &["last copy of the ledger's entries 1 to"])?;
    // A removal in the shell deletes nothing, and nor does the cleaning up.
    cluster.run(&["sh", "4", "raft remove 1 abandon-ledger"])?;
    cluster.order("stop", 3)?;
    ensure!(cluster.run(&["remove", "1"])?.contains("kept, because it has the last copy"));
    ensure!(cluster.disk(1).exists(), "the last copy is gone");
    Ok(Ending::Good)
}

/// Members are to be changed just after the majority has failed.
pub fn without_majority(world: &mut World) -> anyhow::Result<Ending> {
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
    clock::wait("the shell refuses", ELECTION_WITHIN, || {
        // The node's output waits while the socket is full.
        let _ = std::io::copy(&mut serial, &mut std::io::sink());
        Ok(crate::machine::said(&cluster.folder(), leader)?.contains(&refusal))
    })?;
    drop(serial);
    fails(&cluster, &["remove", &number, "--force"], &[&refusal, "no majority"])?;
    fails(&cluster, &["add"], &["no node is added"])?;

    cluster.order("start", other)?;
    cluster.write(leader, "x", "1")?;
    let nodes = cluster.run(&["sh", &own, "raft nodes"])?;
    ensure!(nodes.matches("voter").count() == 3, "the removal has taken effect: {nodes}");
    fails(
        &cluster,
        &["remove", &own, "--force"],
        &[&format!("no majority without node {victim}")],
    )?;
    fails(&cluster, &["sh", &own, &format!("raft remove {other}")], &["is not removed"])?;

    // What a `remove` leaves behind that was killed while it waited for the answer.
    fs::write(cluster.folder().join(format!("node-{victim}/removing")), "delete-disk")?;
    cluster.order("kill", other)?;
    let said =
        fails(&cluster, &["remove", &number], &["unknown", &format!("remove {victim}' again")])?;
    ensure!(!said.contains("is not removed"), "an earlier attempt may still succeed");
    cluster.order("start", other)?;
    cluster.write(leader, "x", "2")?;
    cluster.run(&["sh", &own, &format!("raft remove {victim}")])?;
    ensure!(cluster.status()?["nodes"][usize::from(victim) - 1]["health"] == "removed");
    warns(&cluster, &["up"], &[&format!("has taken effect: removed node {victim} and its disk")])?;
    ensure!(cluster.status()?["nodes"].as_array().map(Vec::len) == Some(2));
    Ok(Ending::Good)
}

/// The only other node is drained, so the last copy of an image that counts is on the node that is to go.
pub fn last_image(world: &mut World) -> anyhow::Result<Ending> {
    const PROGRAM: &str = "target/guests/hello.wasm";
    if !Path::new(PROGRAM).exists() {
        return Ok(Ending::Skipped("needs tests/guests/build"));
    }
    let cluster = world.boot(&["--nodes", "2", "--services", "raft"])?;
    cluster.run(&["run", PROGRAM, "--replicas", "0"])?;
    cluster.order("drain", 2)?;
    let remove = ["remove", "1", "--wait", "1"];
    fails(&cluster, &remove, &["node 1 is not removed", "image hello", "--force"])?;
    ensure!(cluster.disk(1).exists() && cluster.raft(1)?["membership"] == "voter");
    cluster.run(&["drain", "2", "--undo"])?;
    cluster.order("remove", 1)?;
    let images = client::json(cluster.http_port(2), "/v1/images")?;
    let digest = images["images"][0]["digest"].as_str().unwrap_or_default();
    let url = format!("http://127.0.0.1:{}/v1/images/{digest}/blocks/0", cluster.http_port(2));
    ensure!(super::mesh::rig::agent().get(url).call()?.status() == 200, "the image is lost");
    Ok(Ending::Good)
}
