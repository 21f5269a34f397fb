//! `scripts/bench sched`: how fast and how well containers are placed. All parts use the real state.

mod churn;
mod data;
mod gpus;
mod vectors;

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;

use super::figures::Figures;
use super::figures::Target::AtMost;
use super::{conditions, net};
use launcher::image::{self, Image};
use launcher::{clock, interrupt};

const PARTS: [&str; 6] = ["native", "guest", "packing", "gpus", "scale", "churn"];

/// The part with this name.
pub(super) fn part(word: &str) -> Result<&'static str, lexopt::Error> {
    super::find_part(&PARTS, |part| part, word)
}

/// The figures of these parts, or of all. `folder` has the public data.
///
/// # Errors
/// If the data cannot be read.
pub fn measure(parts: &[&str], folder: Option<&Path>, is_quick: bool) -> anyhow::Result<Figures> {
    let data = folder.map_or_else(|| Ok(data::generate()), data::read)?;
    let mut figures = Figures::default();
    conditions::note(&mut figures);
    figures.condition("data", data.credit());
    for part in PARTS.into_iter().filter(|part| parts.is_empty() || parts.contains(part)) {
        let result = match part {
            "native" | "guest" => latency(&mut figures, part),
            "packing" => vectors::measure(&mut figures, &data, is_quick),
            "gpus" => gpus::saturate(&mut figures, &data, is_quick),
            "scale" => gpus::scale(&mut figures, &data),
            _ => churn::measure(&mut figures, &data, is_quick),
        };
        if let Err(error) = result {
            figures.fail(part, &error);
        }
        interrupt::check()?;
    }
    Ok(figures)
}

fn latency(figures: &mut Figures, part: &str) -> anyhow::Result<()> {
    figures.condition(
        part,
        "1,024 decisions by best fit, each from the bare state; 64 nodes, 512 containers, 64 groups",
    );
    let ([p50, p99], target) = if part == "native" {
        let began = clock::now();
        let now = || base::Instant::from_nanos(began.elapsed().as_nanos() as u64);
        (pktgen::placement_cost::percentiles(&now), 50.0)
    } else {
        image::build(Image::Generator)?;
        interrupt::watch()?;
        let answer = net::ask_guest("place")?;
        let read = |name: &str| answer[name].as_u64().context("no result from the guest");
        ([read("placement_ns_p50")?, read("placement_ns_p99")?], 1_000.0)
    };
    figures.add(&format!("placement_{part}_p50_us"), p50 as f64 / 1e3, "µs", None);
    figures.add(&format!("placement_{part}_p99_us"), p99 as f64 / 1e3, "µs", Some(AtMost(target)));
    Ok(())
}

/// The processor time of this thread, which other programs on the host do not lengthen.
fn thread_time() -> Duration {
    let usage = getrusage(UsageWho::RUSAGE_THREAD).expect("a thread may ask about itself");
    Duration::from_micros((usage.user_time() + usage.system_time()).num_microseconds() as u64)
}

/// The results of `work` for `0..count` in that order, from two threads.
fn in_parallel(
    count: usize,
    work: &(dyn Fn(usize) -> anyhow::Result<f64> + Sync),
) -> anyhow::Result<Vec<f64>> {
    let checked = |number| interrupt::check().and_then(|()| work(number));
    let half =
        |first: usize| (first..count).step_by(2).map(checked).collect::<anyhow::Result<Vec<_>>>();
    let (even, odd) = std::thread::scope(|scope| {
        let odd = scope.spawn(|| half(1));
        (half(0), odd.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    });
    let halves = [even?, odd?];
    Ok((0..count).map(|number| halves[number % 2][number / 2]).collect())
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Names that sort as their numbers do.
fn name(number: usize) -> sched::Name {
    format!("c{number:06}").parse().expect("it is a valid name")
}
