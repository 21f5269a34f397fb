//! `scripts/bench wasm`: the WebAssembly runtime on the host, measured by `tests/bench/interpreters`.

pub(super) mod builds;
pub(super) mod differential;
mod fuel;
mod suite;

use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;

use super::figures::Target::{AtLeast, AtMost};
use super::figures::{Figures, Target};
use super::{conditions, core};
use launcher::image;

const FOLDER: &str = "tests/bench/interpreters";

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
pub fn measure(is_quick: bool) -> anyhow::Result<Figures> {
    let rounds = if is_quick { "1" } else { "5" };
    build_guests()?;
    eprintln!("building three interpreters; this takes some minutes the first time");
    let options = ["--locked", "--bin", "speed", "--", "target/guests", rounds];
    let printed = core::run_in(FOLDER, &options)?;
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
    fuel::measure(&mut figures, is_quick)?;
    suite::measure(&mut figures)?;
    Ok(figures)
}

/// Builds the programs of `tests/guests` unless they are up to date.
pub(super) fn build_guests() -> anyhow::Result<()> {
    let root = image::root()?;
    let mut script = Command::new(root.join("tests/guests/build"));
    // Its standard output must not end up among the figures.
    let built = script.current_dir(root).stdout(std::io::stderr()).status()?;
    ensure!(built.success(), "tests/guests/build failed ({built})");
    Ok(())
}

/// The path of one of these programs.
pub(super) fn guest(name: &str) -> anyhow::Result<PathBuf> {
    Ok(image::root()?.join(format!("target/guests/{name}.wasm")))
}
