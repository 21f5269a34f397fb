//! Where the scheduler puts containers, and how it makes room. These tests need the guests.

use std::path::Path;

use anyhow::{Context, ensure};
use serde_json::json;

use super::mesh::load::Load;
use super::mesh::rig::Rig;
use super::migration::{CHURN, Stream, call, nodes_of};
use super::{Ending, World};

/// Node 3 is a zone of its own, and only node 2 has GPUs.
const SETTINGS: &str =
    "1,2:coterie.labels=zone:a 3:coterie.labels=zone:b 2:coterie.resources=gpu:2,gpu-model:t4";

/// One program is displaced, drained and removed from its nodes, and keeps its connection all the time.
pub fn places(world: &mut World) -> anyhow::Result<Ending> {
    if !Path::new(CHURN).exists() {
        return Ok(Ending::Skipped("needs tests/guests/build"));
    }
    let rig = Rig { cluster: world.boot(&["--append", SETTINGS])? };
    let cluster = &rig.cluster;
    respect_constraints(&rig)?;

    run(&rig, "victim", &["--cpu", "500"])?;
    put_on(&rig, "victim", 2)?;
    let mut stream = Stream::open(&rig, 3, "victim")?;
    let urgent = ["--gpus", "1", "--cpu", "800", "--priority", "5"];
    keep_asking(&mut stream, || run(&rig, "urgent", &urgent)).context("preemption")?;
    ensure!(
        nodes_of(&rig, 3, "urgent")? == [2] && nodes_of(&rig, 3, "victim")? != [2],
        "nothing has made room"
    );
    ask_shell(&rig)?;

    put_on(&rig, "victim", 1)?;
    let drain = |load: &Load| {
        load.wait_for(20)?;
        keep_asking(&mut stream, || cluster.order("drain", 1))?;
        load.wait_for(20)
    };
    Load::run(&rig, "GET", "victim", drain)?.ensure_no_failure().context("drain")?;
    let left = call(&rig, 1, "GET", "/v1/schedule", &json!(null))?["replicas"].take();
    ensure!(left == json!([]), "the drained node runs {left}");
    cluster.run(&["drain", "1", "--undo"])?;

    put_on(&rig, "victim", 1)?;
    keep_asking(&mut stream, || cluster.order("remove", 1)).context("remove")?;
    ensure!(nodes_of(&rig, 3, "victim")? == [3], "it has not left the removed node");
    Ok(Ending::Good)
}

fn respect_constraints(rig: &Rig) -> anyhow::Result<()> {
    run(rig, "model", &["--gpus", "1", "--gpu-model", "t4"])?;
    ensure!(nodes_of(rig, 1, "model")? == [2], "it is not with the GPUs");
    let greedy = ["run", CHURN, "--name", "greedy", "--gpus", "2", "--dry-run"];
    let refusal = rig.cluster.attempt(&greedy)?;
    let said = String::from_utf8([refusal.stdout, refusal.stderr].concat())?;
    ensure!(!refusal.status.success() && said.contains("GPU"), "a third GPU is handed out");
    call(rig, 1, "PUT", "/v1/groups/zones", &json!({ "rule": "spread", "domain": "zone" }))?;
    run(rig, "pair", &["--replicas", "2", "--group", "zones"])?;
    let nodes = nodes_of(rig, 1, "pair")?;
    ensure!(nodes.len() == 2 && (nodes[0] == 3) != (nodes[1] == 3), "the pair is on {nodes:?}");
    Ok(())
}

fn ask_shell(rig: &Rig) -> anyhow::Result<()> {
    for (command, expected) in [
        ("status", "fragmentation"),
        ("containers", "urgent/1"),
        ("nodes", "t4"),
        ("groups", "zones"),
        ("migration", "preemption"),
        ("explain urgent", "urgent"),
        ("help", "schedule drain"),
    ] {
        let said = rig.cluster.run(&["sh", "1", &format!("schedule {command}")])?;
        ensure!(said.contains(expected), "'schedule {command}' lacks '{expected}'");
    }
    Ok(())
}

fn run(rig: &Rig, name: &str, options: &[&str]) -> anyhow::Result<()> {
    rig.cluster
        .run(&[&["run", CHURN, "--name", name], options, &["--", "64", "20"]].concat())
        .map(drop)
}

fn put_on(rig: &Rig, name: &str, node: u16) -> anyhow::Result<()> {
    if nodes_of(rig, 3, name)? != [node] {
        rig.cluster.run(&["migrate", name, "--to", &node.to_string()])?;
    }
    Ok(())
}

/// Sends requests back to back while something is done, and one after it.
fn keep_asking(
    stream: &mut Stream,
    work: impl FnOnce() -> anyhow::Result<()> + Send,
) -> anyhow::Result<()> {
    std::thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            stream.ask_around(|| Ok(()))?;
        }
        work.join().expect("a command does not panic")
    })?;
    stream.ask_around(|| Ok(()))
}
