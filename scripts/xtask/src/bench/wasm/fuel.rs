//! What fuel limits and dirty flags cost: the runtime compared with copies that have neither.
//!
//! The bounds check of the code is also the check of the fuel, so there are two copies. The target applies to
//! both: the one without that check executes the fewest instructions, but is not always the faster one.

use std::process::Command;

use anyhow::ensure;

use super::PROGRAMS;
use super::builds::{Build, Variant};
use crate::bench::figures::{Figures, Target};

/// A cost of one program in the runtime itself, in the checked copy, and in the unchecked one.
type Costs = [f64; 3];

pub(super) fn measure(figures: &mut Figures, is_quick: bool) -> anyhow::Result<()> {
    let rounds = if is_quick { 1 } else { 9 };
    eprintln!("building the runtime with and without fuel");
    let builds =
        [Build::of(Variant::Own)?, Build::of(Variant::Checked)?, Build::of(Variant::Unchecked)?];
    figures.condition(
        "fuel",
        format!(
            "slices of 10,000 fuel, compared with a build without fuel, dirty flags and bounds checks of the \
             code; 'checked' compares with a build that keeps the bounds checks; best of {rounds} runs by \
             turns, geometric mean of the programs"
        ),
    );
    let mut times = Vec::new();
    for program in PROGRAMS {
        let costs = best_times(&builds, program, rounds)?;
        figures.add(
            &format!("{program}_fuel_and_dirty_percent"),
            more_percent(&[costs], 2),
            "%",
            None,
        );
        times.push(costs);
    }
    let target = Some(Target::AtMost(10.0));
    figures.add("fuel_and_dirty_percent", more_percent(&times, 2), "%", target);
    figures.add("fuel_and_dirty_checked_percent", more_percent(&times, 1), "%", target);
    if is_quick || Command::new("valgrind").arg("--version").output().is_err() {
        figures.condition(
            "instructions",
            "not counted: that needs valgrind, and a run without --quick",
        );
        return Ok(());
    }
    figures.condition("instructions", "counted by valgrind, including the translation");
    let count = |program| {
        let [own, checked, unchecked] = builds.each_ref().map(|it| it.count_instructions(program));
        Ok([own?, checked?, unchecked?])
    };
    let counts = PROGRAMS.into_iter().map(count).collect::<anyhow::Result<Vec<_>>>()?;
    let differ = |[own, checked, unchecked]: &Costs| *own > checked * 1.001 && checked > unchecked;
    ensure!(counts.iter().all(differ), "the copies do not save instructions: {counts:?}");
    figures.add("fuel_and_dirty_instructions_percent", more_percent(&counts, 2), "%", None);
    figures.add("fuel_and_dirty_checked_instructions_percent", more_percent(&counts, 1), "%", None);
    Ok(())
}

fn best_times(builds: &[Build; 3], program: &str, rounds: usize) -> anyhow::Result<Costs> {
    let (mut best, mut expected) = ([f64::INFINITY; 3], None);
    for _ in 0..rounds {
        for (build, best) in builds.iter().zip(&mut best) {
            let (seconds, output) = build.run(program)?;
            let expected = expected.get_or_insert_with(|| output.clone());
            ensure!(*expected == output, "the builds disagree about the output of {program}");
            *best = best.min(seconds);
        }
    }
    Ok(best)
}

/// How much more the runtime costs than the copy at this index, as a geometric mean.
fn more_percent(programs: &[Costs], copy: usize) -> f64 {
    let product: f64 = programs.iter().map(|costs| costs[0] / costs[copy]).product();
    100.0 * (product.powf(1.0 / programs.len() as f64) - 1.0)
}
