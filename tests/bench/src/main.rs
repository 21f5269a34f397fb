//! `scripts/bench`: runs benchmarks, and prints the results with the test conditions.
#![forbid(unsafe_code)]

mod bft;
mod catalogue;
mod checkout;
mod clients;
mod cluster;
mod collections;
mod compare;
mod conditions;
mod console;
mod containers;
mod core;
mod counts;
mod crowd;
mod defaults;
mod etcd;
mod figures;
mod hosts;
mod instructions;
mod load;
mod lookup;
mod machines;
mod mesh;
mod meter;
mod migrate;
mod native;
mod net;
mod overload;
mod package;
mod raft;
mod sched;
mod security;
mod setting;
mod signers;
mod sim;
mod sizes;
mod soak;
mod speed;
mod steady;
mod tracing;
mod turns;
mod upgrade;
mod wasm;

use std::fs;
use std::io::Write;
use std::num::{NonZeroU8, NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use hostkit::image::{self, Variant};
use hostkit::program::conclude;
use hostkit::script;
use hostkit::state_dir::StateDir;
use launcher::daemon;

use catalogue::Benchmark;

/// `scripts/bench` prints the same files, so that its help needs no build.
const HELP: &str = include_str!("help.txt");
const LIST: &str = include_str!("list.txt");

/// The command line, which `help.txt` describes.
#[derive(Parser)]
#[command(disable_help_flag = true, args_override_self = true)]
struct Arguments {
    name: Option<String>,
    /// The parts to run, or the file for `package`.
    operands: Vec<String>,
    #[arg(long)]
    json: bool,
    #[arg(long)]
    quick: bool,
    #[arg(long)]
    smp: bool,
    #[arg(long, value_parser = absolute)]
    against: Option<PathBuf>,
    #[arg(long, value_parser = absolute)]
    image: Option<PathBuf>,
    #[arg(long)]
    data: Option<PathBuf>,
    #[arg(long)]
    modules: Option<NonZeroU32>,
    #[arg(long)]
    migrations: Option<NonZeroUsize>,
    #[arg(long)]
    containers: Option<NonZeroU8>,
    #[arg(long)]
    list: bool,
    #[arg(long, short)]
    help: bool,
}

impl Arguments {
    /// The first value with `--quick`, else the second.
    fn choose<T>(&self, quick: T, full: T) -> T {
        if self.quick { quick } else { full }
    }

    /// The image that is measured.
    fn image(&self) -> Result<PathBuf> {
        self.image.clone().map_or_else(|| image::path(&StateDir::default(), Variant::Standard), Ok)
    }

    /// Whether this part of the benchmark is to run.
    fn selects(&self, part: &str) -> bool {
        self.operands.is_empty() || self.operands.iter().any(|name| name == part)
    }
}

/// Machines run in the folders of their clusters.
fn absolute(path: &str) -> std::io::Result<PathBuf> {
    fs::canonicalize(path)
}

fn main() -> ExitCode {
    // Benchmarks start their clusters from this process.
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    if let Some(status) = daemon::run_if_selected(&arguments) {
        return status;
    }
    conclude("bench", run(&Arguments::parse()))
}

fn run(args: &Arguments) -> Result<ExitCode> {
    if args.help || args.list {
        let text = if args.help { &script::help("bench", HELP) } else { LIST };
        write!(std::io::stdout(), "{text}")?;
        return Ok(ExitCode::SUCCESS);
    }
    let figures = match Benchmark::of(args) {
        Ok(benchmark) => benchmark.run(args)?,
        Err(error) => {
            eprintln!(
                "error: {error}\nTry '{} --help' for more information.",
                script::call("bench")
            );
            return Ok(ExitCode::from(2));
        }
    };
    match args.json {
        true => writeln!(std::io::stdout(), "{}", figures.to_json())?,
        false => write!(std::io::stdout(), "{}", figures.to_table())?,
    }
    Ok(if figures.is_incomplete() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
