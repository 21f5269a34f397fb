//! `vm`: end-to-end tests ("stories") on virtual machines, which are controlled through `scripts/cluster`.
//!
//! They are not `#[test]` functions, because `cargo test` should only need Rust, and a story needs QEMU,
//! ports and minutes. Each story runs in a process of its own, so that its machines are stopped even if it
//! panics, hangs or is interrupted.
#![forbid(unsafe_code)]

mod client;
mod clock;
mod cluster;
mod leftovers;
mod machine;
mod pcap;
mod qmp;
mod report;
mod runner;
mod screen;
mod session;
mod stories;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use lexopt::ValueExt;

const HELP: &str = "\
Runs tests on virtual machines.

Usage: cargo run -p vm -- [STORY...] [--full] [--resume FILE] [--list] [--keep]

  STORY          run only these tests
  --full         run all tests, and not only those that --list marks as default
  --resume FILE  leave out the tests that this file lists, and add those that pass
  --list         list the tests
  --keep         also keep the logs of tests that pass
  --help         print this help

Logs of failed tests are kept in target/vm-test/STORY. All machines are stopped in any case.
";

/// The internal option for the child process: runs one story in the cluster of this name.
const INSIDE: &str = "inside";

fn main() -> ExitCode {
    match run() {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<ExitCode> {
    let (mut names, mut is_full, mut inside) = (Vec::new(), false, None);
    let mut options = runner::Options::default();
    let mut arguments = lexopt::Parser::from_env();
    while let Some(argument) = arguments.next()? {
        match argument {
            lexopt::Arg::Value(name) => names.push(name.string()?),
            lexopt::Arg::Long("keep") => options.keeps_logs = true,
            lexopt::Arg::Long("full") => is_full = true,
            lexopt::Arg::Long("resume") => {
                options.passed = Some(std::path::absolute(arguments.value()?)?)
            }
            lexopt::Arg::Long("list") => {
                for story in stories::ALL {
                    let is_default = stories::BY_DEFAULT.contains(&story.name);
                    let note = if is_default { " (default)" } else { "" };
                    println!("{:16} {}{note}", story.name, story.about);
                }
                return Ok(ExitCode::SUCCESS);
            }
            lexopt::Arg::Long(INSIDE) => inside = Some(arguments.value()?.string()?),
            lexopt::Arg::Long("help") => {
                print!("{HELP}");
                return Ok(ExitCode::SUCCESS);
            }
            other => anyhow::bail!("{}\n\n{HELP}", other.unexpected()),
        }
    }
    // Socket paths must be short, so they are relative to the root.
    std::env::set_current_dir(root()).context("cannot enter the root of the repository")?;
    let chosen = stories::choose(&names, is_full)?;
    match (inside, chosen.as_slice()) {
        (Some(cluster), [story]) => runner::tell(story, &cluster),
        (Some(_), _) => anyhow::bail!("--{INSIDE} takes one story"),
        (None, chosen) => runner::run_all(chosen, &options),
    }
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..")
}
