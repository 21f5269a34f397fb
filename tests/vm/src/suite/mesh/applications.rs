//! Ordinary clients and servers, with a default node between them. The tests themselves are in
//! `tests/vm/clients/mesh`.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::suite::{SKIPPED, World, require};

/// Runs the tests in `NAME.mjs`.
pub fn run(world: &mut World, name: &str) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    let mut command = Command::new("tests/vm/clients/run");
    let status = command.args(["mesh", name]).env("COTERIE_CLUSTER", &cluster.name).status()?;
    require(status.code() != Some(SKIPPED), "Node.js 20 and scripts/setup --clients")?;
    ensure!(status.success(), "{name}.mjs has failed: {status}");
    Ok(())
}
