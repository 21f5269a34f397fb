//! `scripts/bench wasm`: the WebAssembly runtime on the host, measured by `tests/bench/interpreters`.

use std::process::Command;

use anyhow::ensure;
use serde_json::Value;

use super::figures::Target::{AtLeast, AtMost};
use super::figures::{Figures, Target};
use super::{conditions, core};
use crate::image;

const PROGRAMS: [&str; 6] = ["coremark", "lua", "zlib", "json", "orbits", "rays"];

const PER_PROGRAM: [(&str, &str, Option<Target>); 3] = [
    ("ms", "ms", None),
    ("to_wasmi", "x", Some(AtLeast(0.5))),
    ("to_tinywasm", "x", Some(AtLeast(1.0))),
];

const OTHERS: [(&str, &str, Option<Target>); 13] = [
    ("mean_to_wasmi", "x", Some(AtLeast(0.5))),
    ("slicing_percent", "%", Some(AtMost(10.0))),
    ("slice_p99_us", "µs", None),
    ("snapshot_restore_ms", "ms", Some(AtMost(2.0))),
    ("start_rust_us", "µs", Some(AtMost(1_000.0))),
    ("start_c_us", "µs", Some(AtMost(1_000.0))),
    ("overhead_rust_kib", "KiB", Some(AtMost(32.0))),
    ("overhead_c_kib", "KiB", Some(AtMost(32.0))),
    ("touched_rust_chunks", "", None),
    ("touched_c_chunks", "", None),
    ("translate_mb_per_s", "MB/s", None),
    ("translate_step_max_us", "µs", None),
    ("translated_to_binary", "x", None),
];

/// All figures of `scripts/bench wasm`.
///
/// # Errors
/// If a program cannot be built, or the runtimes disagree about its output.
pub fn measure(is_quick: bool) -> anyhow::Result<Figures> {
    let rounds = if is_quick { "1" } else { "5" };
    let printed = run(rounds)?;
    let mut figures = Figures::default();
    conditions::note(&mut figures);
    figures.condition(
        "programs",
        format!(
            "on the host, best of {rounds} runs by turns, with equal output; ours in slices of 10,000 fuel; \
             wasmi 2.0.6 and tinywasm 0.10.0 without fuel; x is their time divided by ours; slicing \
             compares with one unlimited slice"
        ),
    );
    figures.condition(
        "instances",
        "snapshot: zlib with 1 MiB written, all of it hashed on both sides; start and overhead: a program \
         that prints a line, and its heap memory besides the chunks that it writes; translation: json",
    );
    for program in PROGRAMS {
        for (kind, unit, target) in PER_PROGRAM {
            let name = format!("{program}_{kind}");
            figures.add_printed(&printed, &[(&name, unit, target)])?;
        }
    }
    figures.add_printed(&printed, &OTHERS)?;
    Ok(figures)
}

fn run(rounds: &str) -> anyhow::Result<Value> {
    let root = image::root()?;
    eprintln!(
        "building tests/guests and three interpreters; this takes some minutes the first time"
    );
    // Its standard output must not end up among the figures.
    let built = Command::new(root.join("tests/guests/build")).stdout(std::io::stderr()).status()?;
    ensure!(built.success(), "tests/guests/build failed ({built})");
    let options = ["--locked", "--bin", "speed", "--", "target/guests", rounds];
    core::run_in("tests/bench/interpreters", &options)
}
