//! Ordinary clients and servers, with a default node between them. The tests themselves are in
//! `tests/vm/clients/mesh`.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::suite::{SKIPPED, World, require};

/// Calls stay silent for longer than the mesh's default timeouts, or for minutes.
pub fn long(world: &mut World) -> Result<()> {
    run_with(world, "long", Some(("SILENCE_S", world.soak(70, 320))))
}

/// Streams are closed, reset and abandoned.
pub fn churn(world: &mut World) -> Result<()> {
    run_with(world, "churn", Some(("STREAMS", world.soak(10_000, 100_000))))
}

/// Runs the tests in `NAME.mjs`.
pub fn run(world: &mut World, name: &str) -> Result<()> {
    run_with(world, name, None)
}

/// `size` is a variable for the program, unless the user has set it.
fn run_with(world: &mut World, name: &str, size: Option<(&str, u64)>) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1"])?;
    let mut command = Command::new("tests/vm/clients/run");
    if let Some((variable, value)) = size.filter(|(it, _)| std::env::var_os(it).is_none()) {
        command.env(variable, value.to_string());
    }
    let status = command.args(["mesh", name]).env("COTERIE_CLUSTER", &cluster.name).status()?;
    require(status.code() != Some(SKIPPED), "Node.js 20 and scripts/setup --clients")?;
    ensure!(status.success(), "{name}.mjs has failed: {status}");
    Ok(())
}
