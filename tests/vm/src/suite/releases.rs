//! The data and the names of earlier releases. The checks themselves are in `tests/releases`.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::Cluster;

use super::World;

/// The disks and the backup of a release open completely.
pub fn opens(world: &mut World, version: &str) -> Result<()> {
    run(world, &["open", version])
}

/// Every command, option, setting, route, field and metric of a release still exists.
pub fn names_stay(world: &mut World) -> Result<()> {
    run(world, &["names"])
}

/// What the next release will record of itself passes both checks.
pub fn is_recorded(world: &mut World) -> Result<()> {
    let folder = world.folder.to_string_lossy().into_owned();
    for words in [&["record", "9.9.9"][..], &["open", "9.9.9"], &["names"]] {
        run(world, &[&["--folder", &folder], words].concat())?;
    }
    spares_a_namesake(world)
}

/// The checks delete their cluster, so they refuse the name of one that exists.
fn spares_a_namesake(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    ensure!(run_as(&cluster, &["names"]).is_err(), "an existing cluster was used");
    ensure!(cluster.disk(1).exists(), "an existing cluster was deleted");
    Ok(())
}

fn run(world: &mut World, words: &[&str]) -> Result<()> {
    run_as(&world.cluster()?, words)
}

fn run_as(cluster: &Cluster, words: &[&str]) -> Result<()> {
    let mut command = Command::new("tests/releases/run");
    command.args(["--name", &cluster.name, "--port-base", &cluster.port_base.to_string()]);
    let status = command.args(words).status()?;
    ensure!(status.success(), "'{}' has failed: {status}", words.join(" "));
    Ok(())
}
