//! Ordinary programs as containers. These tests need the guests.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::mesh::load::Load;
use super::mesh::rig::{NODES, Rig, agent, fetch};
use super::{Ending, World, sizes};
use crate::cluster::Cluster;
use crate::{client, clock};

const SERVER: &str = "target/guests/server.wasm";
const FAULTS: &str = "target/guests/faults.wasm";
const SKIPPED: Ending = Ending::Skipped("needs tests/guests/build");
const VALUE_BYTES: usize = 200_000;
const HOG_BYTES: usize = 12 << 20;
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
    pause_owner(&rig).context("an owner that is paused")?;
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

/// Without KVM its clock stands still, so its lease is valid when it resumes with a request to serve.
fn pause_owner(rig: &Rig) -> anyhow::Result<()> {
    let owner = replicas(rig, 1, "web")?[0]["node"].as_u64().context("no owner")? as u16;
    let other = owner % 3 + 1;
    let mut late = TcpStream::connect(("127.0.0.1", rig.cluster.mesh_port(owner)))?;
    late.write_all(b"GET /count HTTP/1.1\r\nHost: web\r\nConnection: close\r\n")?;
    rig.cluster.order("pause", owner)?;
    late.write_all(b"\r\n")?;
    clock::wait("another node owns it", TAKEOVER_WITHIN, || {
        Ok(replicas(rig, other, "web")?.iter().any(|replica| replica["node"] != owner))
    })?;
    clock::wait("it answers", TAKEOVER_WITHIN, || Ok(rig.proxy(other, "web", "/")?.status == 200))?;
    rig.cluster.order("resume", owner)?;
    late.set_read_timeout(Some(TAKEOVER_WITHIN))?;
    // It may be reset, or be sent on to the new owner.
    let _ = late.read(&mut [0]);
    let by_new_owner = rig.cluster.run(&["logs", "web"])?.matches("/count").count();
    let count = client::get(&mut rig.cluster.redis(other)?, "count")?;
    ensure!(
        count == Some((1 + by_new_owner).to_string()),
        "the former owner has counted: {count:?}"
    );
    Ok(())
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
    for (name, expected) in [("hog", "memory"), ("recurse", "stack"), ("crash", "in faults::crash")]
    {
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
    let snapshot: Value = serde_json::from_str(&cluster.run(&["snapshot", "spin/3", "--json"])?)?;
    ensure!(snapshot["verified"] == true && snapshot["fuel"].as_u64() > Some(0), "{snapshot}");
    ensure!(cluster.raft(1)?["term"] == term, "there was an election");
    cluster.run(&["rm", "spin"]).map(drop)
}

/// A full store has no room for a program. It gives up what it no longer needs, and gets that back.
pub fn share_memory(world: &mut World) -> anyhow::Result<Ending> {
    if !is_built() {
        return Ok(SKIPPED);
    }
    let rig = Rig { cluster: world.boot(&[])? };
    let cluster = &rig.cluster;
    let (whole, full) = (sizes::capacity(cluster)?, fill(cluster, 0)?);
    cluster.run(&["run", FAULTS, "--name", "hog", "--no-port", "--replicas", "0"])?;
    let resources = json!({ "memory_bytes": HOG_BYTES, "cpu_millis": 500 });
    let hog =
        json!({ "image": "hog", "arguments": ["hog"], "replicas": 3, "resources": resources });
    fetch(&agent(), "PUT", cluster.http_port(1), "node", "/v1/containers/hog", &hog.to_string())?
        .json()?;
    let listing = cluster.run(&["ps"])?;
    ensure!(listing.contains("3 lack memory"), "{listing}");

    let gone: Vec<usize> = (0..full).filter(|number| number % 4 > 0).collect();
    redis::cmd("DEL").arg(gone).exec(&mut cluster.redis(1)?)?;
    clock::wait("all three are placed", TAKEOVER_WITHIN, || {
        Ok(replicas(&rig, 1, "hog")?.len() == 3)
    })?;
    ensure!(sizes::capacity(cluster)? == whole - HOG_BYTES, "the store keeps its capacity");
    let end = fill(cluster, full)?;
    for replica in ["hog/1", "hog/2", "hog/3"] {
        clock::wait("it has got all of its memory", TAKEOVER_WITHIN, || {
            Ok(cluster.run(&["logs", replica])?.contains("killed: it uses more than"))
        })?;
    }

    cluster.run(&["rm", "hog"])?;
    clock::wait("the memory is back", TAKEOVER_WITHIN, || Ok(sizes::capacity(cluster)? == whole))?;
    let count = full.div_ceil(4) + fill(cluster, end)? - full;
    ensure!(count == full, "it stores {count} values instead of {full}");
    cluster.expect(&NODES, &((full - 1) / 4 * 4).to_string(), &"v".repeat(VALUE_BYTES))?;
    Ok(Ending::Good)
}

/// Stores values under the numbers from `first` on, and returns the one that is refused.
fn fill(cluster: &Cluster, first: usize) -> anyhow::Result<usize> {
    let (mut connection, value) = (cluster.redis(1)?, "v".repeat(VALUE_BYTES));
    for number in first.. {
        match redis::cmd("SET").arg(number).arg(&value).exec(&mut connection) {
            Err(error) if client::code(&error) == "OOM" => return Ok(number),
            result => result?,
        }
    }
    unreachable!("memory ends before numbers do")
}

/// Disks of the first release get room for images when they are enlarged.
pub fn on_old_disks(cluster: &Cluster) -> anyhow::Result<()> {
    if !is_built() {
        return Ok(());
    }
    let complaint = cluster.run_in_vain(&["run", SERVER])?;
    ensure!(complaint.contains("--disk-size"), "{complaint}");
    cluster.run(&["down"])?;
    cluster.run(&["up", "--disk-size", "512"])?;
    cluster.run(&["run", SERVER]).map(drop)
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
