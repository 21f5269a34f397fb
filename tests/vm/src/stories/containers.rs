//! Ordinary programs as containers. These tests need the guests.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::mesh::load::Load;
use super::mesh::rig::{NODES, Rig, agent, fetch};
use super::{Ending, World};
use crate::{client, clock};

const SERVER: &str = "target/guests/server.wasm";
const FAULTS: &str = "target/guests/faults.wasm";
const SKIPPED: Ending = Ending::Skipped("needs tests/guests/build");
/// Longer than a lease.
const TAKEOVER_WITHIN: Duration = Duration::from_secs(30);

fn is_built() -> bool {
    [SERVER, FAULTS].iter().all(|file| Path::new(file).exists())
}

/// A server is started and updated, and outlives its node, programs that misbehave, and a power failure.
pub fn serve(world: &mut World) -> anyhow::Result<Ending> {
    if !is_built() {
        return Ok(SKIPPED);
    }
    let rig = Rig { cluster: world.boot(&[])? };
    let cluster = &rig.cluster;
    cluster.run(&["run", SERVER, "--name", "web"])?;
    ensure!(rig.proxy(2, "web", "/count")?.text == "1\n", "the program does not count in /kv");
    ensure!(cluster.run(&["logs", "web"])? == "GET /count HTTP/1.1\n", "its output is missing");
    let owner = replicas(&rig, 1, "web")?[0]["node"].as_u64().context("no owner")? as u16;
    let other = owner % 3 + 1;
    cluster.order("kill", owner)?;
    clock::wait("another node runs it", TAKEOVER_WITHIN, || {
        Ok(rig.proxy(other, "web", "/")?.status == 200)
    })?;
    cluster.order("start", owner)?;
    update(&rig).context("an update")?;
    misbehave(&rig).context("programs that misbehave")?;
    NODES.iter().try_for_each(|node| cluster.order("kill", *node))?;
    cluster.up(&[])?;
    clock::wait("it runs again", TAKEOVER_WITHIN, || Ok(rig.proxy(3, "web", "/")?.status == 200))?;
    cluster.run(&["rm", "web"])?;
    clock::wait("it is gone", TAKEOVER_WITHIN, || Ok(!cluster.run(&["ps"])?.contains("web")))?;
    Ok(Ending::Good)
}

fn replicas(rig: &Rig, node: u16, name: &str) -> anyhow::Result<Vec<Value>> {
    let mut status =
        client::json(rig.cluster.http_port(node), &format!("/v1/containers/{name}/status"))?;
    Ok(serde_json::from_value(status["replicas"].take())?)
}

fn update(rig: &Rig) -> anyhow::Result<()> {
    let run = ["run", SERVER, "--name", "web", "--replicas", "2", "--check-path", "/", "--env"];
    rig.cluster.run(&[&run[..], &["VERSION=2"]].concat())?;
    let load = Load::run(rig, "GET", "web", |_| {
        rig.cluster.run(&[&run[..], &["VERSION=3"]].concat()).map(drop)
    })?;
    load.ensure_no_failure()?;
    rig.cluster.run(&["run", SERVER, "--name", "back"])?;
    let relayed = rig.proxy(1, "web", "/ask/back")?;
    ensure!(relayed.text.ends_with("\r\n\r\nhello\n"), "through /net: {relayed}");
    Ok(())
}

fn misbehave(rig: &Rig) -> anyhow::Result<()> {
    let cluster = &rig.cluster;
    let term = cluster.raft(1)?["term"].clone();
    cluster.run(&[
        "run",
        FAULTS,
        "--name",
        "spin",
        "--no-port",
        "--replicas",
        "3",
        "--cpu",
        "800",
        "--",
        "spin",
    ])?;
    let complaint = cluster.run_in_vain(&["run", "README.md", "--name", "text"])?;
    ensure!(complaint.contains("not a WebAssembly binary"), "{complaint}");
    for (name, expected) in [("hog", "memory"), ("recurse", "stack"), ("crash", "faults5crash")] {
        // It may have started, or already failed.
        cluster.attempt(&[
            "run",
            FAULTS,
            "--name",
            name,
            "--no-port",
            "--restart",
            "never",
            "--",
            name,
        ])?;
        clock::wait(name, TAKEOVER_WITHIN, || {
            Ok(cluster.run(&["logs", name])?.contains(expected))
        })?;
    }
    (0..100).try_for_each(|number| cluster.write(2, "key", &number.to_string()))?;
    ensure!(rig.proxy(1, "web", "/")?.status == 200, "the server does not answer");
    ensure!(cluster.raft(1)?["term"] == term, "there was an election");
    cluster.run(&["rm", "spin"]).map(drop)
}

/// 512 replicas run in three machines of 256 MiB, and each of them answers.
pub fn many(world: &mut World) -> anyhow::Result<Ending> {
    if !is_built() {
        return Ok(SKIPPED);
    }
    let rig = Rig { cluster: world.boot(&["--memory", "256"])? };
    rig.cluster.run(&["run", SERVER, "--name", "a", "--replicas", "0"])?;
    let resources = json!({
        "cpu_millis": 5,
        "memory_bytes": 256 << 10,
        "bandwidth_bytes_per_second": 100_000,
    });
    let body = json!({ "image": "a", "replicas": 256, "resources": resources }).to_string();
    for name in ["a", "b"] {
        fetch(
            &agent(),
            "PUT",
            rig.cluster.http_port(1),
            "node",
            &format!("/v1/containers/{name}"),
            &body,
        )?
        .json()?;
    }
    clock::wait("all have answered", 2 * TAKEOVER_WITHIN, || {
        for name in ["a", "b"] {
            rig.answers(1, name, 256)?;
        }
        let mut answered = 0;
        for node in NODES {
            let status = client::json(rig.cluster.http_port(node), "/v1/schedule")?;
            ensure!(status["failures"] == 0 && status["lapses"] == 0, "node {node}: {status}");
            let all = status["replicas"].as_array().into_iter().flatten();
            answered += all.filter(|replica| replica["sent_bytes"].as_u64() > Some(0)).count();
        }
        ensure!(answered == 512, "{answered} have");
        Ok(true)
    })?;
    Ok(Ending::Good)
}
