//! The service mesh: its speed compared with other proxies, and how it deals with failures and changes.

pub(super) mod backend;
mod balancing;
mod failures;
mod memory;
mod native;
pub(super) mod nodes;
mod propagation;
mod proxies;
mod restart;
mod throughput;

use super::figures::Figures;
use super::machines;
use launcher::cluster::process;
use launcher::{clock, interrupt};

/// Measurements that can run alone.
#[derive(Clone, Copy)]
pub struct Part {
    name: &'static str,
    measure: fn(&mut Figures, Effort) -> anyhow::Result<()>,
}

const PARTS: &[Part] = &[
    Part { name: "throughput", measure: throughput::measure },
    Part { name: "instructions", measure: throughput::count_instructions },
    Part { name: "memory", measure: memory::measure },
    Part { name: "native", measure: native::measure },
    Part { name: "balancing", measure: balancing::measure },
    Part { name: "failures", measure: failures::measure },
    Part { name: "restart", measure: restart::measure },
    Part { name: "propagation", measure: propagation::measure },
];

/// How thorough a run is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effort {
    Quick,
    Full,
}

impl Effort {
    fn choose<T>(self, quick: T, full: T) -> T {
        if self == Effort::Quick { quick } else { full }
    }
}

/// The part with this name.
///
/// # Errors
/// If there is none.
pub fn part(name: &str) -> Result<Part, lexopt::Error> {
    super::find_part(PARTS, |part| part.name, name)
}

/// The figures of these parts of `scripts/bench mesh`, or of all if none is named. A part that fails is noted
/// in the figures, and the others still run.
///
/// # Errors
/// After Ctrl-C, or if machines cannot be stopped.
pub fn measure(parts: &[Part], is_quick: bool) -> anyhow::Result<Figures> {
    let effort = if is_quick { Effort::Quick } else { Effort::Full };
    process::raise_file_limit()?;
    machines::measured(|figures| {
        for part in if parts.is_empty() { PARTS } else { parts } {
            machines::forget()?;
            let started = clock::now();
            let result = (part.measure)(figures, effort);
            interrupt::check()?;
            match result {
                Ok(()) => {
                    eprintln!("the part '{}' took {} s", part.name, started.elapsed().as_secs())
                }
                Err(error) => figures.fail(part.name, &error),
            }
        }
        Ok(())
    })
}
