//! How long a backup of a full store takes, and its restoration.

use launcher::cluster::launch;

use super::{boot, fill};
use crate::bench::figures::Figures;
use crate::bench::machines;

const VALUE_BYTES: usize = 30_000;

/// All figures of `scripts/bench backup`.
///
/// # Errors
/// If a command fails. All machines are stopped.
pub fn measure(is_quick: bool) -> anyhow::Result<Figures> {
    let memory_mib = if is_quick { 64 } else { 256 };
    machines::measured(|figures| {
        figures.condition(
            "nodes",
            format!("3 of {memory_mib} MiB, full of values of {VALUE_BYTES} bytes"),
        );
        let description = boot(memory_mib, 8 * memory_mib, None)?;
        let filled = fill::until_full(&description, VALUE_BYTES)?;
        figures.add("data", filled.bytes as f64 / f64::from(1 << 20), "MiB", None);
        // In the cluster's folder, and so deleted with it.
        let file = std::path::absolute("backup.tar")?.to_string_lossy().into_owned();
        let took = machines::command(machines::NAME, &["backup", &file])?;
        figures.add("backup", took.as_secs_f64(), "s", None);
        launch::stop_all(&description)?;
        let took = machines::command(machines::OTHER, &["restore", &file])?;
        figures.add("restore", took.as_secs_f64(), "s", None);
        Ok(())
    })
}
