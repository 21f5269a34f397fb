//! The Raft core compared with the crate `raft` 0.7, and the BFT core. Runs `tests/bench/native`.

use anyhow::{Context, Result};

use crate::figures::{Figures, Target};
use crate::{Arguments, checkout};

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
pub fn measure(figures: &mut Figures, _: &Arguments) -> Result<()> {
    let printed = checkout::native("")?;
    figures.condition("core", "3 members in memory, one thread, 16 bytes, medians of 5");
    figures
        .condition("bft", "32 replicas in memory, one thread, one request at a time, 64 of them");
    figures.add_printed(&printed, &FIGURES).context("tests/bench/native")
}
