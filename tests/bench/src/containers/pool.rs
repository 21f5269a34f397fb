//! What a pool of instances costs: a small Rust component gets many requests that wait.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::threads;
use hostkit::clock;

use crate::figures::{Figures, median};
use crate::machines::Testbed;
use crate::{Arguments, checkout};

const REQUESTS: usize = 50;
const BUILD: &str = "cargo build -q --release --target wasm32-wasip2 --bin faults \
                     --manifest-path docs/examples/rust/Cargo.toml --target-dir target/examples";
const PROGRAM: &str = "target/examples/wasm32-wasip2/release/faults.wasm";

/// What parallel requests have added to a replica.
struct Wave {
    took: Duration,
    cpu_us: f64,
    memory_bytes: f64,
    instances: f64,
}

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let rounds = args.choose(1, 5);
    figures.condition(
        "pool",
        format!(
            "{REQUESTS} parallel requests that each wait 1 s, to one replica of the example `faults` \
             on 1 node of 64 MiB; a further instance costs what the first such wave takes more than the \
             second, including its start and all that it writes; medians of {rounds} replicas"
        ),
    );
    checkout::script("scripts/toolchains/run", &Vec::from_iter(BUILD.split_whitespace()))?;
    let cluster = &super::boot(&args.image()?, 1, 64)?;
    let mut samples = [const { Vec::new() }; 3];
    for round in 0..rounds {
        let name = format!("pool{round}");
        cluster.run(&["run", PROGRAM, "--name", &name, "--instances", &REQUESTS.to_string()])?;
        wave(cluster, &name, 1)?;
        let [first, second] = [wave(cluster, &name, REQUESTS)?, wave(cluster, &name, REQUESTS)?];
        ensure!(first.instances > 0.0, "the pool has not grown");
        samples[0].push(first.took.as_secs_f64());
        samples[1].push((first.cpu_us - second.cpu_us) / first.instances / 1_000.0);
        samples[2].push(first.memory_bytes / first.instances / 1_024.0);
        cluster.run(&["rm", &name])?;
    }
    figures.add("pool_wave_s", median(&samples[0]), "s");
    figures.add("pool_instance_ms", median(&samples[1]), "ms");
    figures.add("pool_instance_kib", median(&samples[2]), "KiB");
    Ok(())
}

fn wave(cluster: &Testbed, name: &str, requests: usize) -> Result<Wave> {
    let usage = || cluster.json(1, &format!("/v1/containers/{name}/usage"));
    let before = usage()?;
    let started = clock::now();
    threads::map(0..requests, |_| cluster.proxy(1, name, "/wait")?.ok())?;
    let took = started.elapsed();
    let after = usage()?;
    let growth = |field| {
        Ok::<_, anyhow::Error>(harness::number(&after, field)? - harness::number(&before, field)?)
    };
    Ok(Wave {
        took,
        cpu_us: growth("cpu_us")?,
        memory_bytes: growth("memory_bytes")?,
        instances: growth("instances")?,
    })
}
