//! `vm`: end-to-end tests on virtual machines, which are controlled through `scripts/cluster`.
//!
//! They are not `#[test]` functions, because `cargo test` should only need Rust, and these need QEMU, ports
//! and minutes. Each test runs in a process of its own, so that its machines are stopped even if it panics,
//! hangs or is interrupted.
#![forbid(unsafe_code)]

mod leftovers;
mod machine;
mod resources;
mod results;
mod runner;
mod selection;
mod suite;
mod world;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Parser;

use selection::Tier;

const AFTER_HELP: &str = "\
A filter that is the name of a test selects only that test. Tests run two at a time, except for those that
assert a speed. Logs of failed tests are kept in target/vm-test/NAME. No machine is left running.";

/// Runs tests on virtual machines.
#[derive(Parser, Clone)]
#[command(after_help = format!("{AFTER_HELP}\n\nAreas:\n{}", selection::describe_areas()))]
struct Options {
    #[command(flatten)]
    libtest: libtest_mimic::Arguments,
    /// Further filters
    filters: Vec<String>,
    /// Run the tests of this area, including those of --full; may be repeated
    #[arg(long = "area", value_name = "NAME")]
    areas: Vec<String>,
    /// Without a filter or an area, also run the tests that CI leaves out
    #[arg(long)]
    full: bool,
    /// Like --full, with the tests that build from nothing, and with soak tests at their full size
    #[arg(long)]
    release: bool,
    /// Keep results in this folder, and do not repeat a test that has passed with the same inputs
    #[arg(long, value_name = "DIR", value_parser = |path: &str| std::path::absolute(path))]
    results: Option<PathBuf>,
    /// Also keep the logs of tests that pass
    #[arg(long)]
    keep: bool,
    /// Be the process of one test, in this lane
    #[arg(long, hide = true)]
    inside: Option<u16>,
}

impl Options {
    fn tier(&self) -> Tier {
        match (self.release, self.full) {
            (true, _) => Tier::Release,
            (false, true) => Tier::Full,
            (false, false) => Tier::Default,
        }
    }
}

fn main() -> ExitCode {
    hostkit::program::conclude("test", run(Options::parse()))
}

fn run(mut options: Options) -> Result<ExitCode> {
    options.filters.extend(options.libtest.filter.take());
    // Socket paths must be short, so they are relative to the root.
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
    std::env::set_current_dir(root).context("cannot enter the root of the repository")?;
    let tests = selection::choose(&options.filters, &options.areas, options.tier())?;
    match options.inside {
        Some(lane) => runner::run_inside(tests[0], lane, options.tier()),
        None => runner::run_all(tests, options),
    }
}
