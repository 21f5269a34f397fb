//! Tracing on real machines, and with other people's software. The programs are in
//! `tests/vm/clients/telemetry`.

use std::process::Command;

use anyhow::Context;

use super::libraries::LACKING;
use crate::client;
use crate::stories::{Ending, World};

fn program(world: &mut World, name: &str, arguments: &[&str]) -> anyhow::Result<Ending> {
    let cluster = world.cluster()?;
    let mut command = Command::new("tests/vm/clients/run");
    let status = command
        .args([name, &cluster.port_base.to_string(), &cluster.name])
        .args(arguments)
        .status()?;
    if status.code() == Some(LACKING) {
        return Ok(Ending::Skipped("needs pip and Debian's packages: run scripts/setup --clients"));
    }
    anyhow::ensure!(status.success(), "{name}.py has failed: {status}");
    Ok(Ending::Good)
}

pub fn sdk(world: &mut World) -> anyhow::Result<Ending> {
    program(world, "sdk", &[])
}

pub fn collector(world: &mut World) -> anyhow::Result<Ending> {
    program(world, "collector", &["3"])
}

/// A request that was not sampled fails. The host shows its trace, with the names of the functions.
pub fn error(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(&["--nodes", "1", "--trace", "0%"])?;
    client::exchange(cluster.resp_port(1), b"SET a text\r\nINCR a\r\n", "not an integer")?;
    let list = cluster.run(&["trace"])?;
    anyhow::ensure!(!list.contains("SET"), "the SET was sampled");
    let line = list.lines().find(|line| line.contains("INCR") && line.ends_with('!'));
    let tree = cluster.run(&["trace", &line.context("the INCR is not listed")?[..32]])?;
    for expected in
        ["kept by trigger: error", "! ERR: value is not", "disk.flush", "KvService", "main.rs:"]
    {
        anyhow::ensure!(tree.contains(expected), "the trace lacks '{expected}'");
    }
    let refusal = cluster.run_in_vain(&["trace", &"1".repeat(32)])?;
    anyhow::ensure!(refusal.contains("no such trace"), "an unknown trace gives '{refusal}'");
    Ok(Ending::Good)
}
