//! `vm`: end-to-end tests on virtual machines, which are controlled through `scripts/cluster`.
//!
//! They are not `#[test]` functions, because `cargo test` should only need Rust, and these need QEMU, ports
//! and minutes. Each test runs in a process of its own, so that its machines are stopped even if it panics,
//! hangs or is interrupted.
#![forbid(unsafe_code)]

mod leftovers;
mod machine;
mod pcap;
mod qmp;
mod runner;
mod screen;
mod session;
mod suite;
mod world;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Parser;

const AFTER_HELP: &str = "\
A filter that is the name of a test selects only that test. Tests of the default tier run two at a time, and
all others alone. Logs of failed tests are kept in target/vm-test/NAME. No machine is left running.";

/// Runs tests on virtual machines.
#[derive(Parser, Clone)]
#[command(after_help = AFTER_HELP)]
struct Options {
    #[command(flatten)]
    libtest: libtest_mimic::Arguments,
    /// Further filters
    filters: Vec<String>,
    /// Without a filter, run all tests and not only the default tier
    #[arg(long)]
    full: bool,
    /// Do not repeat the tests that this file lists, and add those that pass, with their durations
    #[arg(long, value_name = "FILE", value_parser = |path: &str| std::path::absolute(path))]
    resume: Option<PathBuf>,
    /// Also keep the logs of tests that pass
    #[arg(long)]
    keep: bool,
    /// Be the process of one test, in this lane
    #[arg(long, hide = true)]
    inside: Option<u16>,
}

fn main() -> ExitCode {
    launcher::program::conclude("test", run(Options::parse()))
}

fn run(mut options: Options) -> Result<ExitCode> {
    options.filters.extend(options.libtest.filter.take());
    // Socket paths must be short, so they are relative to the root.
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
    std::env::set_current_dir(root).context("cannot enter the root of the repository")?;
    let tests = suite::choose(&options.filters, options.full)?;
    match options.inside {
        Some(lane) => runner::run_inside(tests[0], lane),
        None => runner::run_all(tests, options),
    }
}
