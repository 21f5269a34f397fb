//! A large container moves back and forth, while a client at the third node waits for its answers.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use hostkit::clock;
use serde_json::Value;

use super::clients::{self, Client, Load, Mode};
use super::operator::{self, REWRITTEN_PERCENT, Size};
use super::verdict::Verdict;
use super::{NONE, add_spread, migrations, show_progress};
use crate::figures::{Figures, median};
use crate::{Arguments, containers, machines};

const NAME: &str = "large";
const SIZE: Size = Size { filled_kib: 16 << 10, memory_kib: 20 << 10, cpu_millis: 500 };
const NODE_MIB: u32 = 128;
/// One migration in so many is followed by a period of the same length without one.
const CALM_EVERY: usize = 10;
/// A period goes on for this long after the operator has the report, because the source still cleans up.
const AFTERMATH: Duration = Duration::from_millis(20);

/// What the operator has done.
#[derive(Default)]
struct Periods {
    migrating: Vec<Range<Instant>>,
    calm: Vec<Range<Instant>>,
    reports: Vec<Value>,
}

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let cluster = containers::boot(&args.image()?, 3, NODE_MIB)?;
    operator::start(&cluster, &[NAME], SIZE)?;
    let (home, leader) = (containers::owner(&cluster)?, machines::leader(&cluster)?);
    let away = home % 3 + 1;
    let third = operator::third(home, away);
    figures.condition(
        "gaps",
        format!(
            "churn.wasm with {} MiB, {REWRITTEN_PERCENT} % of its chunks changed each second, moves between \
             the nodes {home} and {away} of {NODE_MIB} MiB; one client sends requests back to back on a \
             CONNECT stream through node {third}; node {leader} leads at the start",
            SIZE.filled_kib >> 10
        ),
    );
    let clients = [Client::new(third, NAME, Mode::Stream)];
    let periods = Load::during(&clients, &cluster, Duration::ZERO, |load| {
        let mut periods = Periods::default();
        for done in 1..=migrations(args) {
            let (started, to) = (clock::now(), [home, away][done % 2]);
            let report = operator::migrate(&cluster, third, NAME, to);
            periods.reports.push(report.with_context(|| format!("migration {done}"))?);
            std::thread::sleep(AFTERMATH);
            load.wait_for_answers()?;
            let ended = clock::now();
            periods.migrating.push(started..ended);
            if done.is_multiple_of(CALM_EVERY) {
                std::thread::sleep(ended - started);
                periods.calm.push(ended..clock::now());
            }
            show_progress(done, migrations(args));
        }
        Ok(periods)
    })?;
    let answers = answers_of(&clients[0]);
    let gaps = |all: &[Range<Instant>]| all.iter().map(|it| longest_gap_ms(&answers, it)).collect();
    add_spread(figures, "gap", gaps(&periods.migrating), Some([20.0, 100.0]));
    add_spread(figures, "calm_gap", gaps(&periods.calm), None);
    add_reports(figures, &periods.reports);
    Verdict::of(&clients, &[]).report(figures, "gaps", false);
    let damaged = clients::verify(&cluster, &clients[0])?;
    figures.add("gaps_damaged_chunks", damaged.into(), "").target(NONE);
    Ok(())
}

/// The container leaves its node as machine code, for one that only interprets, and comes back.
pub(super) fn measure_mixed(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let cluster = containers::boot(&args.image()?, 3, NODE_MIB)?;
    cluster.run(&["settings", "set", "--node", "2", "compile=off"])?;
    operator::start(&cluster, &[NAME], SIZE)?;
    if containers::owner(&cluster)? != 1 {
        operator::migrate(&cluster, 3, NAME, 1)?;
    }
    figures.condition(
        "mixed",
        "as 'gaps', between node 1, where it first uses a million fuel compiled, and node 2 with compile=off",
    );
    let clients = [Client::new(3, NAME, Mode::Stream)];
    let is_compiled =
        || Ok(cluster.running(1)?.iter().any(|it| it["compiled_fuel"].as_u64() > Some(1_000_000)));
    let periods = Load::during(&clients, &cluster, Duration::ZERO, |load| {
        let migrate = |to| {
            if to == 2 {
                machines::wait_until("the program is compiled", is_compiled)?;
            }
            let started = clock::now();
            operator::migrate(&cluster, 3, NAME, to)?;
            std::thread::sleep(AFTERMATH);
            load.wait_for_answers().map(|()| started..clock::now())
        };
        [2, 1].into_iter().cycle().take(migrations(args)).map(migrate).collect::<Result<Vec<_>>>()
    })?;
    let answers = answers_of(&clients[0]);
    let gaps = periods.iter().map(|it| longest_gap_ms(&answers, it)).collect();
    add_spread(figures, "mixed_gap", gaps, Some([20.0, 100.0]));
    Verdict::of(&clients, &[]).report(figures, "mixed", false);
    figures
        .add("mixed_damaged_chunks", clients::verify(&cluster, &clients[0])?.into(), "")
        .target(NONE);
    Ok(())
}

fn answers_of(client: &Client) -> Vec<Instant> {
    client.attempts().iter().filter(|it| it.result.is_ok()).map(|it| it.ended).collect()
}

/// Adds what the sources have measured.
fn add_reports(figures: &mut Figures, reports: &[Value]) {
    let column = |name: &str, unit: f64| -> Vec<f64> {
        reports.iter().filter_map(|report| Some(report[name].as_f64()? / unit)).collect()
    };
    add_spread(figures, "source_pause", column("pause_us", 1e3), None);
    add_spread(figures, "duration", column("duration_us", 1e3), None);
    for (name, samples, unit) in [
        ("rounds_p50", column("rounds", 1.0), ""),
        ("sent_p50_mib", column("sent_bytes", 1_048_576.0), "MiB"),
    ] {
        if !samples.is_empty() {
            figures.add(name, median(&samples), unit);
        }
    }
}

/// The longest time between two answers of which any part lies in the period.
fn longest_gap_ms(answers: &[Instant], period: &Range<Instant>) -> f64 {
    let first = answers.partition_point(|at| *at <= period.start).saturating_sub(1);
    let gaps = answers[first..].windows(2).take_while(|pair| pair[0] < period.end);
    gaps.map(|pair| pair[1] - pair[0]).max().unwrap_or_default().as_secs_f64() * 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_counts_in_full_for_each_period_that_it_touches() {
        let start = clock::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let answers = [0, 5, 6, 8, 15].map(at);
        let longest = |from, to| longest_gap_ms(&answers, &(at(from)..at(to)));
        assert_eq!(
            [longest(4, 7), longest(5, 8), longest(5, 9), longest(10, 11)],
            [5e3, 2e3, 7e3, 7e3]
        );
    }
}
