//! `scripts/bench migrate`: what clients notice when containers move between virtual machines.

mod drain;
mod failures;
mod gaps;
mod operator;
mod verdict;
mod visitors;

use std::path::PathBuf;

use super::figures::{Figures, Target, percentile};
use super::{machines, wasm};
use launcher::{clock, image, interrupt};

/// The target of what must not happen.
const NONE: Option<Target> = Some(Target::AtMost(0.0));

/// What the command line asks for.
#[derive(Default)]
pub struct Options {
    /// The parts to run; all if there are none.
    pub parts: Vec<Part>,
    /// The number of migrations in each part that counts them.
    pub migrations: Option<std::num::NonZeroUsize>,
    /// The number of containers on the node that is drained.
    pub containers: Option<std::num::NonZeroU8>,
}

/// What all parts of a run share.
struct Setup {
    image: PathBuf,
    migrations: usize,
    containers: u8,
}

/// A part of the benchmark.
#[derive(Clone, Copy)]
pub struct Part {
    name: &'static str,
    measure: fn(&mut Figures, &Setup) -> anyhow::Result<()>,
}

const PARTS: [Part; 3] = [
    Part { name: "gaps", measure: gaps::measure },
    Part { name: "failures", measure: failures::measure },
    Part { name: "drain", measure: drain::measure },
];

/// The part with this name.
///
/// # Errors
/// If there is none.
pub fn part(name: &str) -> Result<Part, lexopt::Error> {
    super::find_part(&PARTS, |part| part.name, name)
}

/// The figures of `scripts/bench migrate`, for this image or else the ordinary one. A part that fails is
/// noted in the figures, and the others still run.
///
/// # Errors
/// If the programs cannot be built, after Ctrl-C, or if machines cannot be stopped.
pub fn measure(
    options: &Options,
    is_quick: bool,
    image: Option<PathBuf>,
) -> anyhow::Result<Figures> {
    wasm::build_guests()?;
    let (migrations, containers) = if is_quick { (40, 10) } else { (1_000, 50) };
    let setup = Setup {
        image: image.unwrap_or(image::root()?.join("target/coterie-node")),
        migrations: options.migrations.map_or(migrations, usize::from),
        containers: options.containers.map_or(containers, u8::from),
    };
    machines::measured(|figures| {
        for part in if options.parts.is_empty() { &PARTS[..] } else { &options.parts } {
            let started = clock::now();
            let result = (part.measure)(figures, &setup);
            interrupt::check()?;
            match result {
                Ok(()) => {
                    eprintln!("the part '{}' took {} s", part.name, started.elapsed().as_secs());
                }
                Err(error) => figures.fail(part.name, &error),
            }
        }
        Ok(())
    })
}

/// Adds the median, the 99th percentile and the maximum of times, if there are any.
fn add_spread(
    figures: &mut Figures,
    name: &str,
    mut samples_ms: Vec<f64>,
    targets_ms: Option<[f64; 2]>,
) {
    figures.add(&format!("{name}_samples"), samples_ms.len() as f64, "", None);
    if samples_ms.is_empty() {
        return;
    }
    for (place, (rank, percent)) in
        [("p50", 50.0), ("p99", 99.0), ("max", 100.0)].iter().enumerate()
    {
        let target = targets_ms.and_then(|it| it.get(place).copied()).map(Target::AtMost);
        figures.add(
            &format!("{name}_{rank}_ms"),
            percentile(&mut samples_ms, *percent),
            "ms",
            target,
        );
    }
}

/// Tells a person who waits how far a part has come.
fn show_progress(done: usize, all: usize) {
    if done.is_multiple_of(100) {
        eprintln!("... {done} of {all} migrations");
    }
}
