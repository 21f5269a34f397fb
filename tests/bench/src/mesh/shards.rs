//! How shards spread the requests, and what they leave to the first processor.

use anyhow::Result;
use api::description::{Machine, Net};
use harness::backend::Backend;
use harness::shards::{CONNECTIONS, REQUESTS, SERVICE, Spread, first_processor_us};
use launcher::creation::Options;

use super::boot_with_service;
use crate::Arguments;
use crate::figures::{Figures, median};
use crate::machines::{self, Testbed};

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let turns = args.choose(1, 3);
    figures.condition(
        "shards",
        format!(
            "one node of 256 MiB, {CONNECTIONS} keep-alive connections, GET, 1 KiB, one backend on the \
             host; spread: two processors with two shards, {REQUESTS} requests, RSS only as root; first \
             processor: its time on the host per request, with five processors and four shards against one \
             processor, medians of {turns} turns with new machines"
        ),
    );
    let backend = Backend::fixed(0)?;
    let boot = |cpus, shards, options| -> Result<Testbed> {
        machines::remove_all()?;
        let (cpus, shards, image) = (Some(cpus), Some(shards), Some(args.image()?));
        let options =
            Options { nodes: Some(1), memory_mib: Some(256), cpus, shards, image, ..options };
        boot_with_service(&options, SERVICE, &backend)
    };
    let mut nics = vec![
        ("switch", Options::default()),
        ("one_queue", Options { machine: Some(Machine::Microvm), ..Options::default() }),
    ];
    if nix::unistd::geteuid().is_root() {
        nics.push(("rss", Options { net: Some(Net::Bridge), ..Options::default() }));
    }
    for (nic, options) in nics {
        let spread = Spread::measure(&*boot(2, 2, options)?)?;
        figures.add(&format!("{nic}_requests_of_worker"), 100.0 * spread.of_worker, "%");
        figures.add(&format!("{nic}_frames_disturbed"), spread.disturbed, "frames").at_most(0.0);
        let crossed = figures.add(&format!("{nic}_frames_crossed"), 100.0 * spread.crossed, "%");
        if spread.has_queue {
            crossed.at_most(1.0);
        }
    }
    let (mut alone, mut beside) = (Vec::new(), Vec::new());
    for _ in 0..turns {
        alone.push(first_processor_us(&*boot(1, 1, Options::default())?)?);
        beside.push(first_processor_us(&*boot(5, 4, Options::default())?)?);
    }
    let ratios = Vec::from_iter(beside.iter().zip(&alone).map(|(beside, alone)| beside / alone));
    figures.add("first_processor_alone", median(&alone), "us");
    figures.add("first_processor_beside_four_shards", median(&beside), "us");
    figures.add("first_processor_four_shards_to_none", median(&ratios), "x").at_most(0.2);
    Ok(())
}
