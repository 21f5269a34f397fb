//! The tools behind `scripts/`: `bench` and `tidy`.
#![forbid(unsafe_code)]

mod bench;
mod tidy;

use std::process::ExitCode;

use launcher::program::{Daemon, conclude};

const HELP: &str = "\
The tools behind scripts/.

Usage: xtask bench ...     run benchmarks (scripts/bench)
       xtask tidy          check the layers and conventions of this repository
";

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let task = arguments.next().unwrap_or_default();
    let rest: Vec<_> = arguments.collect();
    let task = task.to_str().unwrap_or_default();
    // Benchmarks start their clusters from this process.
    if let Some(daemon) = Daemon::of(task) {
        return daemon.run(rest);
    }
    match task {
        "bench" => conclude(task, bench::main(rest)),
        "tidy" => conclude(task, tidy::main()),
        "--help" | "help" | "-h" => {
            print!("{HELP}");
            ExitCode::SUCCESS
        }
        _ => {
            eprint!("{HELP}");
            ExitCode::from(2)
        }
    }
}
