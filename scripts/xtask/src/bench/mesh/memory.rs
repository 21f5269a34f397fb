//! The smallest machine in which each proxy serves 1,000 connections. This counts everything that a guest
//! needs, and does not depend on how it accounts for its memory.

use super::Effort;
use super::backend::Backend;
use super::generator::Pace;
use super::proxies::{self, Guest, Proxy};
use crate::bench::figures::Figures;
use crate::bench::figures::Target::AtMost;
use crate::bench::{machines, meter};
use crate::cluster::up::Options;
use crate::interrupt;

const CONNECTIONS: usize = 1_000;
const REQUESTS: usize = 3 * CONNECTIONS;
/// The sizes that are tried, in MiB. `scripts/cluster` allows no smaller machine.
const SMALLEST_MIB: u32 = 48;
const LARGEST_MIB: u32 = 168;
const STEP_MIB: u32 = 8;

pub(super) fn measure(figures: &mut Figures, effort: Effort) -> anyhow::Result<()> {
    proxies::provide_guests(figures, "memory_of")?;
    let (smallest_mib, method) = effort.choose(
        (LARGEST_MIB, format!("only {LARGEST_MIB} MiB is tried for Linux")),
        (
            SMALLEST_MIB,
            format!("the smallest -m from {SMALLEST_MIB} MiB in steps of {STEP_MIB} that works"),
        ),
    );
    figures.condition(
        "memory",
        format!(
            "{method}: the guest boots and answers {REQUESTS} requests on {CONNECTIONS} connections, all \
             busy at once; Linux has its files in memory; resident is all of QEMU at that size"
        ),
    );
    let (backend, mut sizes_mib) = (Backend::start(0)?, Vec::new());
    for guest in Guest::ALL {
        let from_mib = if guest == Guest::Node { SMALLEST_MIB } else { smallest_mib };
        let (size_mib, resident_mib) = search(guest, from_mib, backend.port)?;
        figures.add(&format!("{}_memory_mib", guest.name()), size_mib.into(), "MiB", None);
        figures.add(&format!("{}_resident_mib", guest.name()), resident_mib, "MiB", None);
        sizes_mib.push(f64::from(size_mib));
    }
    let share = 100.0 * sizes_mib[0] / sizes_mib[1].min(sizes_mib[2]);
    figures.add("memory_of_linux_percent", share, "%", effort.choose(None, Some(AtMost(33.34))));
    Ok(())
}

/// Finds the smallest size that works by bisection. Returns it with the resident memory of the machine.
fn search(guest: Guest, from_mib: u32, backend: u16) -> anyhow::Result<(u32, f64)> {
    let sizes: Vec<_> = (from_mib..=LARGEST_MIB).step_by(STEP_MIB as usize).collect();
    let (mut open, mut smallest) = (&sizes[..], None);
    while !open.is_empty() {
        // A node is expected to need little.
        let place =
            if guest == Guest::Node && smallest.is_none() { 0 } else { (open.len() - 1) / 2 };
        let (name, size_mib) = (guest.name(), open[place]);
        let result = serve(guest, size_mib, backend);
        interrupt::check()?;
        match result {
            Ok(resident_mib) => {
                eprintln!("{name} works with {size_mib} MiB");
                (open, smallest) = (&open[..place], Some((size_mib, resident_mib)));
            }
            Err(error) => {
                eprintln!("{name} does not work with {size_mib} MiB: {error:#}");
                open = &open[place + 1..];
            }
        }
    }
    smallest.ok_or_else(|| anyhow::anyhow!("{} does not work with {LARGEST_MIB} MiB", guest.name()))
}

/// Returns the resident memory of the machine while the connections are open, in MiB.
fn serve(guest: Guest, size_mib: u32, backend: u16) -> anyhow::Result<f64> {
    machines::forget()?;
    let description =
        guest.prepare(Options { memory_mib: Some(size_mib), ..Options::default() }, backend)?;
    let proxy = Proxy::start(guest, &description, backend)?;
    let mut generator = proxy.connect(CONNECTIONS)?;
    generator
        .run(Pace::Closed, |tally| tally.sent < REQUESTS && tally.failures == 0)?
        .without_failures()?;
    meter::resident_mib(proxy.machine)
}
