//! The Raft core compared with the crate `raft` 0.7, and the BFT core. Runs the program in `tests/bench`.

use std::process::{Command, Stdio};

use anyhow::Context;
use serde_json::Value;

use super::conditions;
use super::figures::{Figures, Target};
use launcher::image;

/// The figures taken from the program's output.
const FIGURES: [(&str, &str, Option<Target>); 22] = [
    ("core_commits_per_second_burst_1", "1/s", None),
    ("raft_rs_commits_per_second_burst_1", "1/s", None),
    ("core_ratio_burst_1", "", Some(Target::AtLeast(2.0))),
    ("core_commits_per_second_burst_16", "1/s", None),
    ("raft_rs_commits_per_second_burst_16", "1/s", None),
    ("core_ratio_burst_16", "", Some(Target::AtLeast(2.0))),
    ("core_commits_per_second_burst_256", "1/s", None),
    ("raft_rs_commits_per_second_burst_256", "1/s", None),
    ("core_ratio_burst_256", "", Some(Target::AtLeast(2.0))),
    ("signature_sign_us", "us", None),
    ("signature_verify_us", "us", None),
    ("signature_verify_in_batch_us", "us", None),
    ("bft_decision_processor_ms", "ms", None),
    ("bft_decision_answered_ms", "ms", None),
    ("bft_decision_messages", "", None),
    ("bft_decision_kib", "KiB", None),
    // Half of what it is when each sends its votes to all, who verify them: two phases of 32 x 31.
    ("bft_decision_signatures", "", Some(Target::AtMost(992.0))),
    ("bft_decision_signed", "", None),
    ("bft_answer_messages", "", None),
    ("bft_answer_kib", "KiB", None),
    // What 300 ms on two cores have room for where one takes 0.6 ms, with half of the time left for the rest.
    ("bft_answer_signatures", "", Some(Target::AtMost(550.0))),
    ("bft_answer_signed", "", None),
];

/// All figures of `scripts/bench core`.
///
/// # Errors
/// If the program cannot be built, or fails.
pub fn measure() -> anyhow::Result<Figures> {
    let printed = run(&[])?;
    let mut figures = Figures::default();
    conditions::note(&mut figures);
    figures.condition("core", "3 members in memory, one thread, 16 bytes, medians of 5");
    figures
        .condition("bft", "32 replicas in memory, one thread, one request at a time, 64 of them");
    figures.add_printed(&printed, &FIGURES).context("tests/bench")?;
    Ok(figures)
}

/// Runs a program of `tests/bench`, and returns what it prints.
pub(super) fn run(options: &[&str]) -> anyhow::Result<Value> {
    eprintln!("building tests/bench; this takes a minute or two the first time");
    run_in("tests/bench", &[&["--target-dir", "target/core-bench"], options].concat())
}

/// Runs a program of the workspace in this folder with these options for cargo, and returns the JSON that it
/// prints. Paths are relative to the repository.
pub(super) fn run_in(folder: &str, options: &[&str]) -> anyhow::Result<Value> {
    let output = Command::new("cargo")
        .args(["run", "--quiet", "--release", "--manifest-path", &format!("{folder}/Cargo.toml")])
        .args(options)
        // The working directory may be that of a deleted cluster.
        .current_dir(image::root()?)
        .stderr(Stdio::inherit())
        .output()?;
    anyhow::ensure!(output.status.success(), "{folder} failed ({})", output.status);
    serde_json::from_slice(&output.stdout).with_context(|| format!("invalid output of {folder}"))
}
