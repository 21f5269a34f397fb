//! What the store's clients and the leader notice of programs that loop forever on every node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};

use super::Setup;
use super::rig::Rig;
use crate::bench::figures::{Figures, Target};
use crate::bench::{machines, steady};
use launcher::interrupt;

const NODES: u16 = 3;
/// Together they ask for the whole processor of their node.
const REPLICAS_EACH: u16 = 4;

pub(super) fn measure(figures: &mut Figures, setup: &Setup) -> anyhow::Result<()> {
    let span = Duration::from_secs(setup.choose(2, 10));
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
    let rig = Rig::boot(setup, NODES, 64)?;
    let port = machines::leader_port(&rig.description)?;
    // The emulator translates code when it first runs.
    steady::during(port, || pause(Duration::from_secs(1)))?;
    observe(figures, &rig, "calm", || pause(span))?;
    observe(figures, &rig, "host_spins", || spin_on_host(span))?;
    let (replicas, cpu) =
        ((NODES * REPLICAS_EACH).to_string(), (1_000 / REPLICAS_EACH).to_string());
    rig.run(
        "faults",
        "spin",
        &["--no-port", "--replicas", &replicas, "--cpu", &cpu, "--", "spin"],
    )?;
    let before = fuel(&rig)?;
    observe(figures, &rig, "containers_spin", || pause(span))?;
    let after = fuel(&rig)?;
    ensure!(
        before.iter().zip(&after).all(|(before, after)| before < after),
        "a replica has not run"
    );
    Ok(())
}

/// Adds the write latency and the elections during an event.
fn observe(
    figures: &mut Figures,
    rig: &Rig,
    name: &str,
    event: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let candidacies = || rig.total("coterie_raft_candidacies_total");
    let before = candidacies()?;
    let ((), p99) = steady::during(machines::leader_port(&rig.description)?, event)?;
    figures.add(&format!("{name}_write_p99_ms"), p99, "ms", None);
    figures.add(
        &format!("{name}_elections"),
        candidacies()? - before,
        "",
        Some(Target::AtMost(0.0)),
    );
    Ok(())
}

fn pause(span: Duration) -> anyhow::Result<()> {
    std::thread::sleep(span);
    interrupt::check()
}

/// Busy machines also compete for the host's processors, which is not the fault of their containers.
fn spin_on_host(span: Duration) -> anyhow::Result<()> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..NODES {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let result = pause(span);
        is_over.store(true, Ordering::Relaxed);
        result
    })
}

/// The fuel that each replica has used.
fn fuel(rig: &Rig) -> anyhow::Result<Vec<u64>> {
    let mut fuel = Vec::new();
    for node in 1..=NODES {
        let replicas = rig.running(node)?;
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
