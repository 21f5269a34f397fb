//! Tracing on real machines, and with other people's software. The programs are in
//! `tests/vm/clients/telemetry`.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::tcp;

use super::{SKIPPED, World, require};

pub(super) fn program(world: &mut World, name: &str, arguments: &[&str]) -> Result<()> {
    let cluster = world.cluster()?;
    let mut command = Command::new("tests/vm/clients/run");
    command.args([name, &cluster.port_base.to_string(), &cluster.name]).args(arguments);
    let status = command.status()?;
    require(
        status.code() != Some(SKIPPED),
        "pip and Debian's packages: run scripts/setup --clients",
    )?;
    ensure!(status.success(), "{name}.py has failed: {status}");
    Ok(())
}

/// OpenTelemetry's SDK and messages, through nginx.
pub fn sdk(world: &mut World) -> Result<()> {
    program(world, "sdk", &[])
}

/// Export to rotel under load, while a node is killed.
pub fn collector(world: &mut World) -> Result<()> {
    program(world, "collector", &["3"])
}

/// A case of `behind_mesh.py`: the traces of programs behind the mesh.
pub fn behind_mesh(world: &mut World, case: &str) -> Result<()> {
    program(world, "behind_mesh", &[case])
}

/// A request that was not sampled fails. The host shows its trace, with the names of the functions.
pub fn error(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--nodes", "1", "--trace", "0%"])?;
    tcp::exchange(cluster.resp_port(1), b"SET a text\r\nINCR a\r\n", "not an integer")?;
    let list = cluster.run(&["trace"])?;
    ensure!(!list.contains("SET"), "the SET was sampled");
    let line = list.lines().find(|line| line.contains("INCR") && line.ends_with('!'));
    let tree = cluster.run(&["trace", &line.context("the INCR is not listed")?[..32]])?;
    for expected in
        ["kept by trigger: error", "! ERR: value is not", "disk.flush", "KvService", "main.rs:"]
    {
        ensure!(tree.contains(expected), "the trace lacks '{expected}'");
    }
    cluster.fails(&["trace", &"1".repeat(32)], &["no such trace"])?;
    Ok(())
}
