//! `scripts/bench compare`: the headline figures of all services, for two images.
//!
//! The images take turns, because the speed of a shared host changes from minute to minute. Only one cluster
//! runs at a time, and both are started by the launcher of this checkout.

mod parts;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use hostkit::interrupt;

use crate::figures::{Comparison, Figures};
use crate::{Arguments, checkout, machines};
use parts::Part;

pub use parts::PARTS;

/// The release that is compared with by default.
pub(super) const LAST_RELEASE: &str = "0.3.0";

const SIDES: [&str; 2] = ["this image", "the other image"];

/// A figure of one turn: its name, its unit and its value.
type Sample = (&'static str, &'static str, f64);

/// Measures the selected parts. A part that fails does not keep the others from running.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let own = args.image()?;
    let other = args.against.clone().map_or_else(|| checkout::released_image(LAST_RELEASE), Ok)?;
    figures.condition("other image", other.file_name().unwrap_or_default().display());
    figures.condition("ratios", "this image to the other in each of n rounds: median, range");
    for part in PARTS.iter().filter(|part| args.selects(part.name)) {
        let rounds = args.choose(1, part.rounds);
        figures.condition(part.name, part.conditions);
        match take_turns(part, rounds, [&own, &other]) {
            Ok(comparisons) => comparisons.into_iter().for_each(|it| figures.compare(it)),
            Err(error) => figures.fail(part.name, &error),
        }
        interrupt::check()?;
    }
    Ok(())
}

/// The order changes with each round, so that a host that becomes slower favours neither image.
fn take_turns(part: &Part, rounds: usize, images: [&Path; 2]) -> Result<Vec<Comparison>> {
    let mut comparisons = BTreeMap::new();
    if rounds > 1 {
        // The first turn of an image pays for the host's cold caches and untouched memory.
        for (image, whose) in images.into_iter().zip(SIDES) {
            eprintln!("{}: warming up, {whose}", part.name);
            machines::remove_all()?;
            (part.measure)(image).context(whose)?;
        }
    }
    for round in 0..rounds {
        for side in [round % 2, 1 - round % 2] {
            let whose = SIDES[side];
            eprintln!("{}: round {} of {rounds}, {whose}", part.name, round + 1);
            machines::remove_all()?;
            let samples = (part.measure)(images[side]).context(whose)?;
            for (position, (name, unit, value)) in samples.into_iter().enumerate() {
                let new = || Comparison { name, unit, samples: Default::default() };
                comparisons.entry(position).or_insert_with(new).samples[side].push(value);
            }
        }
    }
    Ok(comparisons.into_values().collect())
}
