//! `sim`: runs one or more seeds, and reports the results.
#![forbid(unsafe_code)]

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;

use anyhow::{Context, Result, bail};
use lexopt::ValueExt;
use sim::bug::Bug;
use sim::clock;
use sim::liars::seeds;
use sim::plan::{Plan, Profile};
use sim::report::{self, Totals};
use sim::runner::{self, Options};

const HELP: &str = "\
Runs complete nodes on simulated networks and disks, with faults that are derived from a seed.

Usage: sim [--seed N | --seeds N..M] [options]

  --seed N           run this seed, and print its plan and what happened
  --seeds N..M       run the seeds from N up to, but not including, M (default 0..100)
  --liars            test only the ledger's consensus, with malicious replicas
  --profile NAME     use this kind of run instead of the one that each seed selects; see below
  --jobs N           run this many seeds in parallel (default: the number of processors)
  --trace            with --seed: print every event
  --ndjson FILE      with --seed: write every step of Raft on all nodes to FILE, one JSON object per line,
                     to be checked against a specification (images/node/src/raft_trace.rs)
  --spans FILE       with --seed: write the spans of all nodes to FILE: for the Perfetto viewer if its name
                     contains 'perfetto', otherwise as OTLP/JSON
  --verbose          print a line for every seed
  --json             with --seeds: print only one flat JSON object with all figures
  --keep-going       continue after a failure, and list all seeds that fail
  --bug NAME         plant a bug in every node (only if built with --features mutants)
  --help             print this help

The output does not depend on the number of jobs, except for its last two lines. Exit status: 0 if all seeds
passed, 1 if one failed, 2 for a usage error.";

/// The parsed command line.
#[derive(Debug)]
struct Arguments {
    seed: Option<u64>,
    seeds: Range<u64>,
    options: Options,
    ndjson: Option<PathBuf>,
    spans: Option<PathBuf>,
    liars: bool,
    bug: Option<String>,
    jobs: usize,
    is_verbose: bool,
    is_json: bool,
    wants_all: bool,
    wants_help: bool,
}

fn main() -> ExitCode {
    match parse().and_then(|arguments| run(&arguments)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(2)
        }
    }
}

fn parse() -> Result<Arguments> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let mut found = Arguments {
        seed: None,
        seeds: 0..100,
        options: Options::default(),
        ndjson: None,
        spans: None,
        liars: false,
        bug: None,
        jobs: cores,
        is_verbose: false,
        is_json: false,
        wants_all: false,
        wants_help: false,
    };
    let mut arguments = lexopt::Parser::from_env();
    while let Some(argument) = arguments.next()? {
        match argument {
            lexopt::Arg::Long("seed") => {
                found.seed = Some(text(&mut arguments)?.parse().context("--seed takes a number")?);
            }
            lexopt::Arg::Long("seeds") => found.seeds = parse_seeds(&text(&mut arguments)?)?,
            lexopt::Arg::Long("liars") => found.liars = true,
            lexopt::Arg::Long("profile") => {
                found.options.profile = Some(parse_profile(&text(&mut arguments)?)?)
            }
            lexopt::Arg::Long("jobs") => {
                found.jobs = text(&mut arguments)?.parse().context("--jobs takes a number")?;
            }
            lexopt::Arg::Long("trace") => found.options.keeps_lines = true,
            lexopt::Arg::Long("ndjson") => {
                found.ndjson = Some(arguments.value()?.into());
                found.options.keeps_transitions = true;
            }
            lexopt::Arg::Long("spans") => {
                found.spans = Some(arguments.value()?.into());
                found.options.keeps_spans = true;
            }
            lexopt::Arg::Long("verbose") => found.is_verbose = true,
            lexopt::Arg::Long("json") => found.is_json = true,
            lexopt::Arg::Long("keep-going") => found.wants_all = true,
            lexopt::Arg::Long("bug") => found.bug = Some(text(&mut arguments)?),
            lexopt::Arg::Long("help") => found.wants_help = true,
            other => bail!("{}\n\n{HELP}", other.unexpected()),
        }
    }
    if let Some(name) = found.bug.as_deref().filter(|_| !found.liars) {
        found.options.bug = Some(parse_bug(name)?);
    }
    let wants_one =
        found.options.keeps_lines || found.options.keeps_transitions || found.options.keeps_spans;
    if wants_one && found.seed.is_none() && !found.wants_help {
        bail!("--trace, --ndjson and --spans go with --seed");
    }
    Ok(found)
}

fn text(arguments: &mut lexopt::Parser) -> Result<String> {
    Ok(arguments.value()?.string()?)
}

fn parse_seeds(text: &str) -> Result<Range<u64>> {
    let (first, end) = text.split_once("..").context("--seeds takes N..M")?;
    Ok(first.parse().context("--seeds takes N..M")?..end.parse().context("--seeds takes N..M")?)
}

fn parse_profile(name: &str) -> Result<Profile> {
    Profile::parse(name).with_context(|| format!("{name} is none of {:?}", Profile::ALL))
}

fn parse_bug(name: &str) -> Result<Bug> {
    if !cfg!(feature = "mutants") {
        bail!("--bug needs a simulator that was built with --features mutants");
    }
    let names: Vec<String> = Bug::all().map(Bug::name).collect();
    Bug::parse(name).with_context(|| format!("{name} is none of {}", names.join(", ")))
}

/// Parses the name of a bug in the ledger's consensus.
fn parse_mutant(name: &str) -> Result<bft::Mutant> {
    if !cfg!(feature = "mutants") {
        bail!("--bug needs a simulator that was built with --features mutants");
    }
    let named = |mutant: &bft::Mutant| format!("{mutant:?}").eq_ignore_ascii_case(name);
    let found = bft::Mutant::ALL.into_iter().find(named);
    found.with_context(|| format!("{name} is none of {:?}", bft::Mutant::ALL))
}

fn run(arguments: &Arguments) -> Result<bool> {
    if arguments.wants_help {
        let names: Vec<String> =
            Profile::ALL.iter().map(|profile| format!("{profile:?}").to_lowercase()).collect();
        println!("{HELP}\n\nProfiles: {}", names.join(", "));
        return Ok(true);
    }
    if arguments.liars {
        return run_liars(arguments);
    }
    match arguments.seed {
        Some(seed) => run_one(seed, arguments),
        None => Ok(run_many(arguments)),
    }
}

/// Runs the simulator with Byzantine replicas.
fn run_liars(arguments: &Arguments) -> Result<bool> {
    let bug = arguments.bug.as_deref().map(parse_mutant).transpose()?;
    if let Some(seed) = arguments.seed {
        let ran = seeds::run_seed(seed, bug);
        println!("{ran}");
        return Ok(ran.result.is_ok());
    }
    let jobs = (arguments.jobs, arguments.wants_all);
    let mut has_failed = false;
    let totals = seeds::run_all(arguments.seeds.clone(), jobs, bug, |ran| {
        if arguments.is_verbose {
            println!("seed {}: {}", ran.seed, if ran.result.is_ok() { "passed" } else { "failed" });
        }
        if ran.result.is_err() && (arguments.wants_all || !has_failed) {
            println!("{ran}\n");
            has_failed = true;
        }
    });
    print!("{totals}");
    Ok(totals.failed.is_empty())
}

fn run_one(seed: u64, arguments: &Arguments) -> Result<bool> {
    let Arguments { options, ndjson, .. } = arguments;
    let result = runner::run(seed, options);
    let (lines, transitions, spans) = match &result {
        Ok(success) => (&success.lines, &success.transitions, &success.spans),
        Err(failure) => (&failure.lines, &failure.transitions, &failure.spans),
    };
    if let Some(path) = ndjson {
        let text: String = transitions.iter().flat_map(|line| [line.as_str(), "\n"]).collect();
        std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    if let Some(path) = &arguments.spans {
        write_spans(path, spans)?;
    }
    lines.iter().for_each(|line| println!("{line}"));
    Ok(match result {
        Ok(success) => {
            let summary = success.summary;
            println!("{:#?}", Plan::with_profile(seed, options.profile));
            println!(
                "seed {seed} passed: {} ms in {} steps, of which {} ms to recover; {} entries; \
                 fingerprint {:016x}",
                summary.simulated.as_millis(),
                summary.steps,
                summary.recovery.as_millis(),
                summary.entries,
                summary.digest
            );
            print!("{}", summary.counts);
            true
        }
        Err(failure) => {
            println!("{failure}");
            false
        }
    })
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
fn run_many(arguments: &Arguments) -> bool {
    let mut totals = Totals::default();
    let began = clock::now();
    let seeds = arguments.seeds.clone();
    let (jobs, wants_all) = (arguments.jobs, arguments.wants_all);
    let is_json = arguments.is_json;
    runner::run_all(seeds, &arguments.options, jobs, wants_all, |ran| {
        match &ran.result {
            Ok(success) if arguments.is_verbose && !is_json => {
                println!("{}", report::line(ran.seed, success));
            }
            Ok(_) => {}
            Err(failure) if totals.failed.is_empty() || wants_all => match is_json {
                true => eprintln!("{failure}\n"),
                false => println!("{failure}\n"),
            },
            Err(_) => {}
        }
        totals.take(&ran);
    });
    let speed = totals.speed(began.elapsed(), jobs);
    match is_json {
        true => println!("{}", speed.to_json()),
        false => print!("{totals}{speed}"),
    }
    totals.failed.is_empty()
}
