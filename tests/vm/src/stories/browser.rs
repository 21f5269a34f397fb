//! The web console in Chromium. The tests themselves are in `tests/console`.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::ensure;

use super::libraries::{LACKING, Program};
use super::{Ending, World};

/// Boots a cluster with these options, and runs `tests/console/NAME.test.js` with it.
fn run(world: &mut World, name: &str, options: &[&str]) -> anyhow::Result<Ending> {
    let cluster = world.boot(options)?;
    let mut command = Command::new("tests/console/run");
    command.args(["test", name]).env("COTERIE_CLUSTER", &cluster.name).stdin(Stdio::null());
    let status = Program(command.spawn()?).0.wait()?;
    if status.code() == Some(LACKING) {
        return Ok(Ending::Skipped("needs Chromium and Node.js: run scripts/setup --browser"));
    }
    ensure!(status.success(), "tests/console/{name}.test.js has failed: {status}");
    Ok(Ending::Good)
}

/// The same for tests that start containers, and want to see a snapshot.
fn run_with_scene(world: &mut World, name: &str) -> anyhow::Result<Ending> {
    if !Path::new("target/guests/server.wasm").exists() {
        return Ok(Ending::Skipped("needs tests/guests/build"));
    }
    run(world, name, &["--append", "coterie.snapshot=40"])
}

pub fn three_nodes(world: &mut World) -> anyhow::Result<Ending> {
    run_with_scene(world, "three")
}

pub fn looks(world: &mut World) -> anyhow::Result<Ending> {
    run_with_scene(world, "looks")
}

pub fn closed(world: &mut World) -> anyhow::Result<Ending> {
    run(world, "closed", &["--nodes", "1", "--http", "token"])
}

pub fn many_nodes(world: &mut World) -> anyhow::Result<Ending> {
    run(world, "many", &["--nodes", "32"])
}
