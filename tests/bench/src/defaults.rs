//! `scripts/bench defaults`: what an unused cluster with the default sizes costs its host, compared with the
//! last release on small machines.

use std::os::unix::fs::MetadataExt;

use anyhow::Result;
use launcher::creation::Options;

use crate::compare::LAST_RELEASE;
use crate::counts::{Meter, emulated};
use crate::figures::{Figures, median, percentile};
use crate::machines::{self, Testbed};
use crate::{Arguments, checkout, meter};

/// A default cluster may cost this multiple of what the small one costs.
const RATIO_MAX: f64 = 1.1;

/// The costs of a cluster that has just booted.
struct Costs {
    instructions: f64,
    resident_mib: f64,
    disk_kib: f64,
}

/// All figures of `scripts/bench defaults`.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let other = args.against.clone().map_or_else(|| checkout::released_image(LAST_RELEASE), Ok)?;
    let boots = args.choose(1, 5);
    figures.condition(
        "defaults",
        format!(
            "3 nodes with the default sizes, and 3 of 64 MiB with {}; the fewest instructions of {boots} \
             boots; the median of the largest resident memory of a QEMU; the space that one disk takes",
            other.display()
        ),
    );
    let own = costs(boots, &emulated(&args.image()?), machines::prepare_as_user)?;
    let other = costs(boots, &emulated(&other), machines::prepare)?;
    for (prefix, costs) in [("", &own), ("other_", &other)] {
        figures.add(&format!("{prefix}instructions_per_boot"), costs.instructions, "");
        figures.add(&format!("{prefix}resident_idle_mib"), costs.resident_mib, "MiB");
        figures.add(&format!("{prefix}disk_used_kib"), costs.disk_kib, "KiB");
    }
    figures.add("boot_ratio", own.instructions / other.instructions, "").at_most(RATIO_MAX);
    figures.add("resident_ratio", own.resident_mib / other.resident_mib, "").at_most(RATIO_MAX);
    Ok(())
}

fn costs(
    boots: usize,
    options: &Options,
    prepare: fn(&str, &Options) -> Result<Testbed>,
) -> Result<Costs> {
    let (mut instructions, mut resident, mut disk) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..boots {
        machines::remove_all()?;
        let mut booted = Meter::start(prepare(machines::NAME, options)?)?;
        instructions.push(booted.read()?);
        resident.push(meter::largest_machine_mib(&booted.cluster.local)?);
        // Blocks have 512 bytes.
        disk.push(booted.cluster.disk(1).metadata()?.blocks() as f64 / 2.0);
    }
    Ok(Costs {
        instructions: percentile(&instructions, 0.0),
        resident_mib: median(&resident),
        disk_kib: median(&disk),
    })
}
