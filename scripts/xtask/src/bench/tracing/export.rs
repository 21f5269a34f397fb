//! Export to a real collector under load, while a node is killed. The VM test `collector` runs the same
//! program.

use std::process::{Command, Stdio};

use crate::bench::figures::{Figures, Target};
use crate::bench::machines;
use launcher::image;

const FIGURES: [(&str, &str, Option<Target>); 6] = [
    ("export_requests_per_second", "/s", Some(Target::AtLeast(990.0))),
    ("export_spans_of_survivors", "", None),
    ("export_spans_arrived", "", None),
    ("export_spans_dropped", "", None),
    ("export_spans_unaccounted", "", Some(Target::AtMost(0.0))),
    ("export_spans_marked_missing", "", Some(Target::AtLeast(1.0))),
];

pub(super) fn measure(figures: &mut Figures, seconds: u32) -> anyhow::Result<()> {
    eprintln!("exporting to a collector");
    machines::forget()?;
    let description = machines::prepare(machines::NAME, &Default::default())?;
    let output = Command::new(image::root()?.join("tests/vm/clients/run"))
        .args([
            "collector",
            &description.port_base.to_string(),
            machines::NAME,
            &seconds.to_string(),
        ])
        .stderr(Stdio::inherit())
        .output()?;
    anyhow::ensure!(
        output.status.success(),
        "the test with a collector failed ({})",
        output.status
    );
    figures.condition(
        "export",
        format!("3 nodes, all SETs sampled, {seconds} s, to rotel; a follower is killed halfway"),
    );
    figures.add_printed(&serde_json::from_slice(&output.stdout)?, &FIGURES)
}
