//! `sim`: runs one or more seeds, and reports the results.
#![forbid(unsafe_code)]

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use sim::bug::Bug;
use sim::plan::Profile;
use sim::report::Totals;
use sim::runner::{self, Options, Run};
use sim::{byzantine, clock};
use simkit::{Counts, seeds};

/// Runs complete nodes on simulated networks and disks, with faults that are derived from a seed.
///
/// The output does not depend on the number of jobs, except for its last line. Exit status: 0 if all seeds
/// passed, 1 if one failed, 2 for a usage error.
#[derive(Debug, Parser)]
struct Arguments {
    /// Run this seed, and print its plan and what happened
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Run the seeds from N up to, but not including, M
    #[arg(long, value_name = "N..M", default_value = "0..100", value_parser = seeds::parse_range)]
    seeds: Range<u64>,
    /// Test only the ledger's consensus, with malicious replicas
    #[arg(long, alias = "liars")]
    byzantine: bool,
    /// Use this kind of run instead of the one that each seed selects
    #[arg(long, ignore_case = true)]
    profile: Option<Profile>,
    /// Run this many seeds in parallel
    #[arg(long, default_value_t = thread::available_parallelism().map_or(1, usize::from))]
    jobs: usize,
    /// Print every event
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Write every step of Raft as a line of JSON, to be checked against a specification
    #[arg(long, value_name = "FILE", requires = "seed")]
    ndjson: Option<PathBuf>,
    /// Write all spans: for the Perfetto viewer if the name contains 'perfetto', otherwise as OTLP/JSON
    #[arg(long, value_name = "FILE", requires = "seed")]
    spans: Option<PathBuf>,
    /// Print a line for every seed
    #[arg(long)]
    verbose: bool,
    /// With --seeds: print only one flat JSON object with all figures
    #[arg(long)]
    json: bool,
    /// Continue after a failure, and list all seeds that fail
    #[arg(long)]
    keep_going: bool,
    /// Plant a bug in every node (only if built with --features mutants)
    #[arg(long)]
    bug: Option<String>,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether all seeds have passed.
fn run(arguments: &Arguments) -> Result<bool> {
    let bug = arguments.bug.as_deref();
    ensure!(
        bug.is_none() || cfg!(feature = "mutants"),
        "--bug needs a build with --features mutants"
    );
    if arguments.byzantine {
        return Ok(run_byzantine(arguments, bug.map(parse_mutant).transpose()?));
    }
    let options = Options {
        profile: arguments.profile,
        bug: bug.map(parse_bug).transpose()?,
        keeps_lines: arguments.trace,
        keeps_transitions: arguments.ndjson.is_some(),
        keeps_spans: arguments.spans.is_some(),
    };
    match arguments.seed {
        Some(seed) => report_one(&runner::run(seed, &options), arguments),
        None => Ok(run_many(arguments, &options)),
    }
}

fn parse_bug(name: &str) -> Result<Bug> {
    let names: Vec<String> = Bug::all().map(Bug::name).collect();
    Bug::parse(name).with_context(|| format!("{name} is none of {}", names.join(", ")))
}

/// Parses the name of a bug in the ledger's consensus.
fn parse_mutant(name: &str) -> Result<bft::Mutant> {
    let named = |mutant: &bft::Mutant| format!("{mutant:?}").eq_ignore_ascii_case(name);
    let found = bft::Mutant::ALL.into_iter().find(named);
    found.with_context(|| format!("{name} is none of {:?}", bft::Mutant::ALL))
}

fn run_byzantine(arguments: &Arguments, bug: Option<bft::Mutant>) -> bool {
    let &Arguments { seed: only, jobs, keep_going, verbose, .. } = arguments;
    let range = only.map_or(arguments.seeds.clone(), |seed| seed..seed + 1);
    only.inspect(|seed| println!("{:#?}", byzantine::Plan::of_seed(*seed)));
    let (mut total, mut passed, mut failed) = (Counts::default(), 0, Vec::new());
    let run = |seed| (seed, seeds::caught(|| byzantine::run::run(seed, bug)));
    let report = |(seed, result)| match result {
        Ok(counts) => {
            if verbose {
                println!("seed {seed}: passed");
            }
            total += &counts;
            passed += 1;
        }
        Err(violated) if keep_going || failed.is_empty() => {
            println!("seed {seed} failed\nviolated: {violated}");
            println!("see it again: sim --byzantine --seed {seed}\n");
            failed.push(seed);
        }
        Err(_) => failed.push(seed),
    };
    seeds::run_all(range, jobs, keep_going, run, |(_, result)| result.is_err(), report);
    println!("{total}{passed} seeds passed, {} failed", failed.len());
    if !failed.is_empty() {
        println!("failed: {failed:?}");
    }
    failed.is_empty()
}

fn report_one(run: &Run, arguments: &Arguments) -> Result<bool> {
    if let Some(path) = &arguments.ndjson {
        let text: String = run.trace.transitions().iter().flat_map(|line| [line, "\n"]).collect();
        std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    if let Some(path) = &arguments.spans {
        write_spans(path, &run.spans)?;
    }
    run.trace.lines().iter().for_each(|line| println!("{line}"));
    match &run.result {
        Ok(summary) => {
            print!("{:#?}\nseed {} passed: {summary}\n{}", run.plan, run.seed, summary.counts)
        }
        Err(failure) => println!("{failure}"),
    }
    Ok(run.result.is_ok())
}

fn write_spans(path: &Path, batch: &[u8]) -> Result<()> {
    let json =
        match path.file_name().is_some_and(|name| name.to_string_lossy().contains("perfetto")) {
            true => trace::to_perfetto(trace::Span::decode_all(batch)),
            false => trace::otlp::to_json(trace::otlp::Signal::Traces, batch),
        };
    std::fs::write(path, json).with_context(|| format!("cannot write {}", path.display()))
}

/// Runs many seeds. With `--json`, only the figures are printed to standard output.
fn run_many(arguments: &Arguments, options: &Options) -> bool {
    let &Arguments { jobs, keep_going, verbose, json, .. } = arguments;
    let (mut totals, began) = (Totals::default(), clock::now());
    let report = |run: Run| {
        match &run.result {
            Ok(summary) if verbose && !json => {
                println!("seed {}: {:?}, {summary}", run.seed, run.plan.profile)
            }
            Err(failure) if totals.failed.is_empty() || keep_going => match json {
                true => eprintln!("{failure}\n"),
                false => println!("{failure}\n"),
            },
            _ => {}
        }
        totals.take(&run);
    };
    let run = |seed| runner::run(seed, options);
    seeds::run_all(arguments.seeds.clone(), jobs, keep_going, run, |it| it.result.is_err(), report);
    match json {
        true => println!("{}", totals.to_json(began.elapsed(), jobs)),
        false => println!("{totals}{}", totals.speed(began.elapsed())),
    }
    totals.failed.is_empty()
}
