//! Ordinary programs as containers. These tests need the guests.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::traffic::Load;
use harness::{Cluster, qmp, resp, wait};
use serde_json::{Value, json};

use super::{NODES, SERVER, World, require_guests, sizes};

const VALUE_BYTES: usize = 200_000;
const HOG_BYTES: usize = 12 << 20;
/// Longer than a lease.
const TAKEOVER_WITHIN: Duration = Duration::from_secs(30);

/// A server is started and updated, and outlives its node, programs that misbehave, and a power failure.
pub fn serve(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    cluster.run_guest("server", "web", "")?;
    ensure!(cluster.proxy(2, "web", "/count")?.text == "1\n", "the program does not count in /kv");
    ensure!(cluster.run(&["logs", "web"])? == "GET /count HTTP/1.1\n", "its output is missing");
    let owner = replicas(cluster, 1, "web")?[0]["node"].as_u64().context("no owner")? as u16;
    let other = owner % 3 + 1;
    cluster.control("kill", owner)?;
    wait::until("another node runs it", TAKEOVER_WITHIN, || {
        Ok(cluster.proxy(other, "web", "/")?.status == 200)
    })?;
    cluster.control("start", owner)?;
    pause_owner(cluster).context("an owner that is paused")?;
    update(cluster).context("an update")?;
    misbehave(cluster).context("programs that misbehave")?;
    cluster.control_each("kill", &NODES)?;
    cluster.up(&[])?;
    wait::until("it runs again", TAKEOVER_WITHIN, || {
        Ok(cluster.proxy(3, "web", "/")?.status == 200)
    })?;
    cluster.run(&["rm", "web"])?;
    wait::until("it is gone", TAKEOVER_WITHIN, || Ok(!cluster.run(&["ps"])?.contains("web")))?;
    Ok(())
}

fn replicas(cluster: &Cluster, node: u16, name: &str) -> Result<Vec<Value>> {
    Ok(serde_json::from_value(cluster.container(node, name)?["replicas"].take())?)
}

/// Without KVM its clock stands still, so its lease is valid when it resumes with a request to serve.
fn pause_owner(cluster: &Cluster) -> Result<()> {
    let owner = replicas(cluster, 1, "web")?[0]["node"].as_u64().context("no owner")? as u16;
    let other = owner % 3 + 1;
    let mut late = TcpStream::connect(("127.0.0.1", cluster.mesh_port(owner)))?;
    late.write_all(b"GET /count HTTP/1.1\r\nHost: web\r\nConnection: close\r\n")?;
    cluster.control("pause", owner)?;
    late.write_all(b"\r\n")?;
    wait::until("another node owns it", TAKEOVER_WITHIN, || {
        Ok(replicas(cluster, other, "web")?.iter().any(|replica| replica["node"] != owner))
    })?;
    wait::until("it answers", TAKEOVER_WITHIN, || {
        Ok(cluster.proxy(other, "web", "/")?.status == 200)
    })?;
    cluster.control("resume", owner)?;
    late.set_read_timeout(Some(TAKEOVER_WITHIN))?;
    // It may be reset, or be sent on to the new owner.
    let _ = late.read(&mut [0]);
    let by_new_owner = cluster.run(&["logs", "web"])?.matches("/count").count();
    let count = resp::get(&mut cluster.redis(other)?, "count")?;
    ensure!(
        count == Some((1 + by_new_owner).to_string()),
        "the former owner has counted: {count:?}"
    );
    Ok(())
}

fn update(cluster: &Cluster) -> Result<()> {
    let run = |version: u8| {
        let options = format!("--replicas 2 --check-path / --env VERSION={version}");
        cluster.run_guest("server", "web", &options)
    };
    run(2)?;
    let load = Load::run(cluster, "GET", "web", |_| run(3))?;
    load.ensure_no_failure()?;
    cluster.run_guest("server", "back", "")?;
    let relayed = cluster.proxy(1, "web", "/ask/back")?;
    ensure!(relayed.text.ends_with("\r\n\r\nhello\n"), "through /net: {relayed}");
    Ok(())
}

fn misbehave(cluster: &Cluster) -> Result<()> {
    let term = cluster.raft(1)?["term"].clone();
    cluster.run_guest("faults", "spin", "--no-port --replicas 3 --cpu 800 -- spin")?;
    cluster.fails(&["run", "README.md", "--name", "text"], &["not a WebAssembly binary"])?;
    for (name, expected) in [("hog", "memory"), ("recurse", "stack"), ("crash", "in faults::crash")]
    {
        // It may have started, or already failed.
        let _ = cluster.run_guest("faults", name, &format!("--no-port --restart never -- {name}"));
        wait::until(name, TAKEOVER_WITHIN, || {
            Ok(cluster.run(&["logs", name])?.contains(expected))
        })?;
    }
    (0..100).try_for_each(|number| cluster.write(2, "key", &number.to_string()))?;
    ensure!(cluster.proxy(1, "web", "/")?.status == 200, "the server does not answer");
    let snapshot = cluster.run_json(&["snapshot", "spin/3"])?;
    ensure!(snapshot["verified"] == true && snapshot["fuel"].as_u64() > Some(0), "{snapshot}");
    for node in NODES {
        ensure!(qmp::cache_flushes(cluster, node)? == 0, "the emulator's cache is too small");
    }
    ensure!(cluster.raft(1)?["term"] == term, "there was an election");
    cluster.run(&["rm", "spin"]).map(drop)
}

/// A full store has no room for a program. It gives up what it no longer needs, and gets that back.
pub fn share_memory(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    let (whole, full) = (sizes::capacity(cluster)?, fill(cluster, 0)?);
    // Under another name, because an update to a program that is killed would be rolled back.
    cluster.run_guest("faults", "faults", "--no-port --replicas 0")?;
    let resources = json!({ "memory_bytes": HOG_BYTES, "cpu_millis": 500 });
    let hog =
        json!({ "image": "faults", "arguments": ["hog"], "replicas": 3, "resources": resources });
    cluster.put_container("hog", &hog)?;
    cluster.prints(&["ps"], &["3 lack memory"])?;

    let gone: Vec<usize> = (0..full).filter(|number| number % 4 > 0).collect();
    redis::cmd("DEL").arg(gone).exec(&mut cluster.redis(1)?)?;
    wait::until("all three are placed", TAKEOVER_WITHIN, || {
        Ok(replicas(cluster, 1, "hog")?.len() == 3)
    })?;
    ensure!(sizes::capacity(cluster)? == whole - HOG_BYTES, "the store keeps its capacity");
    let end = fill(cluster, full)?;
    for replica in ["hog/1", "hog/2", "hog/3"] {
        wait::until("it has got all of its memory", TAKEOVER_WITHIN, || {
            Ok(cluster.run(&["logs", replica])?.contains("killed: it uses more than"))
        })?;
    }

    cluster.run(&["rm", "hog"])?;
    wait::until("the memory is back", TAKEOVER_WITHIN, || Ok(sizes::capacity(cluster)? == whole))?;
    let count = full.div_ceil(4) + fill(cluster, end)? - full;
    ensure!(count == full, "it stores {count} values instead of {full}");
    cluster.expect(&NODES, &((full - 1) / 4 * 4).to_string(), &"v".repeat(VALUE_BYTES))
}

/// Stores values under the numbers from `first` on, and returns the one that is refused.
fn fill(cluster: &Cluster, first: usize) -> Result<usize> {
    let (mut connection, value) = (cluster.redis(1)?, "v".repeat(VALUE_BYTES));
    for number in first.. {
        match redis::cmd("SET").arg(number).arg(&value).exec(&mut connection) {
            Err(error) if resp::code(&error) == "OOM" => return Ok(number),
            result => result?,
        }
    }
    unreachable!("memory ends before numbers do")
}

/// Disks of the first release get room for images when they are enlarged.
pub fn on_old_disks(cluster: &Cluster) -> Result<()> {
    if require_guests().is_err() {
        return Ok(());
    }
    cluster.fails(&["run", SERVER], &["--disk-size"])?;
    cluster.run(&["down"])?;
    cluster.run(&["up", "--disk-size", "512"])?;
    cluster.run(&["run", SERVER]).map(drop)
}

/// 512 replicas run in three machines of 256 MiB, and each of them answers.
pub fn many(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = world.boot(&["--memory", "256"])?;
    cluster.run_guest("server", "a", "--replicas 0")?;
    let resources = json!({
        "cpu_millis": 5,
        "memory_bytes": 256 << 10,
        "bandwidth_bytes_per_second": 100_000,
    });
    let body = json!({ "image": "a", "replicas": 256, "resources": resources });
    for name in ["a", "b"] {
        cluster.put_container(name, &body)?;
    }
    wait::retry("all have answered", 2 * TAKEOVER_WITHIN, || {
        for name in ["a", "b"] {
            cluster.answers(1, name, 256)?;
        }
        let mut answered = 0;
        for node in NODES {
            let status = cluster.json(node, "/v1/schedule")?;
            ensure!(status["failures"] == 0 && status["lapses"] == 0, "node {node}: {status}");
            let all = status["replicas"].as_array().into_iter().flatten();
            answered += all.filter(|replica| replica["sent_bytes"].as_u64() > Some(0)).count();
        }
        ensure!(answered == 512, "{answered} have");
        Ok(())
    })?;
    Ok(())
}
