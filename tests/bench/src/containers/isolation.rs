//! What the store's clients and the leader notice of programs that loop forever on every node.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{threads, wait};

use crate::figures::Figures;
use crate::machines::{self, Testbed};
use crate::{Arguments, steady};

const NODES: u16 = 3;
/// Together they ask for the whole processor of their node.
const REPLICAS_EACH: u16 = 4;

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let span = Duration::from_secs(args.choose(2, 10));
    figures.condition(
        "isolation",
        format!(
            "{} for {} s each; calm: no containers; host_spins: a thread of the host spins for each of the \
             {NODES} nodes; containers_spin: {REPLICAS_EACH} replicas spin on each node, and share all \
             of its processor; elections are candidacies",
            steady::describe(),
            span.as_secs()
        ),
    );
    let cluster = super::boot(&args.image()?, NODES, 64)?;
    let port = machines::leader_port(&cluster)?;
    // The emulator translates code when it first runs.
    steady::during(port, || wait::sleep(Duration::from_secs(1)))?;
    observe(figures, &cluster, "calm", || wait::sleep(span))?;
    observe(figures, &cluster, "host_spins", || spin_on_host(span))?;
    let (replicas, cpu) = (NODES * REPLICAS_EACH, 1_000 / REPLICAS_EACH);
    let options = format!("--no-port --replicas {replicas} --cpu {cpu} -- spin");
    cluster.run_guest("faults", "spin", &options)?;
    let before = fuel(&cluster)?;
    observe(figures, &cluster, "containers_spin", || wait::sleep(span))?;
    let after = fuel(&cluster)?;
    ensure!(
        before.iter().zip(&after).all(|(before, after)| before < after),
        "a replica has not run"
    );
    Ok(())
}

/// Adds the write latency and the elections during an event.
fn observe(
    figures: &mut Figures,
    cluster: &Testbed,
    name: &str,
    event: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let candidacies = || cluster.total("coterie_raft_candidacies_total");
    let before = candidacies()?;
    let ((), p99) = steady::during(machines::leader_port(cluster)?, event)?;
    figures.add(&format!("{name}_write_p99_ms"), p99, "ms");
    figures.add(&format!("{name}_elections"), candidacies()? - before, "").at_most(0.0);
    Ok(())
}

/// Busy machines also compete for the host's processors, which is not the fault of their containers.
fn spin_on_host(span: Duration) -> Result<()> {
    threads::while_busy(NODES.into(), || wait::sleep(span))
}

/// The fuel that each replica has used.
fn fuel(cluster: &Testbed) -> Result<Vec<u64>> {
    let mut fuel = Vec::new();
    for node in 1..=NODES {
        let replicas = cluster.running(node)?;
        ensure!(
            replicas.len() == usize::from(REPLICAS_EACH),
            "node {node} runs {} replicas",
            replicas.len()
        );
        for replica in replicas {
            fuel.push(replica["fuel"].as_u64().context("a replica has no fuel")?);
        }
    }
    Ok(fuel)
}
