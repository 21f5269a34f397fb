//! Where the scheduler puts containers, and how it makes room. These tests need the guests.

use anyhow::{Context, Result, ensure};
use harness::traffic::Load;
use harness::{Cluster, program};

use super::migration::{Stream, nodes_of};
use super::{CHURN, World, require_guests};

/// Node 3 is a zone of its own, and only node 2 has GPUs.
const SETTINGS: &str =
    "1,2:coterie.labels=zone:a 3:coterie.labels=zone:b 2:coterie.resources=gpu:2,gpu-model:t4";

/// One program is displaced, drained and removed from its nodes, and keeps its connection all the time.
pub fn places(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--append", SETTINGS])?;
    respect_constraints(cluster)?;

    run(cluster, "victim", &["--cpu", "500"])?;
    put_on(cluster, "victim", 2)?;
    let mut stream = Stream::open(cluster, 3, "victim")?;
    let urgent = ["--gpus", "1", "--cpu", "800", "--priority", "5"];
    keep_asking(&mut stream, || run(cluster, "urgent", &urgent)).context("preemption")?;
    ensure!(
        nodes_of(cluster, 3, "urgent")? == [2] && nodes_of(cluster, 3, "victim")? != [2],
        "nothing has made room"
    );
    ask_shell(cluster)?;

    put_on(cluster, "victim", 1)?;
    let drain = |load: &Load| {
        load.wait_for(20)?;
        keep_asking(&mut stream, || cluster.control("drain", 1))?;
        load.wait_for(20)
    };
    Load::run(cluster, "GET", "victim", drain)?.ensure_no_failure().context("drain")?;
    let left = cluster.running(1)?;
    ensure!(left.is_empty(), "the drained node runs {left:?}");
    cluster.run(&["drain", "1", "--undo"])?;

    put_on(cluster, "victim", 1)?;
    keep_asking(&mut stream, || cluster.control("remove", 1)).context("remove")?;
    ensure!(nodes_of(cluster, 3, "victim")? == [3], "it has not left the removed node");
    Ok(())
}

fn respect_constraints(cluster: &Cluster) -> Result<()> {
    run(cluster, "model", &["--gpus", "1", "--gpu-model", "t4"])?;
    ensure!(nodes_of(cluster, 1, "model")? == [2], "it is not with the GPUs");
    let greedy = ["run", CHURN, "--name", "greedy", "--gpus", "2", "--dry-run"];
    let refusal = cluster.attempt(&greedy)?;
    let printed = program::text(&refusal);
    ensure!(!refusal.status.success() && printed.contains("GPU"), "a third GPU is handed out");
    cluster.http(1).call("PUT", "/v1/groups/zones", r#"{"rule":"spread","domain":"zone"}"#)?;
    run(cluster, "pair", &["--replicas", "2", "--group", "zones"])?;
    let nodes = nodes_of(cluster, 1, "pair")?;
    ensure!(nodes.len() == 2 && (nodes[0] == 3) != (nodes[1] == 3), "the pair is on {nodes:?}");
    Ok(())
}

fn ask_shell(cluster: &Cluster) -> Result<()> {
    for (command, expected) in [
        ("status", "fragmentation"),
        ("containers", "urgent/1"),
        ("nodes", "t4"),
        ("groups", "zones"),
        ("migration", "preemption"),
        ("explain urgent", "urgent"),
        ("help", "schedule drain"),
    ] {
        cluster.prints(&["sh", "1", &format!("schedule {command}")], &[expected])?;
    }
    Ok(())
}

fn run(cluster: &Cluster, name: &str, options: &[&str]) -> Result<()> {
    cluster.run(&[&["run", CHURN, "--name", name], options, &["--", "64", "20"]].concat()).map(drop)
}

fn put_on(cluster: &Cluster, name: &str, node: u16) -> Result<()> {
    if nodes_of(cluster, 3, name)? != [node] {
        cluster.run(&["migrate", name, "--to", &node.to_string()])?;
    }
    Ok(())
}

/// Sends requests back to back while something is done, and one after it.
fn keep_asking(stream: &mut Stream, work: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    std::thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            stream.ask_around(|| Ok(()))?;
        }
        work.join().expect("a command does not panic")
    })?;
    stream.ask_around(|| Ok(()))
}
