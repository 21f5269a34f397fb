//! The recipes of the manual work on the nodes that it names, and their servers move under traffic.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use harness::traffic::Load;

use super::{ensure_no_restart, expect_answer, wait_for_output, worker};
use crate::suite::migration::nodes_of;
use crate::suite::{SKIPPED, World, require, require_guests, tutorial};

const PAGE: &str = "docs/use/languages.md";
pub(super) const TOOLCHAINS: &str = "scripts/toolchains/run";
pub(super) const OUTPUT: &str = "target/examples";

/// A `wasi:http` and a `wasi:cli` component, and a pool of instances, on nodes of 64 MiB.
pub fn rust(world: &mut World) -> Result<()> {
    let cluster = follow(world, "Rust", ["cargo", "version"], &[])?;
    keeps_count(&cluster, "rust")?;
    echoes_and_calls(&cluster, "rust")?;
    super::pools::check(&cluster, &format!("{OUTPUT}/wasm32-wasip2/release/faults.wasm"))
}

/// A `net/http` server on nodes of 128 MiB, and hello world on nodes of 64 MiB.
pub fn go(world: &mut World) -> Result<()> {
    let cluster = follow(world, "Go", ["go", "version"], &["--memory", "128"])?;
    keeps_count(&cluster, "go")?;
    echoes_and_calls(&cluster, "go")?;
    cluster.run(&["down"])?;
    let cluster = world.boot(&[])?;
    cluster.run(&["run", &format!("{OUTPUT}/hello.wasm"), "--restart", "never"])?;
    wait_for_output(&cluster, &["logs", "hello"], "hello from Go")
}

/// A server, and a job with SIMD and exceptions, on nodes of 64 MiB.
pub fn c(world: &mut World) -> Result<()> {
    keeps_count(&follow(world, "C", ["zig", "version"], &[])?, "c")
}

/// A server that reserves far more memory than it writes, on nodes of 64 MiB.
pub fn zig(world: &mut World) -> Result<()> {
    keeps_count(&follow(world, "Zig", ["zig", "version"], &[])?, "zig")
}

/// A `wasi:http` component on nodes of 256 MiB.
pub fn javascript(world: &mut World) -> Result<()> {
    let cluster = follow(world, "JavaScript", ["jco", "--version"], &["--memory", "256"])?;
    moves(&cluster, "javascript")?;
    echoes_and_calls(&cluster, "javascript")
}

/// A `wasi:http` component on nodes of 256 MiB.
pub fn python(world: &mut World) -> Result<()> {
    let cluster = follow(world, "Python", ["componentize-py", "--version"], &["--memory", "256"])?;
    keeps_count(&cluster, "python")?;
    echoes_and_calls(&cluster, "python")
}

/// Runs the commands under a heading of the page, on a new cluster with these options. `probe` is a call of
/// the compiler, which installs it.
fn follow(world: &mut World, heading: &str, probe: [&str; 2], options: &[&str]) -> Result<Cluster> {
    let prelude = install(probe)?;
    let cluster = world.boot(options)?;
    tutorial::follow(world, &cluster, &prelude, &section(PAGE, heading)?)?;
    Ok(cluster)
}

/// Installs a compiler by calling it. Returns the line that gives a shell a command with the compiler's name.
pub(super) fn install(probe: [&str; 2]) -> Result<String> {
    require_guests()?;
    let status = Command::new(TOOLCHAINS).args(probe).status()?;
    require(
        status.code() != Some(SKIPPED),
        "a compiler that scripts/toolchains/run cannot install here",
    )?;
    ensure!(status.success(), "{probe:?} has failed: {status}");
    fs::create_dir_all(OUTPUT)?;
    Ok(format!("{0}() {{ {TOOLCHAINS} {0} \"$@\"; }}\n", probe[0]))
}

/// The text under a heading of a page of the manual.
pub(super) fn section(page: &'static str, heading: &str) -> Result<String> {
    let text = fs::read_to_string(page).context(page)?;
    let section = text.split("\n## ").find(|section| section.lines().next() == Some(heading));
    section.map(String::from).with_context(|| format!("{page} has no section {heading}"))
}

fn echoes_and_calls(cluster: &Cluster, name: &str) -> Result<()> {
    // Many times the buffers of a connection.
    let body: String = (0..30_000).map(|number| format!("{number} ")).collect();
    let echo = cluster.service(2, name).request("POST", "/echo", &body)?.ok()?;
    ensure!(echo == body, "the echo differs, with {} of {} bytes", echo.len(), body.len());

    cluster.run(&worker("back", "--env VERSION=behind"))?;
    expect_answer(cluster, name, "/call/back", "behind")?;
    let missing = cluster.proxy(1, name, "/call/nobody")?;
    ensure!(
        missing.status == 502 && missing.failure.is_none(),
        "a missing service gives {missing}"
    );
    Ok(())
}

/// The server's counter shows that it stays the same program, and gets each request once.
fn keeps_count(cluster: &Cluster, name: &str) -> Result<()> {
    let requests = moves(cluster, name)?;
    // The recipe has sent the first one.
    expect_answer(cluster, name, "/", &format!("request {}\n", 1 + requests + 1))
}

/// Migrates a server under load, takes a snapshot, and returns the number of requests.
fn moves(cluster: &Cluster, name: &str) -> Result<u64> {
    let home = nodes_of(cluster, 1, name)?[0];
    let load = Load::run(cluster, "GET", name, |load| {
        for target in [home % 3 + 1, (home + 1) % 3 + 1, home] {
            load.wait_for(10)?;
            load.note(&format!("migration to node {target}"));
            cluster.run(&["migrate", name, "--to", &target.to_string()])?;
            ensure!(nodes_of(cluster, target, name)? == [target], "it has not moved");
        }
        load.wait_for(10)
    })?;
    load.ensure_no_failure()?;
    println!("{} requests have succeeded", load.successes());
    let snapshot = cluster.run_json(&["snapshot", name])?;
    ensure!(snapshot["verified"] == true, "{snapshot}");
    ensure_no_restart(cluster, name)?;
    Ok(load.successes())
}
