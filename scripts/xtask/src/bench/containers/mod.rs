//! `scripts/bench containers`: programs of `tests/guests` as containers in virtual machines.

mod isolation;
mod many;
pub(super) mod programs;
pub(super) mod rig;
mod serving;

use std::path::{Path, PathBuf};

use super::figures::Figures;
use super::wasm::builds::{Build, Variant};
use super::{machines, wasm};
use launcher::{clock, image, interrupt};

/// The size of the last image without containers.
const IMAGE_BEFORE_BYTES: f64 = 2_967_568.0;

/// What all parts of a run share.
struct Setup {
    image: PathBuf,
    /// The same runtime on the host.
    native: Build,
    is_quick: bool,
}

impl Setup {
    fn choose<T>(&self, quick: T, full: T) -> T {
        if self.is_quick { quick } else { full }
    }
}

type Measure = fn(&mut Figures, &Setup) -> anyhow::Result<()>;

const PARTS: [(&str, Measure); 6] = [
    ("start", serving::measure_start),
    ("requests", serving::measure_requests),
    ("takeover", serving::measure_takeover),
    ("isolation", isolation::measure),
    ("many", many::measure),
    ("programs", programs::measure),
];

/// All figures of `scripts/bench containers`, for this image or else the ordinary one. A part that fails is
/// noted in the figures, and the others still run.
///
/// # Errors
/// If the programs cannot be built, after Ctrl-C, or if machines cannot be stopped.
pub fn measure(is_quick: bool, image: Option<PathBuf>) -> anyhow::Result<Figures> {
    wasm::build_guests()?;
    let image = image.unwrap_or(image::root()?.join("target/coterie-node"));
    let setup = Setup { image, native: Build::of(Variant::Own)?, is_quick };
    machines::measured(|figures| {
        measure_size(figures, &setup.image)?;
        for (name, measure) in PARTS {
            let started = clock::now();
            let result = measure(figures, &setup);
            interrupt::check()?;
            match result {
                Ok(()) => eprintln!("the part '{name}' took {} s", started.elapsed().as_secs()),
                Err(error) => figures.fail(name, &error),
            }
        }
        Ok(())
    })
}

fn measure_size(figures: &mut Figures, image: &Path) -> anyhow::Result<()> {
    let bytes = std::fs::metadata(image)?.len() as f64;
    figures.condition(
        "image",
        format!("{}, compared with {IMAGE_BEFORE_BYTES} bytes before containers", image.display()),
    );
    figures.add("image_bytes", bytes, "bytes", None);
    let more_kib = (bytes - IMAGE_BEFORE_BYTES) / 1_024.0;
    figures.add("image_more_kib", more_kib, "KiB", None);
    Ok(())
}
