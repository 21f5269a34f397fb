//! No operation costs more than `tests/bench/counts.toml` allows.

use std::process::Command;

use anyhow::{Result, ensure};

use super::World;

/// The benchmark fails if a count is too far above its entry.
pub fn have_not_risen(_: &mut World) -> Result<()> {
    let status =
        Command::new("scripts/bench").arg("counts").env_remove("COTERIE_TOOLS").status()?;
    ensure!(status.success(), "'scripts/bench counts' has failed: {status}");
    Ok(())
}
