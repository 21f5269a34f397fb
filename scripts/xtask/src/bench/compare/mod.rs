//! `scripts/bench compare`: the headline figures of all services, for two images.
//!
//! The images take turns, because the speed of a shared host changes from minute to minute. Only one cluster
//! runs at a time, and both are started by the launcher of this checkout.

mod parts;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use super::figures::{Comparison, Figures};
use super::machines;
use launcher::{image, interrupt};
use parts::PARTS;
pub use parts::Part;

/// The release that is compared with by default.
const LAST_RELEASE: &str = "2348381";

/// A figure of one turn: its name, its unit and its value.
type Sample = (&'static str, &'static str, f64);

/// The part with this name.
///
/// # Errors
/// If there is none.
pub fn part(name: &str) -> Result<Part, lexopt::Error> {
    super::find_part(&PARTS, |part| part.name, name)
}

/// Measures these parts, or all. A part that fails does not keep the others from running.
///
/// # Errors
/// If there is no image to compare with. All machines are stopped.
pub fn measure(
    parts: &[Part],
    is_quick: bool,
    own: PathBuf,
    other: Option<PathBuf>,
) -> anyhow::Result<Figures> {
    let other = other.map_or_else(last_release, Ok)?;
    machines::measured(|figures| {
        figures.condition("other image", other.file_name().unwrap_or_default().display());
        figures.condition("ratios", "this image to the other in each of n rounds: median, range");
        for part in if parts.is_empty() { &PARTS } else { parts } {
            let rounds = if is_quick { 1 } else { part.rounds };
            figures.condition(part.name, part.conditions);
            match take_turns(part, rounds, [&own, &other]) {
                Ok(comparisons) => comparisons.into_iter().for_each(|it| figures.compare(it)),
                Err(error) => figures.fail(part.name, &error),
            }
            interrupt::check()?;
        }
        Ok(())
    })
}

fn last_release() -> anyhow::Result<PathBuf> {
    let root = image::root()?;
    let mut command = Command::new(root.join("scripts/peers/release"));
    let status = command.arg(LAST_RELEASE).status().context("cannot run scripts/peers/release")?;
    ensure!(status.success(), "there is no image of the last release; name one with --against");
    Ok(root.join(format!("target/peers/coterie-{LAST_RELEASE}")))
}

/// The order changes with each round, so that a host that becomes slower favours neither image.
fn take_turns(part: &Part, rounds: usize, images: [&Path; 2]) -> anyhow::Result<Vec<Comparison>> {
    let mut comparisons = BTreeMap::new();
    for round in 0..rounds {
        for side in [round % 2, 1 - round % 2] {
            let whose = ["this image", "the other image"][side];
            eprintln!("{}: round {} of {rounds}, {whose}", part.name, round + 1);
            machines::forget()?;
            let samples = (part.measure)(images[side]).context(whose)?;
            for (position, (name, unit, value)) in samples.into_iter().enumerate() {
                let new = || Comparison { name, unit, samples: Default::default() };
                comparisons.entry(position).or_insert_with(new).samples[side].push(value);
            }
        }
    }
    Ok(comparisons.into_values().collect())
}
