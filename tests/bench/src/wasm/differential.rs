//! `scripts/bench differential`: random modules in our runtime and in wasmi.

use anyhow::{Context, Result};
use serde_json::Value;

use crate::Arguments;
use crate::figures::{Figures, Target};

const MODULES: u32 = 1_000_000;
const QUICK_MODULES: u32 = 300;

const FIGURES: [(&str, &str, Option<Target>); 7] = [
    ("modules", "", Some(Target::AtLeast(MODULES as f64))),
    ("differences", "", Some(Target::AtMost(0.0))),
    ("calls_returned", "", None),
    ("calls_trapped", "", None),
    ("compiled_percent", "%", None),
    ("snapshots", "", None),
    ("valid_mutants", "", None),
];

/// All figures of `scripts/bench differential`. A difference is noted as a failure.
///
/// # Errors
/// If the program cannot be built, or crashes.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let modules = args.modules.map_or(args.choose(QUICK_MODULES, MODULES), u32::from);
    eprintln!("comparing {modules} modules; building takes some minutes the first time");
    let options = "--profile checked --features canonical-nans --bin differential -- 0";
    let output = super::interpreters(options)?.arg(modules.to_string()).output()?;
    let printed: Value = serde_json::from_slice(&output.stdout)
        .with_context(|| format!("the comparison failed ({})", output.status))?;
    figures.condition(
        "modules",
        "from wasm-smith with the seeds from 0; each runs whole, in random slices with snapshots, in \
         wasmi 2.0.6, and all compiled beside the interpreter, with equal digests and fuel after each slice; \
         a mutant of each has one byte changed, and both validators must agree about it",
    );
    figures.add_printed(&printed, &FIGURES)?;
    if !output.status.success() {
        figures.fail("comparison", &anyhow::anyhow!("standard error names the seeds that differ"));
    }
    Ok(())
}
