//! No operation costs more than `tests/bench/counts.toml` allows.

use std::process::Command;

use anyhow::{Result, ensure};

use super::World;

/// The benchmark fails if a count is too far above its entry.
pub fn have_not_risen(_: &mut World) -> Result<()> {
    passes("counts")
}

/// The benchmark fails if a large collection costs much more than a small one.
pub fn do_not_depend_on_sizes(_: &mut World) -> Result<()> {
    passes("collections")
}

fn passes(name: &str) -> Result<()> {
    let status = Command::new("scripts/bench").arg(name).env_remove("COTERIE_TOOLS").status()?;
    ensure!(status.success(), "'scripts/bench {name}' has failed: {status}");
    Ok(())
}
