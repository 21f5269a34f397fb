//! The default sizes of memory and disks, and changes to them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, TIMEOUT, resp, wait};

use super::{SKIPPED, World, require};

const VALUE_BYTES: usize = 250_000;
/// More than machines with 64 MiB can store.
const VALUES: usize = 160;

/// The first Go program fits a default cluster, and a program that cannot fit is refused before its upload.
pub fn defaults(world: &mut World) -> Result<()> {
    let program = &build_go_server(world)?;
    let cluster = &world.cluster()?;
    cluster.up_as_user(&[])?;
    // A disk of half the size would allow 93 MiB.
    wait::until("the disk does not limit the store", TIMEOUT, || {
        Ok(capacity(cluster)? > 150 << 20)
    })?;
    let max_kib = refuses_what_cannot_fit(world, cluster, program)?;

    cluster.run(&["run", program])?;
    let answer = cluster.proxy(1, "go", "/")?.ok()?;
    ensure!(answer == "request 1\n", "the server answers {answer:?}");
    let most = &format!("{max_kib}Ki");
    let printed = cluster.fails(
        &["run", program, "--name", "large", "--memory", most, "--replicas", "3"],
        &["warning: container 'large': 1 would wait", "large/3 waits for room"],
    )?;
    ensure!(printed.find("warning") < printed.find("uploading"), "it warns too late");
    wait::retry("the largest replica serves", 6 * TIMEOUT, || {
        cluster.proxy(1, "large", "/")?.ok()
    })?;
    cluster.run(&["rm", "large"])?;

    cluster.run(&["add"])?;
    for node in [1, 4] {
        let disk = cluster.disk(node).metadata()?;
        ensure!(disk.len() == 1 << 30, "disk {node} has {} bytes", disk.len());
        ensure!(disk.blocks() * 512 < 64 << 20, "disk {node} is not sparse");
        let heap_bytes = cluster.shell_json(node, "node memory")?["heap_bytes"].as_u64();
        ensure!(heap_bytes > Some(240 << 20), "node {node} has a heap of {heap_bytes:?}");
    }

    let larger = ["run", program, "--name", "larger", "--memory", "200"];
    cluster.fails(&larger, &["down' and", "up --memory 512'"])?;
    cluster.run(&["down"])?;
    cluster.run(&["up", "--memory", "512"])?;
    cluster.run(&larger).map(drop)
}

fn build_go_server(world: &World) -> Result<String> {
    let program = fs::canonicalize(&world.folder)?.join("go.wasm");
    let mut go = Command::new("scripts/toolchains/run");
    go.args(["go", "-C", "docs/examples/go", "build", "-o"]).arg(&program);
    let status = go.env("GOOS", "wasip1").env("GOARCH", "wasm").status()?;
    require(
        status.code() != Some(SKIPPED),
        "Go, which scripts/toolchains/run cannot install here",
    )?;
    ensure!(status.success(), "Go has failed: {status}");
    Ok(program.to_string_lossy().into())
}

/// For a cluster without images. Returns the most memory in KiB that the program may ask for.
fn refuses_what_cannot_fit(world: &World, cluster: &Cluster, program: &str) -> Result<u64> {
    let refused = |words: &[&str], advice: &str| {
        let printed = cluster.fails(words, &["cannot fit on any node", advice])?;
        ensure!(!printed.contains("uploading"), "it was uploaded");
        Ok(printed)
    };
    let printed = refused(&["run", program, "--memory", "1Gi"], "up --memory 2048")?;
    let most = printed.split_once("to at most ").and_then(|(_, rest)| rest.split_once("Ki"));
    let max_kib: u64 = most.context("it names no limit")?.0.parse()?;
    let above = &format!("{}Ki", max_kib + 1);
    refused(&["run", program, "--memory", above], "for its code")?;
    refused(&["run", program, "--memory", above, "--dry-run"], "for its code")?;
    refused(&["run", program, "--storage", "200Mi"], "up --disk-size 2048")?;
    let file = world.folder.join("large.toml");
    let container = "image = 'go'\nresources.memory_bytes = '1Gi'";
    fs::write(&file, format!("[images.go]\nfile = 'go.wasm'\n[containers.go]\n{container}\n"))?;
    refused(&["apply", &file.to_string_lossy()], "resources.memory_bytes")?;
    let status = cluster.json(1, "/v1/schedule")?;
    ensure!(status["images"] == 0 && status["joined"] == false, "something has changed: {status}");
    Ok(max_kib)
}

/// Too little memory is rejected; more memory and larger disks work.
pub fn changed(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--memory", "160", "--disk-size", "384"])?;
    let before = capacity(&cluster)?;
    let mut connection = cluster.redis(1)?;
    for number in 0..VALUES {
        resp::set(&mut connection, &number.to_string(), &value(number))?;
    }
    cluster.run(&["down"])?;
    cluster.fails(&["up", "--memory", "64"], &["give it more memory"])?;
    cluster.fails(&["up", "--memory", "160", "--disk-size", "512"], &["at least double"])?;

    cluster.run(&["up", "--memory", "320", "--disk-size", "1024"])?;
    for node in [1, 2, 3] {
        let mut connection = cluster.redis(node)?;
        for number in (0..VALUES).step_by(7) {
            let found = resp::get(&mut connection, &number.to_string())?;
            ensure!(found == Some(value(number)), "node {node} does not have {number}");
        }
    }
    wait::until("the cluster stores more", TIMEOUT, || {
        Ok(capacity(&cluster)? > before + before / 2)
    })?;
    // A node that is started later has the same amount of memory.
    cluster.run(&["stop", "2"])?;
    cluster.run(&["start", "2"])?;
    let memory = cluster.shell_json(2, "node memory")?;
    let heap_mib = memory["heap_bytes"].as_u64().unwrap_or_default() >> 20;
    ensure!(heap_mib > 200, "node 2 has only {heap_mib} MiB after 'start'");
    Ok(())
}

fn value(number: usize) -> String {
    format!("{number}:{}", "x".repeat(VALUE_BYTES))
}

/// The capacity of the cluster in bytes.
pub fn capacity(cluster: &Cluster) -> Result<usize> {
    resp::capacity(&mut cluster.redis(1)?)
}
