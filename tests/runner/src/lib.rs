//! Runs tests on virtual machines: selects them, builds what they use, and remembers which have passed.
//!
//! They are not `#[test]` functions, because `cargo test` should only need Rust, and these need QEMU, ports
//! and minutes. Each test runs in a process of its own, so that its machines are stopped even if it panics,
//! hangs or is interrupted.
#![forbid(unsafe_code)]

pub mod needs;
mod results;
mod runner;
mod selection;
mod world;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{CommandFactory, FromArgMatches, Parser};

pub use selection::{Area, Resource, Suite, Test, Tier, default, full, release};
pub use world::{SKIPPED, Skip, World};

const AFTER_HELP: &str = "\
A filter that is the name of a test selects only that test. Tests run two at a time, except for those that
assert a speed. Logs of failed tests are kept in target/vm-test/NAME. No machine is left running.";

/// Runs tests on virtual machines.
#[derive(Parser, Clone)]
#[command(name = "vm")]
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

/// Runs the tests of a suite that the command line selects.
///
/// # Errors
/// If it selects none, what they use cannot be built, and after Ctrl-C.
pub fn run(suite: &Suite) -> Result<ExitCode> {
    let after_help = format!("{AFTER_HELP}\n\nAreas:\n{}", suite.describe_areas());
    let mut options =
        Options::from_arg_matches(&Options::command().after_help(after_help).get_matches())?;
    options.filters.extend(options.libtest.filter.take());
    // Socket paths must be short, so they are relative to the root.
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
    std::env::set_current_dir(root).context("cannot enter the root of the repository")?;
    let tests = suite.choose(&options.filters, &options.areas, options.tier())?;
    match options.inside {
        Some(lane) => runner::run_inside(tests[0], lane, options.tier()),
        None => runner::run_all(tests, suite.common, options),
    }
}
