//! `upgrade`, while clients write.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use harness::threads::{self, Stop};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::migration::Stream;
use super::upgrade::{self, NODES};
use super::{World, require_file, require_guests};

const RELEASED: &str = "target/peers/coterie-7b64c7b";
pub(super) const SECOND_RELEASE: &str = "target/peers/coterie-2348381";
pub(super) const CURRENT: &str = "target/coterie-node";
const COUNTER: &str = "upgrade:counter";

/// The released image on the released disks: forward, back, and forward for good.
pub fn from_release(world: &mut World) -> Result<()> {
    require_file(RELEASED, "the released image: scripts/peers/release")?;
    let cluster = world.cluster()?;
    upgrade::unpack(&cluster)?;
    cluster
        .fails(&["up", "--image", RELEASED, "--disk-size", "512"], &["too old for larger disks"])?;
    cluster.run(&["up", "--image", RELEASED])?;
    under_load(&cluster, &NODES, || {
        let held = run(&cluster, &["--hold"])?;
        ensure!(held["result"] == "held", "{held}");
        for node in NODES {
            let formats = formats(&cluster, node)?;
            ensure!(formats["enabled"] == 0 && formats["is_holding"] == true, "{formats}");
        }
        Ok(())
    })?;
    cluster.run(&["console"]).context("the new image has a web console")?;
    // A power failure does not end the hold.
    cluster.run(&["down"])?;
    for option in [["--image", CURRENT], ["--disk-size", "512"]] {
        cluster.fails(&[&["up"][..], &option].concat(), &["upgrade --rollback"])?;
    }
    cluster.run(&["up"])?;
    under_load(&cluster, &NODES, || run(&cluster, &["--rollback"]).map(drop))?;
    for node in NODES {
        ensure!(formats(&cluster, node).is_err(), "node {node} does not run the released image");
    }
    upgrade::everything(&cluster).context("after the rollback")?;

    under_load(&cluster, &NODES, || {
        let done = run(&cluster, &[])?;
        ensure!(done["result"] == "upgraded" && done["has_new_formats"] == true, "{done}");
        Ok(())
    })?;
    for node in NODES {
        let formats = formats(&cluster, node)?;
        ensure!(formats["enabled"] == formats["supported"], "{formats}");
    }
    upgrade::everything(&cluster).context("after the upgrade")?;
    cluster.fails(&["upgrade", "--rollback"], &["old image cannot read"])?;
    let machines = cluster.machines()?;
    let printed = cluster.fails(&["upgrade", "--image", RELEASED], &[])?;
    ensure!(printed.contains("too old") && cluster.machines()? == machines, "{printed}");
    ensure!(run(&cluster, &[])?["result"] == "unchanged", "a second upgrade restarts nodes");
    Ok(())
}

/// Nodes of release 0.2.0 and of this version in one cluster, with each as the leader.
pub fn from_second_release(world: &mut World) -> Result<()> {
    require_file(SECOND_RELEASE, "the released image: scripts/peers/release 0.2.0")?;
    let cluster = world.boot(&["--image", SECOND_RELEASE])?;
    ensure!(cluster.append(2, "entry")? == 1, "the ledger is not empty");
    under_load(&cluster, &[1, 2, 3], || {
        ensure!(
            run(&cluster, &["--hold", "--image", CURRENT])?["result"] == "held",
            "the upgrade is not held"
        );
        ensure!(cluster.run(&["status"])?.contains("can pose as a member"), "status does not warn");
        run(&cluster, &["--rollback"])?;
        ensure!(
            run(&cluster, &["--image", CURRENT])?["result"] == "upgraded",
            "nothing is upgraded"
        );
        Ok(())
    })?;
    ensure!(cluster.append(3, "entry")? == 2, "the ledger does not continue");
    super::security::expect_secrecy(&cluster)?;
    // It is the disk that remembers: the node is told again that frames in clear may be needed.
    cluster.control("kill", 3)?;
    cluster.control("kill", 2)?;
    cluster.control("start", 2)?;
    ensure!(cluster.raft(2)?["links"] == "encrypted", "a restart lets frames in clear in again");
    Ok(())
}

/// From twelve replicas on, a few vouch for each decision, which those of release 0.2.0 know nothing of.
pub fn large_ledger(world: &mut World) -> Result<()> {
    require_file(SECOND_RELEASE, "the released image: scripts/peers/release 0.2.0")?;
    let cluster = world.boot(&["--nodes", "12", "--image", SECOND_RELEASE])?;
    let append = |node| cluster.append(node, "entry").map(drop);
    std::thread::scope(|scope| {
        let upgrade = scope.spawn(|| run(&cluster, &["--image", CURRENT]));
        for node in (1..=12).cycle().take_while(|_| !upgrade.is_finished()) {
            // The node may be restarting.
            cluster.append_retrying(node, "entry")?;
        }
        let done = upgrade.join().expect("running a command does not panic")?;
        ensure!(done["result"] == "upgraded", "{done}");
        Ok(())
    })?;
    (1..=12).try_for_each(append)?;
    cluster.run(&["down"])?;
    (1..=12).try_for_each(|node| super::audit::verdict(&cluster, node, 0).map(drop))?;
    Ok(())
}

/// Bad images, a missing node, and commands that are killed and interrupted, in a cluster with a container.
pub fn failures(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    let [other, broken] = ["other", "broken"].map(|name| cluster.folder().join(name));
    fs::copy(CURRENT, &other)?;
    fs::OpenOptions::new().append(true).open(&other)?.write_all(b"another build")?;
    // It passes the checks before the first restart.
    fs::write(&broken, [&fs::read(CURRENT)?[..4096], b"coterie-settings: upgrade ;"].concat())?;
    let [other, broken] = [&other, &broken].map(|path| path.to_string_lossy());

    let machines = cluster.machines()?;
    for (words, wanted) in [
        (&["upgrade", "--image", "README.md"][..], "is not an image"),
        (&["upgrade", "--image", "nowhere"], "there is no image"),
        (&["upgrade", "--rollback"], "no upgrade to roll back"),
    ] {
        let printed = cluster.fails(words, &[])?;
        ensure!(printed.contains(wanted) && cluster.machines()? == machines, "{printed}");
    }
    cluster.control("kill", 3)?;
    let printed = cluster.fails(&["upgrade", "--image", &other], &[])?;
    ensure!(
        printed.contains("node 3 is stopped") && cluster.machines()? == machines[..2],
        "{printed}"
    );
    cluster.control("start", 3)?;

    cluster.run_guest("churn", "churn", "--memory 2 -- 64 20")?;
    let unanswered = under_load(cluster, &[1, 2, 3], || {
        let printed = cluster.fails(&["upgrade", "--image", &broken, "--timeout", "20"], &[])?;
        ensure!(printed.contains("It runs the old image again"), "{printed}");
        ensure!(!printed.contains("not finished"), "{printed}");
        let instance = Stream::open(cluster, 1, "churn")?.instance();
        kill_while_draining(cluster, &other)?;
        interrupt_after_one_node(cluster, &other)?;
        let leader = cluster.leader(None)?;
        let done = run(cluster, &[])?;
        let restarted = done["restarted"].as_array().context("no nodes")?;
        ensure!(restarted.len() < 3 && restarted.last() == Some(&json!(leader)), "{done}");
        ensure!(done["has_new_formats"] == false, "{done}");
        ensure!(!has_draining_node(cluster), "a node is left draining");
        let is_same = Stream::open(cluster, 1, "churn")?.instance() == instance;
        ensure!(is_same, "the container has started anew");
        Ok(())
    })?;
    ensure!(unanswered == 0, "{unanswered} writes were executed without a reply");
    Ok(())
}

fn has_draining_node(cluster: &Cluster) -> bool {
    (1..=3).any(|node| {
        let path = format!("/v1/schedule/nodes/{node}/drain");
        cluster.json(node, &path).is_ok_and(|status| status["draining"] == true)
    })
}

fn kill_while_draining(cluster: &Cluster, image: &str) -> Result<()> {
    let mut child = cluster.command(&["upgrade", "--image", image]).spawn()?;
    while !has_draining_node(cluster) {
        ensure!(child.try_wait()?.is_none(), "the upgrade has drained no node");
    }
    child.kill()?;
    child.wait()?;
    // The node may have been told to shut down, which takes it at most half a second.
    std::thread::sleep(Duration::from_secs(2));
    cluster.run(&["up"]).map(drop)
}

fn interrupt_after_one_node(cluster: &Cluster, image: &str) -> Result<()> {
    let mut child =
        cluster.command(&["upgrade", "--image", image]).stderr(Stdio::piped()).spawn()?;
    let (pid, mut printed) = (Pid::from_raw(child.id().try_into()?), String::new());
    for line in BufReader::new(child.stderr.take().context("no pipe")?).lines() {
        printed = line?;
        println!("{printed}");
        if printed.contains("is healthy with the new image") {
            kill(pid, Signal::SIGINT)?;
        }
    }
    ensure!(!child.wait()?.success() && printed.contains("Finish it with"), "{printed}");
    Ok(())
}

fn run(cluster: &Cluster, options: &[&str]) -> Result<Value> {
    cluster.run_json(&[&["upgrade"], options].concat())
}

fn formats(cluster: &Cluster, node: u16) -> Result<Value> {
    cluster.shell_json(node, "raft formats")
}

/// Runs `work` while a client increments a counter, and checks that all nodes have every increment.
/// Returns how many were executed without a reply.
fn under_load(cluster: &Cluster, nodes: &[u16], work: impl FnOnce() -> Result<()>) -> Result<u64> {
    let ((), counts) = threads::during([nodes], |nodes, stop| count(cluster, nodes, stop), work)?;
    let (value, replies) = counts[0];
    ensure!(replies >= 100, "only {replies} writes were acknowledged");
    cluster.expect(nodes, COUNTER, &value.to_string())?;
    redis::cmd("DEL").arg(COUNTER).query::<()>(&mut cluster.redis(nodes[0])?)?;
    Ok(value - replies)
}

/// Returns the last value and the number of replies. The value may skip one for each attempt without a reply,
/// and never goes back.
fn count(cluster: &Cluster, nodes: &[u16], stop: &Stop) -> Result<(u64, u64)> {
    let (mut value, mut replies, mut unknown) = (0, 0, 0);
    for node in nodes.iter().cycle() {
        if let Ok(mut connection) = cluster.redis(*node) {
            while let Ok(next) = redis::cmd("INCR").arg(COUNTER).query::<u64>(&mut connection) {
                ensure!(next > value && next - value <= 1 + unknown, "{next} follows {value}");
                (value, replies, unknown) = (next, replies + 1, unknown + 1 - (next - value));
                if stop.is_set() {
                    return Ok((value, replies));
                }
            }
            unknown += 1;
        }
        ensure!(!stop.is_set(), "node {node} takes no writes after the upgrade");
    }
    Ok((value, replies))
}
