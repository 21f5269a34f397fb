//! `scripts/bench differential`: random modules in our runtime and in wasmi.

use std::num::NonZeroU32;
use std::process::{Command, Stdio};

use anyhow::Context;
use serde_json::Value;

use super::FOLDER;
use crate::bench::conditions;
use crate::bench::figures::{Figures, Target};
use launcher::image;

const MODULES: u32 = 1_000_000;
const QUICK_MODULES: u32 = 300;

const FIGURES: [(&str, &str, Option<Target>); 6] = [
    ("modules", "", Some(Target::AtLeast(MODULES as f64))),
    ("differences", "", Some(Target::AtMost(0.0))),
    ("calls_returned", "", None),
    ("calls_trapped", "", None),
    ("snapshots", "", None),
    ("valid_mutants", "", None),
];

/// All figures of `scripts/bench differential`. A difference is noted as a failure.
///
/// # Errors
/// If the program cannot be built, or crashes.
pub fn measure(is_quick: bool, modules: Option<NonZeroU32>) -> anyhow::Result<Figures> {
    let modules = modules.map_or(if is_quick { QUICK_MODULES } else { MODULES }, u32::from);
    eprintln!("comparing {modules} modules; building takes some minutes the first time");
    let output = Command::new("cargo")
        .args([
            "run",
            "--quiet",
            "--locked",
            "--profile",
            "checked",
            "--features",
            "canonical-nans",
        ])
        .args(["--bin", "differential", "--", "0", &modules.to_string()])
        .current_dir(image::root()?.join(FOLDER))
        .stderr(Stdio::inherit())
        .output()?;
    let printed: Value = serde_json::from_slice(&output.stdout)
        .with_context(|| format!("{FOLDER} failed ({})", output.status))?;
    let mut figures = Figures::default();
    conditions::note(&mut figures);
    figures.condition(
        "modules",
        "from wasm-smith with the seeds from 0; each runs whole, in random slices with snapshots, and in \
         wasmi 2.0.6; a mutant of each has one byte changed, and both validators must agree about it",
    );
    figures.add_printed(&printed, &FIGURES)?;
    if !output.status.success() {
        figures.fail("comparison", &anyhow::anyhow!("standard error names the seeds that differ"));
    }
    Ok(figures)
}
