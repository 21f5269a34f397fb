//! `upgrade`, while clients write.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::mesh::rig::Rig;
use super::migration::{CHURN, Stream};
use super::upgrade::{self, NODES};
use super::{Ending, World};
use crate::cluster::Cluster;
use crate::{client, clock};

const RELEASED: &str = "target/peers/coterie-7b64c7b";
const LAST_RELEASED: &str = "target/peers/coterie-2348381";
const CURRENT: &str = "target/coterie-node";
const COUNTER: &str = "upgrade:counter";

/// The released image on the released disks: forward, back, and forward for good.
pub fn from_release(world: &mut World) -> anyhow::Result<Ending> {
    if !Path::new(RELEASED).exists() {
        return Ok(Ending::Skipped("needs the released image: scripts/peers/release"));
    }
    let cluster = world.cluster()?;
    upgrade::unpack(&cluster)?;
    let said = cluster.run_in_vain(&["up", "--image", RELEASED, "--disk-size", "512"])?;
    ensure!(said.contains("too old for larger disks"), "{said}");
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
        let said = cluster.run_in_vain(&[&["up"][..], &option].concat())?;
        ensure!(said.contains("upgrade --rollback"), "{said}");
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
    let said = cluster.run_in_vain(&["upgrade", "--rollback"])?;
    ensure!(said.contains("old image cannot read"), "{said}");
    let machines = cluster.machines()?;
    let said = cluster.run_in_vain(&["upgrade", "--image", RELEASED])?;
    ensure!(said.contains("too old") && cluster.machines()? == machines, "{said}");
    ensure!(run(&cluster, &[])?["result"] == "unchanged", "a second upgrade restarts nodes");
    Ok(Ending::Good)
}

/// Nodes of the last release and of this version in one cluster, with each as the leader.
pub fn from_last_release(world: &mut World) -> anyhow::Result<Ending> {
    if !Path::new(LAST_RELEASED).exists() {
        return Ok(Ending::Skipped("needs the released image: scripts/peers/release 2348381"));
    }
    let cluster = world.boot(&["--image", LAST_RELEASED])?;
    let append = |node| {
        redis::cmd("LEDGER.APPEND")
            .arg("entry")
            .query::<(u64, String, u64)>(&mut cluster.redis(node)?)
            .map_err(anyhow::Error::from)
    };
    ensure!(append(2)?.0 == 1, "the ledger is not empty");
    under_load(&cluster, &[1, 2, 3], || {
        ensure!(
            run(&cluster, &["--hold", "--image", CURRENT])?["result"] == "held",
            "the upgrade is not held"
        );
        run(&cluster, &["--rollback"])?;
        ensure!(
            run(&cluster, &["--image", CURRENT])?["result"] == "upgraded",
            "nothing is upgraded"
        );
        Ok(())
    })?;
    ensure!(append(3)?.0 == 2, "the ledger does not continue");
    Ok(Ending::Good)
}

/// From twelve replicas on, a few vouch for each decision, which those of the last release know nothing of.
pub fn large_ledger(world: &mut World) -> anyhow::Result<Ending> {
    if !Path::new(LAST_RELEASED).exists() {
        return Ok(Ending::Skipped("needs the released image: scripts/peers/release 2348381"));
    }
    let cluster = world.boot(&["--nodes", "12", "--image", LAST_RELEASED])?;
    let append = |node| {
        anyhow::Ok(redis::cmd("LEDGER.APPEND").arg("entry").exec(&mut cluster.redis(node)?)?)
    };
    std::thread::scope(|scope| {
        let upgrade = scope.spawn(|| run(&cluster, &["--image", CURRENT]));
        for node in (1..=12).cycle().take_while(|_| !upgrade.is_finished()) {
            // The node may be restarting.
            let what = format!("node {node} certifies an entry");
            clock::wait(&what, Duration::from_secs(15), || append(node).map(|()| true))?;
        }
        let done = upgrade.join().expect("running a command does not panic")?;
        ensure!(done["result"] == "upgraded", "{done}");
        Ok(())
    })?;
    (1..=12).try_for_each(append)?;
    cluster.run(&["down"])?;
    (1..=12).try_for_each(|node| super::audit::verdict(&cluster, node, 0).map(drop))?;
    Ok(Ending::Good)
}

/// Bad images, a missing node, and commands that are killed and interrupted, in a cluster with a container.
pub fn failures(world: &mut World) -> anyhow::Result<Ending> {
    if !Path::new(CHURN).exists() {
        return Ok(Ending::Skipped("needs the guests: tests/guests/build"));
    }
    let rig = Rig { cluster: world.boot(&[])? };
    let cluster = &rig.cluster;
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
        let said = cluster.run_in_vain(words)?;
        ensure!(said.contains(wanted) && cluster.machines()? == machines, "{said}");
    }
    cluster.order("kill", 3)?;
    let said = cluster.run_in_vain(&["upgrade", "--image", &other])?;
    ensure!(said.contains("node 3 is stopped") && cluster.machines()? == machines[..2], "{said}");
    cluster.order("start", 3)?;

    cluster.run(&["run", CHURN, "--name", "churn", "--memory", "2", "--", "64", "20"])?;
    let unanswered = under_load(cluster, &[1, 2, 3], || {
        let said = cluster.run_in_vain(&["upgrade", "--image", &broken, "--timeout", "20"])?;
        ensure!(said.contains("It runs the old image again"), "{said}");
        ensure!(!said.contains("not finished"), "{said}");
        let instance = Stream::open(&rig, 1, "churn")?.instance();
        kill_while_draining(cluster, &other)?;
        interrupt_after_one_node(cluster, &other)?;
        let leader = cluster.leader(None)?;
        let done = run(cluster, &[])?;
        let restarted = done["restarted"].as_array().context("no nodes")?;
        ensure!(restarted.len() < 3 && restarted.last() == Some(&json!(leader)), "{done}");
        ensure!(done["has_new_formats"] == false, "{done}");
        ensure!(!has_draining_node(cluster), "a node is left draining");
        let is_same = Stream::open(&rig, 1, "churn")?.instance() == instance;
        ensure!(is_same, "the container has started anew");
        Ok(())
    })?;
    ensure!(unanswered == 0, "{unanswered} writes were executed without a reply");
    Ok(Ending::Good)
}

fn has_draining_node(cluster: &Cluster) -> bool {
    (1..=3).any(|node| {
        let path = format!("/v1/schedule/nodes/{node}/drain");
        client::json(cluster.http_port(node), &path).is_ok_and(|status| status["draining"] == true)
    })
}

fn kill_while_draining(cluster: &Cluster, image: &str) -> anyhow::Result<()> {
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

fn interrupt_after_one_node(cluster: &Cluster, image: &str) -> anyhow::Result<()> {
    let mut child =
        cluster.command(&["upgrade", "--image", image]).stderr(Stdio::piped()).spawn()?;
    let (pid, mut said) = (Pid::from_raw(child.id().try_into()?), String::new());
    for line in BufReader::new(child.stderr.take().context("no pipe")?).lines() {
        said = line?;
        println!("{said}");
        if said.contains("is healthy with the new image") {
            kill(pid, Signal::SIGINT)?;
        }
    }
    ensure!(!child.wait()?.success() && said.contains("Finish it with"), "{said}");
    Ok(())
}

fn run(cluster: &Cluster, options: &[&str]) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&cluster.run(&[&["upgrade", "--json"], options].concat())?)?)
}

fn formats(cluster: &Cluster, node: u16) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&cluster.run(&["sh", &node.to_string(), "raft formats --json"])?)?)
}

/// Runs `work` while a client increments a counter, and checks that all nodes have every increment.
/// Returns how many were executed without a reply.
fn under_load(
    cluster: &Cluster,
    nodes: &[u16],
    work: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<u64> {
    let is_over = AtomicBool::new(false);
    let (value, replies) = std::thread::scope(|scope| {
        let client = scope.spawn(|| count(cluster, nodes, &is_over));
        let result = work();
        is_over.store(true, Ordering::Relaxed);
        result.and(client.join().expect("counting does not panic"))
    })?;
    ensure!(replies >= 100, "only {replies} writes were acknowledged");
    cluster.expect(nodes, COUNTER, &value.to_string())?;
    redis::cmd("DEL").arg(COUNTER).query::<()>(&mut cluster.redis(nodes[0])?)?;
    Ok(value - replies)
}

/// Returns the last value and the number of replies. The value may skip one for each attempt without a reply,
/// and never goes back.
fn count(cluster: &Cluster, nodes: &[u16], is_over: &AtomicBool) -> anyhow::Result<(u64, u64)> {
    let (mut value, mut replies, mut unknown) = (0, 0, 0);
    for node in nodes.iter().cycle() {
        if let Ok(mut connection) = client::redis(cluster.resp_port(*node)) {
            while let Ok(next) = redis::cmd("INCR").arg(COUNTER).query::<u64>(&mut connection) {
                ensure!(next > value && next - value <= 1 + unknown, "{next} follows {value}");
                (value, replies, unknown) = (next, replies + 1, unknown + 1 - (next - value));
                if is_over.load(Ordering::Relaxed) {
                    return Ok((value, replies));
                }
            }
            unknown += 1;
        }
        ensure!(!is_over.load(Ordering::Relaxed), "node {node} takes no writes after the upgrade");
    }
    Ok((value, replies))
}
