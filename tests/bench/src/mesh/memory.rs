//! The smallest machine in which each proxy serves 1,000 connections. This counts everything that a guest
//! needs, and does not depend on how it accounts for its memory.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use harness::backend::Backend;
use harness::http::Pace;
use hostkit::interrupt;
use launcher::creation::Options;

use super::proxies::{self, Guest, Proxy, Upstream};
use crate::figures::Figures;
use crate::{Arguments, machines, meter};

const CONNECTIONS: usize = 1_000;
const REQUESTS: usize = 2 * CONNECTIONS;
/// The loads by name, the lighter one first.
const LOADS: [(&str, Pace); 2] = [("open", Pace::Limited(64)), ("busy", Pace::Closed)];
/// The sizes that are tried, in MiB. `scripts/cluster` allows no smaller machine.
const SMALLEST_MIB: u32 = 48;
const LARGEST_MIB: u32 = 168;

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    proxies::provide_guests(figures, "memory_of")?;
    let step_mib = args.choose(68, 4);
    figures.condition(
        "memory",
        format!(
            "the smallest -m, from {SMALLEST_MIB} MiB in steps of {step_mib}, with which the guest boots and \
             answers {REQUESTS} requests on {CONNECTIONS} connections: 64 at a time (open), or on all at \
             once (busy); Linux has its files in memory; resident is all of QEMU at that size"
        ),
    );
    let sizes_mib: Vec<_> = (SMALLEST_MIB..=LARGEST_MIB).step_by(step_mib).collect();
    let backend = Backend::fixed(0)?;
    let mut trials =
        Guest::ALL.map(|guest| Trials { guest, backend: backend.port, results: BTreeMap::new() });
    for (load, (load_name, _)) in LOADS.into_iter().enumerate() {
        let mut found_mib = Vec::new();
        for trials in &mut trials {
            let (size_mib, resident_mib) = trials.smallest(load, &sizes_mib)?;
            let name = format!("{}_{load_name}", trials.guest.name());
            figures.add(&format!("{name}_memory_mib"), size_mib.into(), "MiB");
            figures.add(&format!("{name}_resident_mib"), resident_mib, "MiB");
            found_mib.push(f64::from(size_mib));
        }
        let share = 100.0 * found_mib[0] / found_mib[1].min(found_mib[2]);
        figures.add(&format!("{load_name}_memory_of_linux_percent"), share, "%").at_most(33.34);
    }
    Ok(())
}

/// Boots a guest at most once with each size.
struct Trials {
    guest: Guest,
    backend: u16,
    /// By size: the resident memory of the machine after each of the [`LOADS`] that it has served, in MiB.
    results: BTreeMap<u32, Vec<f64>>,
}

impl Trials {
    /// Finds the smallest size that serves a load, by bisection. Returns it with the resident memory.
    fn smallest(&mut self, load: usize, mut sizes_mib: &[u32]) -> Result<(u32, f64)> {
        let mut smallest = None;
        while !sizes_mib.is_empty() {
            let middle = (sizes_mib.len() - 1) / 2;
            match self.result(sizes_mib[middle])?.get(load) {
                Some(resident_mib) => {
                    smallest = Some((sizes_mib[middle], *resident_mib));
                    sizes_mib = &sizes_mib[..middle];
                }
                None => sizes_mib = &sizes_mib[middle + 1..],
            }
        }
        smallest
            .with_context(|| format!("{} does not work with {LARGEST_MIB} MiB", self.guest.name()))
    }

    fn result(&mut self, size_mib: u32) -> Result<&[f64]> {
        if !self.results.contains_key(&size_mib) {
            let mut served = Vec::new();
            let failure = self.serve(size_mib, &mut served).err();
            interrupt::check()?;
            let end = failure.map_or_else(String::new, |error| format!(": {error:#}"));
            eprintln!(
                "{} with {size_mib} MiB serves {} of 2 loads{end}",
                self.guest.name(),
                served.len()
            );
            self.results.insert(size_mib, served);
        }
        Ok(&self.results[&size_mib])
    }

    fn serve(&self, size_mib: u32, resident_mib: &mut Vec<f64>) -> Result<()> {
        machines::remove_all()?;
        let options = Options { memory_mib: Some(size_mib), ..Options::default() };
        let proxy = Proxy::start(
            self.guest,
            &self.guest.prepare(options, self.backend)?,
            Upstream::Http(self.backend),
        )?;
        let mut generator = proxy.connect(CONNECTIONS)?;
        for (_, pace) in LOADS {
            generator
                .run(pace, |tally| tally.sent < REQUESTS && tally.failures == 0)?
                .without_failures()?;
            resident_mib.push(meter::resident_mib(proxy.machine)?);
        }
        Ok(())
    }
}
