//! What is measured in one turn of an image.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::backend::Backend;
use harness::http::{Generator, Pace};
use harness::resp;
use hostkit::clock;
use launcher::creation::Options;

use super::Sample;
use crate::containers::programs;
use crate::figures::median;
use crate::machines::{self, NAME, Testbed};
use crate::{bft, checkout, load, meter};

/// Figures that share a cluster.
#[derive(Clone, Copy)]
pub struct Part {
    pub name: &'static str,
    pub(super) rounds: usize,
    pub(super) conditions: &'static str,
    pub(super) measure: fn(&Path) -> Result<Vec<Sample>>,
}

const fn part(
    name: &'static str,
    rounds: usize,
    measure: fn(&Path) -> Result<Vec<Sample>>,
    conditions: &'static str,
) -> Part {
    Part { name, rounds, conditions, measure }
}

pub const PARTS: [Part; 9] = [
    part(
        "store",
        5,
        store,
        "3 nodes; idle for 5 s; 16 bytes, 64 or 1 connections; 5 leaders killed",
    ),
    part("pipeline", 3, pipeline, "3 nodes; 2,000 pairs of SET and GET of 5 KB, sent at once"),
    part(
        "ledger",
        5,
        ledger,
        "4 nodes; 60 single entries without pauses; 20 batches of 100; 32 writers",
    ),
    part("mesh", 5, mesh, "3 nodes; 64 connections to one, GET, 1 KiB from the host"),
    part("tracing", 5, tracing, "3 nodes that sample every request; 64 connections"),
    part("containers", 3, containers, "1 node of 256 MiB; one run of each program"),
    part("network", 5, network, "1 node; 64 PINGs in flight on 8 connections; GETs of 256 KiB"),
    part("large", 3, large, "32 nodes; 'up' until all are healthy; idle for 10 s"),
    // On a shared host, the ledger's latency differs by half between two turns of the same image.
    part("consensus", 5, consensus, "32 nodes; 9 leaders killed; then 40 single entries"),
];

const CONNECTIONS: usize = 64;
/// QEMU translates code when it first runs.
const WARM_UP: Duration = Duration::from_secs(1);
const LOAD: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(120);

fn options(image: &Path, nodes: u16) -> Options {
    Options { nodes: Some(nodes), image: Some(image.into()), ..Options::default() }
}

fn idle_percent(cluster: &Testbed, seconds: u64) -> Result<f64> {
    // The work after a start takes longer with more nodes, and so does the measurement.
    std::thread::sleep(Duration::from_secs(seconds) / 2);
    meter::processor_percent(&cluster.local, Duration::from_secs(seconds))
}

fn writes(cluster: &Testbed, connections: usize) -> Result<load::Load> {
    let port = machines::leader_port(cluster)?;
    load::writes(port, connections, WARM_UP)?;
    let load = load::writes(port, connections, LOAD)?;
    ensure!(load.failed == 0, "{} writes failed", load.failed);
    Ok(load)
}

fn store(image: &Path) -> Result<Vec<Sample>> {
    let (cluster, start_s) = machines::timed_start_with(&options(image, 3))?;
    let idle = idle_percent(&cluster, 5)?;
    let (many, one) = (writes(&cluster, CONNECTIONS)?, writes(&cluster, 1)?);
    let memory = meter::largest_machine_mib(&cluster.local)?;
    let failovers = machines::failovers(&cluster, 5)?;
    Ok(vec![
        ("start_to_first_write_s", "s", start_s),
        ("idle_3_nodes_percent", "%", idle),
        ("sets_per_second", "1/s", many.per_second),
        ("one_client_set_p50_ms", "ms", median(&one.latencies_ms)),
        ("resident_loaded_mib", "MiB", memory),
        ("failover_p50_ms", "ms", median(&failovers.spans_ms)),
    ])
}

fn pipeline(image: &Path) -> Result<Vec<Sample>> {
    let cluster = machines::boot(NAME, &options(image, 3))?;
    let mut connection = resp::connect(machines::leader_port(&cluster)?, TIMEOUT)?;
    let values: Vec<_> = (0..2_000).map(|number| format!("{number:05}").repeat(1_000)).collect();
    let mut pipeline = redis::pipe();
    for (key, value) in values.iter().enumerate() {
        pipeline.set(key, value).ignore().get(key);
    }
    let started = clock::now();
    let read: Vec<String> = pipeline.query(&mut connection)?;
    let seconds = started.elapsed().as_secs_f64();
    ensure!(read == values, "the pipeline has read other values than it has written");
    Ok(vec![("pipeline_s", "s", seconds)])
}

fn ledger(image: &Path) -> Result<Vec<Sample>> {
    let cluster = machines::boot(NAME, &options(image, 4))?;
    let spans = bft::spans(&cluster, [2, 3, 4], 60)?;
    Ok(vec![
        ("ledger_p50_ms", "ms", median(&spans)),
        ("ledger_entries_per_second", "1/s", bft::rate(&cluster, 20)?),
        ("ledger_32_writers_per_second", "1/s", bft::rate_of_writers(&cluster, 60)?),
    ])
}

fn mesh(image: &Path) -> Result<Vec<Sample>> {
    let backend = Backend::fixed(0)?;
    let cluster = crate::mesh::boot_with_service(&options(image, 3), "web", &backend)?;
    let mut generator = Generator::connect(cluster.mesh_port(1), CONNECTIONS, "GET", "web")?;
    let mut run = |span| generator.run(Pace::Closed, |it| it.elapsed < span)?.without_failures();
    run(WARM_UP)?;
    Ok(vec![("mesh_requests_per_second", "1/s", run(LOAD)?.per_second())])
}

fn tracing(image: &Path) -> Result<Vec<Sample>> {
    let options = Options { trace: Some("100%".into()), ..options(image, 3) };
    let load = writes(&machines::boot(NAME, &options)?, CONNECTIONS)?;
    Ok(vec![("traced_sets_per_second", "1/s", load.per_second)])
}

fn containers(image: &Path) -> Result<Vec<Sample>> {
    checkout::build_guests()?;
    let cluster = crate::containers::boot(image, 1, 256)?;
    Ok(vec![
        ("integer_program_s", "s", programs::run(&cluster, "zlib")?.0),
        ("floating_point_program_s", "s", programs::run(&cluster, "orbits")?.0),
    ])
}

/// Other images come without a packet generator, so this measures the network stack of a node.
fn network(image: &Path) -> Result<Vec<Sample>> {
    const VALUE_BYTES: usize = 256 * 1024;
    let cluster = machines::boot(NAME, &options(image, 1))?;
    let mut connections = load::connect(cluster.resp_port(1), 8)?;
    redis::Cmd::set("large", vec![0_u8; VALUE_BYTES]).exec(&mut connections[0])?;
    let mut rate = |commands: usize, in_flight, command: redis::Cmd| {
        load::execute(&mut connections, commands / 4, in_flight, |_| command.clone())?;
        let started = clock::now();
        let executed = load::execute(&mut connections, commands, in_flight, |_| command.clone())?;
        anyhow::Ok(executed as f64 / started.elapsed().as_secs_f64())
    };
    let pings = rate(40_000, 8, redis::cmd("PING"))?;
    let megabytes = rate(160, 1, redis::Cmd::get("large"))? * VALUE_BYTES as f64 / 1e6;
    Ok(vec![("pings_per_second", "1/s", pings), ("download_mb_per_second", "MB/s", megabytes)])
}

fn large(image: &Path) -> Result<Vec<Sample>> {
    let started = clock::now();
    let cluster = machines::boot(NAME, &options(image, 32))?;
    machines::wait_until_healthy(&cluster)?;
    let up_s = started.elapsed().as_secs_f64();
    Ok(vec![
        ("up_32_nodes_s", "s", up_s),
        ("idle_32_nodes_percent", "%", idle_percent(&cluster, 10)?),
    ])
}

/// The limits for 32 nodes depend on the host, so only another image shows whether a miss is this one's.
fn consensus(image: &Path) -> Result<Vec<Sample>> {
    let cluster = machines::boot(NAME, &options(image, 32))?;
    machines::wait_until_healthy(&cluster)?;
    let failovers = machines::failovers(&cluster, 9)?;
    let spans = bft::spans(&cluster, [2, 3, 4], 40)?;
    let verified = cluster.total("coterie_bft_verified_total")?;
    let entries = cluster.sample::<f64>(2, "coterie_bft_executed")?;
    Ok(vec![
        ("election_32_p50_ms", "ms", median(&failovers.elections_ms)),
        ("failover_32_p50_ms", "ms", median(&failovers.spans_ms)),
        ("ledger_32_p50_ms", "ms", median(&spans)),
        ("ledger_32_checks_per_entry", "", verified / entries),
    ])
}
