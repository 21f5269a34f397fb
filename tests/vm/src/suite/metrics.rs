//! The metrics page, checked by Prometheus's own tool.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::{World, require};

/// `promtool check metrics` accepts the page of a node that has served a request.
pub fn promtool(world: &mut World) -> Result<()> {
    require(
        run(&["--version"], "")?,
        "promtool, which is neither installed nor available as a package",
    )?;
    let cluster = world.boot(&["--nodes", "1"])?;
    cluster.write(1, "x", "1")?;
    let (_, page) = cluster.page(1, "/metrics")?;
    ensure!(run(&["check", "metrics"], &page)?, "promtool finds fault with /metrics");
    Ok(())
}

/// Runs promtool. Returns whether it succeeds.
fn run(words: &[&str], input: &str) -> Result<bool> {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/promtool");
    let mut child = Command::new(program).args(words).stdin(Stdio::piped()).spawn()?;
    child.stdin.take().context("its input")?.write_all(input.as_bytes())?;
    Ok(child.wait()?.success())
}
