//! Export to a real collector under load, while a node is killed. The VM test `collector` runs the same
//! program.

use anyhow::Result;

use crate::figures::{Figures, Target};
use crate::{checkout, machines};

const FIGURES: [(&str, &str, Option<Target>); 6] = [
    ("export_requests_per_second", "/s", Some(Target::AtLeast(990.0))),
    ("export_spans_of_survivors", "", None),
    ("export_spans_arrived", "", None),
    ("export_spans_dropped", "", None),
    ("export_spans_unaccounted", "", Some(Target::AtMost(0.0))),
    ("export_spans_marked_missing", "", Some(Target::AtLeast(1.0))),
];

pub(super) fn measure(figures: &mut Figures, seconds: u32) -> Result<()> {
    eprintln!("exporting to a collector");
    machines::remove_all()?;
    let cluster = machines::prepare(machines::NAME, &Default::default())?;
    let words = ["collector", &cluster.port_base.to_string(), machines::NAME, &seconds.to_string()];
    let printed = checkout::script("tests/vm/clients/run", &words)?;
    figures.condition(
        "export",
        format!("3 nodes, all SETs sampled, {seconds} s, to rotel; a follower is killed halfway"),
    );
    figures.add_printed(&serde_json::from_str(&printed)?, &FIGURES)
}
