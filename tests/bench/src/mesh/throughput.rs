//! Requests per second, added latency, and the cost of a request. The proxies run at the same time and take
//! turns, because the speed of a shared host changes from minute to minute.

use std::time::Duration;

use anyhow::{Context, Result};
use harness::backend::Backend;
use harness::http::{Generator, Pace, Tally};
use launcher::cluster::up::{AccelOption, Options};
use nix::unistd::Pid;

use super::proxies::{self, Guest, Proxy};
use crate::figures::Target::AtMost;
use crate::figures::{Figures, median, percentile};
use crate::{Arguments, instructions, meter};

const CONNECTIONS: usize = 64;
/// Plenty. A node has its default.
const LINUX_MEMORY_MIB: u32 = 256;
const ROUND: Duration = Duration::from_secs(1);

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
    fn boot(guest: Guest, backend: u16) -> Result<Contestant> {
        eprintln!("booting the guest with {}", guest.name());
        let memory_mib = (guest != Guest::Node).then_some(LINUX_MEMORY_MIB);
        let cluster = guest.prepare(Options { memory_mib, ..Options::default() }, backend)?;
        let proxy = Proxy::start(guest, &cluster, backend)?;
        let generator = proxy.connect(CONNECTIONS)?;
        let [rates, machine_us, network_us] = Default::default();
        Ok(Contestant { name: guest.name(), proxy, generator, rates, machine_us, network_us })
    }

    fn take_turn(&mut self) -> Result<()> {
        let (machine, network) = (&[self.proxy.machine], &self.proxy.network);
        let before = (processor_us(machine)?, processor_us(network)?);
        let tally = saturate(&mut self.generator).context(self.name)?;
        self.rates.push(tally.per_second());
        self.machine_us.push((processor_us(machine)? - before.0) / tally.sent as f64);
        self.network_us.push((processor_us(network)? - before.1) / tally.sent as f64);
        Ok(())
    }
}

fn saturate(generator: &mut Generator) -> Result<Tally> {
    generator.run(Pace::Closed, |tally| tally.elapsed < ROUND)?.without_failures()
}

fn processor_us(processes: &[Pid]) -> Result<f64> {
    processes.iter().map(|pid| Ok(meter::processor_time(*pid)?.as_secs_f64() * 1e6)).sum()
}

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    proxies::provide_guests(figures, "proxies")?;
    let backend = Backend::fixed(0)?;
    let boot = |guest| Contestant::boot(guest, backend.port);
    let mut contestants = Guest::ALL.into_iter().map(boot).collect::<Result<Vec<_>, _>>()?;
    let mut direct = Generator::connect(backend.port, CONNECTIONS, "GET", "direct")?;
    let slowest = rates(figures, &mut contestants, args.choose(1, 9))?;
    figures.add("direct_requests_per_second", saturate(&mut direct)?.per_second(), "1/s");
    latencies(figures, &mut contestants, &mut direct, (slowest / 2.0).ceil(), args.choose(1, 7))
}

/// Returns the rate of the slowest proxy.
fn rates(figures: &mut Figures, contestants: &mut [Contestant], turns: usize) -> Result<f64> {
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
    for round in 0..turns {
        for index in 0..contestants.len() {
            contestants[(round + index) % contestants.len()].take_turn()?;
        }
    }
    for Contestant { name, rates, machine_us, network_us, .. } in &*contestants {
        figures.add(&format!("{name}_requests_per_second"), median(rates), "1/s");
        figures.add(&format!("{name}_machine_per_request_us"), median(machine_us), "us");
        figures.add(&format!("{name}_network_per_request_us"), median(network_us), "us");
    }
    for Contestant { name, rates, .. } in &contestants[1..] {
        let ratios: Vec<_> =
            contestants[0].rates.iter().zip(rates).map(|(ours, theirs)| ours / theirs).collect();
        figures.add(&format!("requests_to_{name}_ratio"), median(&ratios), "").at_least(1.5);
    }
    Ok(contestants.iter().map(|it| median(&it.rates)).fold(f64::INFINITY, f64::min))
}

fn latencies(
    figures: &mut Figures,
    contestants: &mut [Contestant],
    direct: &mut Generator,
    rate: f64,
    turns: usize,
) -> Result<()> {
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
    for index in (0..turns).flat_map(|round| round..round + count) {
        let (name, generator, latencies_ms) = &mut paths[index % count];
        let tally = generator
            .run(Pace::Open(rate), |tally| (tally.sent as f64) < rate * ROUND.as_secs_f64());
        latencies_ms.extend(tally.and_then(Tally::without_failures).context(*name)?.latencies_ms);
    }
    for percent in [50.0, 99.0] {
        let mut found: Vec<_> =
            paths.iter_mut().map(|(name, _, all)| (*name, percentile(all, percent))).collect();
        let (_, direct_ms) = found.pop().context("no direct path")?;
        figures.add(&format!("direct_p{percent}_ms"), direct_ms, "ms");
        let best_ms = found[1..].iter().map(|(_, ms)| ms - direct_ms).fold(f64::INFINITY, f64::min);
        for (index, (name, ms)) in found.into_iter().enumerate() {
            let target = (index == 0).then_some(AtMost((best_ms * 100.0).round() / 100.0));
            figures
                .add(&format!("{name}_added_p{percent}_ms"), ms - direct_ms, "ms")
                .target(target);
        }
    }
    Ok(())
}

/// Boots a node whose clock counts instructions, which do not depend on the load on the host.
pub(super) fn count_instructions(figures: &mut Figures, args: &Arguments) -> Result<()> {
    const REQUESTS: usize = 2_000;
    eprintln!("counting instructions per request");
    let (backend, turns) = (Backend::fixed(0)?, args.choose(1, 5));
    figures.condition(
        "instructions",
        format!(
            "while busy; {CONNECTIONS} connections, median of {turns} times {REQUESTS} requests"
        ),
    );
    let options = Options { accel: Some(AccelOption::Tcg), ..Options::default() };
    let mut cluster = Guest::Node.prepare(options, backend.port)?;
    cluster.description.counts_instructions = true;
    let mut generator = Proxy::start(Guest::Node, &cluster, backend.port)?.connect(CONNECTIONS)?;
    let busy = || instructions::nanos(&cluster, "coterie_busy_seconds_total");
    let count = |_| {
        let before = busy()?;
        generator.run(Pace::Closed, |tally| tally.sent < REQUESTS)?.without_failures()?;
        Ok((busy()? - before) / REQUESTS as f64)
    };
    let counts = (0..=turns).map(count).collect::<Result<Vec<_>>>()?;
    // The first turn opens the connections.
    figures.add("node_instructions_per_request", median(&counts[1..]), "");
    Ok(())
}
