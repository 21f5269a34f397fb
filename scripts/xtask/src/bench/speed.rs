//! Writes per second, compared with another image. Both clusters run at the same time and are measured in
//! turns, because the speed of a shared host changes from minute to minute.

use std::path::{Path, PathBuf};

use anyhow::Context;
use redis::Connection;

use super::figures::{Figures, Target, percentile};
use super::{load, machines};
use crate::clock;
use crate::cluster::state::Description;
use crate::cluster::up::Options;

/// Connections, and commands in flight on each.
const CONNECTIONS: usize = 8;
const PIPELINE: usize = 8;
/// The sizes of the values, in bytes, and how many are written in each turn.
const SMALL: Writes = Writes { value_bytes: 16, commands: 20_000 };
const LARGE: Writes = Writes { value_bytes: 4_096, commands: 4_000 };
/// The number of different keys.
const KEYS: usize = 1_000;

#[derive(Clone, Copy)]
struct Writes {
    value_bytes: usize,
    commands: usize,
}

/// All figures of `scripts/bench speed`.
///
/// # Errors
/// If no other image is given, a node does not start, or a write fails. All machines are stopped.
pub fn measure(is_quick: bool, against: Option<PathBuf>) -> anyhow::Result<Figures> {
    let other = against.context("'speed' needs another image: --against IMAGE")?;
    // The benchmark changes its working directory.
    let other = other.canonicalize().with_context(|| format!("{}", other.display()))?;
    let pairs = if is_quick { 2 } else { 20 };
    machines::measured(|figures| {
        figures.condition("other image", other.display());
        figures.condition(
            "load",
            format!(
                "two clusters of 3 nodes in turns, {pairs} pairs, {CONNECTIONS} connections, {PIPELINE} \
                 SETs in flight on each"
            ),
        );
        machines::forget()?;
        let mut own = connect(&start(machines::NAME, None)?)?;
        let mut other = connect(&start(machines::OTHER, Some(&other))?)?;
        // Large values first: the first release runs out of memory when it stores them after small ones.
        let names = ["sets_4k_per_second", "other_sets_4k_per_second", "slower_4k_percent"];
        compare(figures, (&mut own, &mut other), pairs, LARGE, names)?;
        let names = ["sets_per_second", "other_sets_per_second", "slower_percent"];
        compare(figures, (&mut own, &mut other), pairs, SMALL, names)
    })
}

fn start(name: &str, image: Option<&Path>) -> anyhow::Result<Description> {
    let options = Options { image: image.map(Path::to_owned), ..Options::default() };
    let description = machines::prepare(name, &options)?;
    machines::start(&description)?;
    Ok(description)
}

fn connect(description: &Description) -> anyhow::Result<Vec<Connection>> {
    load::connect(description.resp_port(machines::leader(description)?), CONNECTIONS)
}

/// Adds the medians of both clusters, and that of the ratio in each pair.
fn compare(
    figures: &mut Figures,
    (own, other): (&mut [Connection], &mut [Connection]),
    pairs: usize,
    writes: Writes,
    names: [&'static str; 3],
) -> anyhow::Result<()> {
    let (mut own_rates, mut other_rates, mut slower) = (Vec::new(), Vec::new(), Vec::new());
    for pair in 0..=pairs {
        let (own, other) = match pair % 2 {
            0 => (rate(own, writes)?, rate(other, writes)?),
            _ => {
                let other = rate(other, writes)?;
                (rate(own, writes)?, other)
            }
        };
        // The first pair warms both clusters up.
        if pair > 0 {
            own_rates.push(own);
            other_rates.push(other);
            slower.push((1.0 - own / other) * 100.0);
        }
    }
    figures.add(names[0], percentile(&mut own_rates, 50.0), "/s", None);
    figures.add(names[1], percentile(&mut other_rates, 50.0), "/s", None);
    figures.add(names[2], percentile(&mut slower, 50.0), "%", Some(Target::AtMost(10.0)));
    Ok(())
}

/// Writes per second.
fn rate(connections: &mut [Connection], writes: Writes) -> anyhow::Result<f64> {
    let value = "x".repeat(writes.value_bytes);
    let started = clock::now();
    let executed = load::execute(connections, writes.commands, PIPELINE, |number| {
        let mut command = redis::cmd("SET");
        command.arg(number % KEYS).arg(&value);
        command
    })?;
    Ok(executed as f64 / (clock::now() - started).as_secs_f64())
}
