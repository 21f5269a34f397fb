//! Instructions per write and per ledger entry, counted by QEMU. A comparison with another image shows the
//! cost of a change. It needs a quiet host: slow clients make the node wait, and its batches smaller.

use std::path::{Path, PathBuf};

use anyhow::Context;

use super::figures::{Figures, Target};
use super::{load, machines, tracing};
use launcher::cluster::client;
use launcher::cluster::state::{Description, Services};
use launcher::cluster::up::{AccelOption, Options};

/// Connections, and commands in flight on each, so that the node is always busy.
const CONNECTIONS: usize = 8;
const PIPELINE: usize = 64;
/// The number of measurements, of which the smallest counts.
const REPEATS: usize = 10;
/// The number of different keys.
const KEYS: usize = 10_000;
/// The value of each write.
const VALUE: &str = "0123456789abcdef";

/// Instructions per operation.
#[derive(Clone, Copy, Debug)]
struct Costs {
    set: f64,
    entry: f64,
}

/// All figures of `scripts/bench instructions`.
///
/// # Errors
/// If a node does not start, or a write fails. All machines are stopped.
pub fn measure(is_quick: bool, against: Option<PathBuf>) -> anyhow::Result<Figures> {
    let commands = if is_quick { 20_000 } else { 200_000 };
    machines::measured(|figures| {
        figures.condition(
            "load",
            format!(
                "one node, {commands} SETs of {} bytes and {} ledger entries, {CONNECTIONS} connections, \
                 {PIPELINE} in flight on each",
                VALUE.len(),
                commands / 4
            ),
        );
        let own = costs(None, commands)?;
        figures.add("instructions_per_set", own.set, "", None);
        figures.add("instructions_per_ledger_entry", own.entry, "", None);
        measure_tracing(figures, is_quick)?;
        let Some(image) = against else { return Ok(()) };
        figures.condition("other image", image.display());
        let other = costs(Some(&image), commands)?;
        figures.add("other_instructions_per_set", other.set, "", None);
        figures.add("other_instructions_per_ledger_entry", other.entry, "", None);
        let more = |own: f64, other: f64| (own / other - 1.0) * 100.0;
        figures.add(
            "more_per_set_percent",
            more(own.set, other.set),
            "%",
            Some(Target::AtMost(3.0)),
        );
        let entries = more(own.entry, other.entry);
        figures.add("more_per_ledger_entry_percent", entries, "%", Some(Target::AtMost(3.0)));
        Ok(())
    })
}

/// What tracing adds to a write. The difference is smaller than the noise of the other figures, so it is
/// measured in turns on one node, with one batch of commands at a time, and without the time in which the
/// node waits.
pub(super) fn measure_tracing(figures: &mut Figures, is_quick: bool) -> anyhow::Result<()> {
    eprintln!("counting instructions with and without tracing");
    let (description, pairs) = (boot(None)?, if is_quick { 6 } else { 30 });
    figures.condition(
        "tracing",
        format!("one node, 1 % sampled or off, {pairs} pairs of {KEYS} SETs, {PIPELINE} at a time"),
    );
    let mut connection = load::connect(description.resp_port(1), 1)?;
    let [on, off, ratio] = tracing::alternate(&description, pairs, || {
        let before = nanos(&description, "coterie_busy_seconds_total ")?;
        let commands = load::execute(&mut connection, KEYS, PIPELINE, set)?;
        Ok((nanos(&description, "coterie_busy_seconds_total ")? - before) / commands as f64)
    })?;
    figures.add("instructions_per_set_traced", on, "", None);
    figures.add("instructions_per_set_untraced", off, "", None);
    figures.add("tracing_more_percent", 100.0 * (ratio - 1.0), "%", Some(Target::AtMost(2.0)));
    Ok(())
}

fn set(number: usize) -> redis::Cmd {
    redis::Cmd::set(format!("key:{}", number % KEYS), VALUE)
}

fn costs(image: Option<&Path>, commands: usize) -> anyhow::Result<Costs> {
    let description = boot(image)?;
    let append = |at: usize| {
        let mut command = redis::cmd("LEDGER.APPEND");
        command.arg(format!("entry {at}"));
        command
    };
    count(&description, KEYS, set)?;
    let set = smallest(|| count(&description, commands / REPEATS, set))?;
    count(&description, commands / 100, append)?;
    let entry = smallest(|| count(&description, commands / 4 / REPEATS, append))?;
    Ok(Costs { set, entry })
}

/// The smallest of several measurements. Slow clients can only add to it: the clock goes on while the node
/// waits for them, and it processes fewer commands at a time.
fn smallest(mut measure: impl FnMut() -> anyhow::Result<f64>) -> anyhow::Result<f64> {
    (0..REPEATS).try_fold(f64::INFINITY, |smallest, _| Ok(smallest.min(measure()?)))
}

/// Boots a single node whose clock counts instructions, one nanosecond each.
fn boot(image: Option<&Path>) -> anyhow::Result<Description> {
    machines::forget()?;
    let options = Options {
        nodes: Some(1),
        services: Some(Services::Both),
        accel: Some(AccelOption::Tcg),
        image: image.map(Path::to_owned),
        ..Options::default()
    };
    let prepared = machines::prepare(machines::NAME, &options)?;
    let description = Description { counts_instructions: true, ..prepared };
    machines::start(&description)?;
    Ok(description)
}

/// Executes commands and returns the instructions per command.
fn count(
    description: &Description,
    commands: usize,
    command: impl Fn(usize) -> redis::Cmd + Sync,
) -> anyhow::Result<f64> {
    let mut connections = load::connect(description.resp_port(1), CONNECTIONS)?;
    let before = nanos(description, "coterie_uptime_seconds ")?;
    let commands = load::execute(&mut connections, commands, PIPELINE, command)?;
    Ok((nanos(description, "coterie_uptime_seconds ")? - before) / commands as f64)
}

/// The time in the line of the node's metrics that starts like this.
pub(super) fn nanos(description: &Description, start: &str) -> anyhow::Result<f64> {
    let text = client::text(description.http_port(1), "/metrics")?;
    let value = text.lines().find_map(|line| line.strip_prefix(start));
    Ok(value.with_context(|| format!("the node lacks the metric {start}"))?.parse::<f64>()? * 1e9)
}
