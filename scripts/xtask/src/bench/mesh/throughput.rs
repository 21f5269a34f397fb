//! Requests per second, added latency, and the cost of a request. The proxies run at the same time and take
//! turns, because the speed of a shared host changes from minute to minute.

use std::time::Duration;

use anyhow::Context;
use nix::unistd::Pid;

use super::Effort;
use super::backend::Backend;
use super::proxies::{self, Guest, Proxy};
use crate::bench::figures::Target::{AtLeast, AtMost};
use crate::bench::figures::{Figures, percentile};
use crate::bench::generator::{Generator, Pace, Tally};
use crate::bench::{instructions, meter};
use launcher::cluster::state::Description;
use launcher::cluster::up::{AccelOption, Options};

const CONNECTIONS: usize = 64;
/// Plenty. A node has its default.
const LINUX_MEMORY_MIB: u32 = 256;
const TURN: Duration = Duration::from_secs(1);

/// A proxy, and what was measured in each of its turns.
struct Contestant {
    name: &'static str,
    proxy: Proxy,
    generator: Generator,
    rates: Vec<f64>,
    /// Processor time of the host per request: for the machine, and for the switch and the gateway.
    machine_us: Vec<f64>,
    network_us: Vec<f64>,
}

impl Contestant {
    fn boot(guest: Guest, backend: u16) -> anyhow::Result<Contestant> {
        eprintln!("booting the guest with {}", guest.name());
        let memory_mib = (guest != Guest::Node).then_some(LINUX_MEMORY_MIB);
        let description = guest.prepare(Options { memory_mib, ..Options::default() }, backend)?;
        let proxy = Proxy::start(guest, &description, backend)?;
        let generator = proxy.connect(CONNECTIONS)?;
        let [rates, machine_us, network_us] = Default::default();
        Ok(Contestant { name: guest.name(), proxy, generator, rates, machine_us, network_us })
    }

    fn take_turn(&mut self) -> anyhow::Result<()> {
        let (machine, network) = (&[self.proxy.machine], &self.proxy.network);
        let before = (processor_us(machine)?, processor_us(network)?);
        let tally = saturate(&mut self.generator).context(self.name)?;
        self.rates.push(tally.per_second());
        self.machine_us.push((processor_us(machine)? - before.0) / tally.sent as f64);
        self.network_us.push((processor_us(network)? - before.1) / tally.sent as f64);
        Ok(())
    }
}

fn saturate(generator: &mut Generator) -> anyhow::Result<Tally> {
    generator.run(Pace::Closed, |tally| tally.elapsed < TURN)?.without_failures()
}

fn processor_us(processes: &[Pid]) -> anyhow::Result<f64> {
    processes.iter().map(|pid| Ok(meter::processor_time(*pid)?.as_secs_f64() * 1e6)).sum()
}

fn median(samples: &[f64]) -> f64 {
    percentile(&mut samples.to_vec(), 50.0)
}

pub(super) fn measure(figures: &mut Figures, effort: Effort) -> anyhow::Result<()> {
    proxies::provide_guests(figures, "proxies")?;
    let backend = Backend::start(0)?;
    let boot = |guest| Contestant::boot(guest, backend.port);
    let mut contestants = Guest::ALL.into_iter().map(boot).collect::<Result<Vec<_>, _>>()?;
    let mut direct = Generator::connect(backend.port, CONNECTIONS, "GET", "direct")?;
    let slowest = rates(figures, &mut contestants, effort.choose(1, 9))?;
    figures.add("direct_requests_per_second", saturate(&mut direct)?.per_second(), "1/s", None);
    latencies(figures, &mut contestants, &mut direct, (slowest / 2.0).ceil(), effort.choose(1, 7))
}

/// Returns the rate of the slowest proxy.
fn rates(
    figures: &mut Figures,
    contestants: &mut [Contestant],
    turns: usize,
) -> anyhow::Result<f64> {
    eprintln!("measuring requests per second");
    figures.condition(
        "throughput",
        format!(
            "{CONNECTIONS} keep-alive connections, GET, 1 KiB, one backend on the host; medians of {turns} \
             turns of 1 s after one to warm up; host processor time per request for the machine, and for \
             switch and gateway"
        ),
    );
    for contestant in &mut *contestants {
        saturate(&mut contestant.generator).context(contestant.name)?;
    }
    for turn in 0..turns {
        for place in 0..contestants.len() {
            contestants[(turn + place) % contestants.len()].take_turn()?;
        }
    }
    for Contestant { name, rates, machine_us, network_us, .. } in &*contestants {
        figures.add(&format!("{name}_requests_per_second"), median(rates), "1/s", None);
        figures.add(&format!("{name}_machine_per_request_us"), median(machine_us), "us", None);
        figures.add(&format!("{name}_network_per_request_us"), median(network_us), "us", None);
    }
    for Contestant { name, rates, .. } in &contestants[1..] {
        let ratios: Vec<_> =
            contestants[0].rates.iter().zip(rates).map(|(ours, theirs)| ours / theirs).collect();
        figures.add(&format!("requests_to_{name}_ratio"), median(&ratios), "", Some(AtLeast(1.5)));
    }
    Ok(contestants.iter().map(|it| median(&it.rates)).fold(f64::INFINITY, f64::min))
}

fn latencies(
    figures: &mut Figures,
    contestants: &mut [Contestant],
    direct: &mut Generator,
    rate: f64,
    turns: usize,
) -> anyhow::Result<()> {
    eprintln!("measuring latencies at {rate} requests per second");
    figures.condition(
        "latency",
        format!(
            "open loop, {rate} requests/s, from the time at which each was due; percentiles of all {} \
             requests in {turns} turns of 1 s, minus those of the direct path",
            rate * turns as f64
        ),
    );
    let mut paths: Vec<_> =
        contestants.iter_mut().map(|it| (it.name, &mut it.generator, Vec::new())).collect();
    paths.push(("direct", direct, Vec::new()));
    let count = paths.len();
    for place in (0..turns).flat_map(|turn| turn..turn + count) {
        let (name, generator, latencies_ms) = &mut paths[place % count];
        let tally = generator
            .run(Pace::Open(rate), |tally| (tally.sent as f64) < rate * TURN.as_secs_f64());
        latencies_ms.extend(tally.and_then(Tally::without_failures).context(*name)?.latencies_ms);
    }
    for percent in [50.0, 99.0] {
        let mut found: Vec<_> =
            paths.iter_mut().map(|(name, _, all)| (*name, percentile(all, percent))).collect();
        let (_, direct_ms) = found.pop().context("no direct path")?;
        figures.add(&format!("direct_p{percent}_ms"), direct_ms, "ms", None);
        let best_ms = found[1..].iter().map(|(_, ms)| ms - direct_ms).fold(f64::INFINITY, f64::min);
        for (place, (name, ms)) in found.into_iter().enumerate() {
            let target = (place == 0).then_some(AtMost((best_ms * 100.0).round() / 100.0));
            figures.add(&format!("{name}_added_p{percent}_ms"), ms - direct_ms, "ms", target);
        }
    }
    Ok(())
}

/// Boots a node whose clock counts instructions, which do not depend on the load on the host.
pub(super) fn count_instructions(figures: &mut Figures, effort: Effort) -> anyhow::Result<()> {
    const REQUESTS: usize = 2_000;
    eprintln!("counting instructions per request");
    let (backend, turns) = (Backend::start(0)?, effort.choose(1, 5));
    figures.condition(
        "instructions",
        format!(
            "while busy; {CONNECTIONS} connections, median of {turns} times {REQUESTS} requests"
        ),
    );
    let options = Options { accel: Some(AccelOption::Tcg), ..Options::default() };
    let description =
        Description { counts_instructions: true, ..Guest::Node.prepare(options, backend.port)? };
    let mut generator =
        Proxy::start(Guest::Node, &description, backend.port)?.connect(CONNECTIONS)?;
    let busy = || instructions::nanos(&description, "coterie_busy_seconds_total ");
    let count = |_| {
        let before = busy()?;
        generator.run(Pace::Closed, |tally| tally.sent < REQUESTS)?.without_failures()?;
        Ok((busy()? - before) / REQUESTS as f64)
    };
    let counts = (0..=turns).map(count).collect::<anyhow::Result<Vec<_>>>()?;
    // The first turn opens the connections.
    figures.add("node_instructions_per_request", median(&counts[1..]), "", None);
    Ok(())
}
