//! `scripts/bench wasm`: the WebAssembly runtime on the host, measured by `tests/bench/interpreters`.

mod compiler;
pub(super) mod differential;
mod suite;

use std::process::Command;

use anyhow::{Context, Result};
use harness::program;

pub(crate) use compiler::build_server;

use crate::figures::Figures;
use crate::figures::Target::{self, AtLeast, AtMost};
use crate::{Arguments, checkout};

const PROGRAMS: [&str; 6] = ["coremark", "lua", "zlib", "json", "orbits", "rays"];

const PER_PROGRAM: [(&str, &str, Option<Target>); 3] = [
    ("ms", "ms", None),
    ("to_wasmi", "x", Some(AtLeast(0.5))),
    ("to_tinywasm", "x", Some(AtLeast(1.0))),
];

const OTHERS: [(&str, &str, Option<Target>); 17] = [
    ("mean_to_wasmi", "x", Some(AtLeast(0.5))),
    ("slicing_percent", "%", None),
    ("slice_p99_us", "µs", None),
    ("snapshot_restore_ms", "ms", Some(AtMost(2.0))),
    ("start_rust_us", "µs", Some(AtMost(1_000.0))),
    ("start_c_us", "µs", Some(AtMost(1_000.0))),
    ("overhead_rust_kib", "KiB", Some(AtMost(32.0))),
    ("overhead_c_kib", "KiB", Some(AtMost(32.0))),
    ("touched_rust_chunks", "", None),
    ("touched_c_chunks", "", None),
    ("process_start_us", "µs", Some(AtMost(1_000.0))),
    ("process_overhead_kib", "KiB", Some(AtMost(32.0))),
    ("process_overhead_full_log_kib", "KiB", Some(AtMost(32.0))),
    ("process_written_kib", "KiB", None),
    ("translate_mb_per_s", "MB/s", None),
    ("translate_step_max_us", "µs", None),
    ("translated_to_binary", "x", None),
];

/// All figures of `scripts/bench wasm`.
///
/// # Errors
/// If a program cannot be built, or the runtimes disagree about its output.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let rounds = args.choose("1", "5");
    checkout::build_guests()?;
    eprintln!("building three interpreters; this takes some minutes the first time");
    let mut speed = interpreters("--release --bin speed -- target/guests")?;
    let printed = program::json(speed.arg(rounds))?;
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
    figures.condition(
        "process",
        "server.wasm with the system interface; start: from its translated image until it waits for a \
         client, median of 1,001; overhead: heap besides written chunks, after one request or a full log",
    );
    for program in PROGRAMS {
        for (kind, unit, target) in PER_PROGRAM {
            let name = format!("{program}_{kind}");
            figures.add_printed(&printed, &[(&name, unit, target)])?;
        }
    }
    figures.add_printed(&printed, &OTHERS)?;
    compiler::measure(figures, rounds)?;
    suite::measure(figures)
}

/// `cargo run` for `tests/bench/interpreters`.
fn interpreters(options: &str) -> Result<Command> {
    let manifest = "tests/bench/interpreters/Cargo.toml";
    checkout::cargo(&format!("run --locked --manifest-path {manifest} {options}"))
}

/// Runs a program of `tests/guests` in slices of 10,000 fuel. Returns the seconds without its translation,
/// and its output.
pub fn run_on_host(guest: &str) -> Result<(f64, String)> {
    let options = format!("--release --bin once -- target/guests/{guest}.wasm 10000");
    let printed = program::run(&mut interpreters(&options)?)?;
    let (seconds, output) = printed.split_once('\n').context("no time in the output")?;
    Ok((seconds.parse()?, output.into()))
}
