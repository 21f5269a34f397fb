//! `scripts/bench`: runs benchmarks, and prints the results with the test conditions.

mod bft;
mod clients;
mod cluster;
mod compare;
mod conditions;
mod console;
mod containers;
mod core;
mod crowd;
mod figures;
mod generator;
mod http;
mod instructions;
mod load;
mod machines;
mod mesh;
mod meter;
mod migrate;
mod net;
mod overload;
mod package;
mod raft;
mod sched;
mod sim;
mod sizes;
mod soak;
mod speed;
mod steady;
mod tracing;
mod turns;
mod upgrade;
mod wasm;

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use lexopt::prelude::*;

use launcher::image::{self, Image};
use launcher::script;

/// scripts/bench prints the same files, so that its help needs no build.
const HELP: &str = include_str!("help.txt");
const LIST: &str = include_str!("list.txt");

/// Runs the benchmark that the command line names.
///
/// # Errors
/// If the command line is wrong, or the benchmark fails.
pub fn main(arguments: Vec<OsString>) -> anyhow::Result<ExitCode> {
    let mut parser = lexopt::Parser::from_args(arguments);
    let (mut name, mut is_json, mut is_quick, mut is_smp) = (None, false, false, false);
    let (mut against, mut parts, mut sched_parts) = (None, Vec::new(), Vec::new());
    let (mut booted, mut modules, mut data) = (None, None, None);
    let (mut packed, mut compared) = (None, Vec::new());
    let mut moves = migrate::Options::default();
    while let Some(argument) = parser.next()? {
        match argument {
            Long("json") => is_json = true,
            Long("quick") => is_quick = true,
            Long("smp") => is_smp = true,
            Long("against") => against = Some(image_path("--against", parser.value()?)?),
            Long("migrations") if name.as_deref() == Some("migrate") => {
                moves.migrations = Some(parser.value()?.parse()?)
            }
            Long("containers") if name.as_deref() == Some("migrate") => {
                moves.containers = Some(parser.value()?.parse()?)
            }
            Long("image")
                if matches!(
                    name.as_deref(),
                    Some("compare" | "console" | "containers" | "migrate" | "overload")
                ) =>
            {
                booted = Some(image_path("--image", parser.value()?)?)
            }
            Long("modules") if name.as_deref() == Some("differential") => {
                modules = Some(parser.value()?.parse()?)
            }
            Long("data") if name.as_deref() == Some("sched") => {
                data = Some(PathBuf::from(parser.value()?))
            }
            Long("list") => {
                write!(std::io::stdout(), "{LIST}")?;
                return Ok(ExitCode::SUCCESS);
            }
            Long("help") | Short('h') => {
                write!(std::io::stdout(), "{}", script::help("bench", HELP))?;
                return Ok(ExitCode::SUCCESS);
            }
            Value(word) if name.is_none() => name = Some(word.string()?),
            Value(file) if name.as_deref() == Some("package") && packed.is_none() => {
                packed = Some(image_path("package", file)?)
            }
            Value(word) if name.as_deref() == Some("compare") => {
                compared.push(compare::part(&word.string()?)?)
            }
            Value(word) if name.as_deref() == Some("mesh") => {
                parts.push(mesh::part(&word.string()?)?)
            }
            Value(word) if name.as_deref() == Some("migrate") => {
                moves.parts.push(migrate::part(&word.string()?)?)
            }
            Value(word) if name.as_deref() == Some("sched") => {
                sched_parts.push(sched::part(&word.string()?)?)
            }
            _ => return Err(argument.unexpected().into()),
        }
    }
    if let Some(image) = name.as_deref().and_then(|name| image_of(name, is_smp))
        && booted.is_none()
    {
        image::build(image)?;
    }
    let own = || booted.clone().map_or_else(|| image::path(false), Ok);
    let figures = match name.as_deref() {
        Some("compare") => compare::measure(&compared, is_quick, own()?, against)?,
        Some("overload") => overload::measure(is_quick, own()?)?,
        Some("cluster") => cluster::measure(is_quick)?,
        Some("clients") => clients::measure(is_quick, against)?,
        Some("bft") => bft::measure(is_quick)?,
        Some("core") => core::measure()?,
        Some("net") if is_smp => net::queues::measure(is_quick)?,
        Some("net") => net::measure(is_quick)?,
        Some("peers") => net::peers::measure(is_quick)?,
        Some("virtio-user") => net::others::virtio_user::measure()?,
        Some("testpmd") => net::others::testpmd::measure()?,
        Some("tap") => net::others::tap::measure()?,
        Some("linux") => net::others::linux::measure()?,
        Some("rss") => net::others::rss::measure()?,
        Some("raft") => raft::measure(is_quick)?,
        Some("instructions") => instructions::measure(is_quick, against)?,
        Some("speed") => speed::measure(is_quick, against)?,
        Some("trace") => tracing::measure(is_quick, against)?,
        Some("mesh") => mesh::measure(&parts, is_quick)?,
        Some("wasm") => wasm::measure(is_quick)?,
        Some("differential") => wasm::differential::measure(is_quick, modules)?,
        Some("containers") => containers::measure(is_quick, booted)?,
        Some("console") => console::measure(is_quick, booted)?,
        Some("migrate") => migrate::measure(&moves, is_quick, booted)?,
        Some("sched") => sched::measure(&sched_parts, data.as_deref(), is_quick)?,
        Some("sizes") => sizes::measure(is_quick, against)?,
        Some("upgrade") => upgrade::measure(is_quick, against)?,
        Some("backup") => sizes::backups::measure(is_quick)?,
        Some("latency") => sizes::measure_latency(is_quick)?,
        Some("package") => package::measure(packed, is_quick)?,
        Some("soak") => soak::measure(is_quick)?,
        Some("sim") => sim::measure(is_quick)?,
        Some(other) => {
            let script = script::call("bench");
            let text = format!("unknown benchmark '{other}'; '{script} --list' shows all");
            return Err(lexopt::Error::Custom(text.into()).into());
        }
        None => {
            eprint!("{HELP}");
            return Ok(ExitCode::from(2));
        }
    };
    match is_json {
        true => writeln!(std::io::stdout(), "{}", figures.to_json())?,
        false => write!(std::io::stdout(), "{}", figures.to_table())?,
    }
    Ok(if figures.is_incomplete() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// The part of a benchmark with this name.
fn find_part<P: Copy>(
    parts: &[P],
    name_of: fn(&P) -> &'static str,
    name: &str,
) -> Result<P, lexopt::Error> {
    parts.iter().copied().find(|part| name_of(part) == name).ok_or_else(|| {
        let names: Vec<_> = parts.iter().map(name_of).collect();
        format!("unknown part '{name}'; the parts are {}", names.join(", ")).into()
    })
}

/// The absolute path of the image after an option: benchmarks change their working directory.
fn image_path(option: &str, path: OsString) -> anyhow::Result<PathBuf> {
    std::fs::canonicalize(&path).with_context(|| format!("{option} {}", path.display()))
}

/// What a benchmark boots, if anything.
fn image_of(benchmark: &str, is_smp: bool) -> Option<Image> {
    match benchmark {
        "cluster" | "bft" | "raft" | "instructions" | "speed" | "migrate" => Some(Image::Release),
        "upgrade" | "backup" | "console" | "compare" | "overload" => Some(Image::Release),
        "clients" | "sizes" | "latency" | "mesh" | "containers" => Some(Image::Release),
        "peers" | "virtio-user" | "testpmd" | "tap" | "linux" | "trace" => Some(Image::Generator),
        "net" | "rss" if is_smp => Some(Image::Smp),
        "net" | "rss" => Some(Image::Generator),
        _ => None,
    }
}
