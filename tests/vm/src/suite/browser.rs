//! The web console in Chromium. The tests themselves are in `tests/console`.

use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use harness::Program;

use super::{SKIPPED, World, require, require_guests};

/// Boots a cluster with these options, and runs `tests/console/NAME.test.js` with it.
fn run(world: &mut World, name: &str, options: &[&str]) -> Result<()> {
    let cluster = world.boot(options)?;
    let mut command = Command::new("tests/console/run");
    command.args(["test", name]).env("COTERIE_CLUSTER", &cluster.name).stdin(Stdio::null());
    let status = Program(command.spawn()?).0.wait()?;
    require(status.code() != Some(SKIPPED), "Chromium and Node.js: run scripts/setup --browser")?;
    ensure!(status.success(), "tests/console/{name}.test.js has failed: {status}");
    Ok(())
}

/// Runs a browser test that starts containers, and wants to see a snapshot.
fn run_with_scene(world: &mut World, name: &str) -> Result<()> {
    require_guests()?;
    run(world, name, &["--append", "coterie.snapshot=40"])
}

/// The web console: views, keyboard, tabs, failover.
pub fn three_nodes(world: &mut World) -> Result<()> {
    run_with_scene(world, "three")
}

/// Every view in three sizes, light and dark.
pub fn looks(world: &mut World) -> Result<()> {
    run_with_scene(world, "looks")
}

/// The web console of one node, behind a token.
pub fn closed(world: &mut World) -> Result<()> {
    run(world, "closed", &["--nodes", "1", "--http", "token"])
}

/// The web console of a locked cluster, through the proxy of `console` and with TLS.
pub fn locked(world: &mut World) -> Result<()> {
    run(world, "locked", &["--secure"])
}

/// A service of the mesh, by `NAME.localhost` and by a full host name.
pub fn names(world: &mut World) -> Result<()> {
    run(world, "names", &["--nodes", "1"])
}

/// The web console with 32 nodes.
pub fn many_nodes(world: &mut World) -> Result<()> {
    run(world, "many", &["--nodes", "32"])
}

pub fn processors(world: &mut World) -> Result<()> {
    run(world, "processors", &["--nodes", "1", "--cpus", "2"])
}
