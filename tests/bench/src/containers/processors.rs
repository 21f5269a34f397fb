//! One node with several processors, in turns with the same image on one.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::http::{Generator, Pace};
use harness::{program, resp, threads, wait};
use hostkit::{clock, image};
use launcher::creation::Options;
use serde_json::json;

use crate::figures::{Figures, median, percentile};
use crate::machines::{self, Testbed, wait_until};
use crate::{Arguments, meter};

const CONNECTIONS: usize = 16;
const WARM_UP: usize = 1_000;
const GO_SERVER: &str = "target/examples/go.wasm";
const WRITES: usize = 2_000;
const IDLE_FOR: Duration = Duration::from_secs(5);

pub(super) fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let turns = args.choose(1, 5);
    figures.condition(
        "processors",
        format!(
            "one node of 256 MiB, medians of {turns} turns, each with new machines; computing: two \
             replicas of zlib until both end; serving: {CONNECTIONS} clients of two replicas of \
             the example in Go, after {WARM_UP} requests; writing: p99 of {WRITES} SETs of one client on \
             two processors, beside a replica that spins, and beside a thread of the host that does; \
             idle: the machine for {IDLE_FOR:?}"
        ),
    );
    build_go_server()?;
    let mut samples: [Vec<f64>; 4] = Default::default();
    for _ in 0..turns {
        let one = boot(args, 1)?;
        let (idle_one, computing_one, serving_one) =
            (idle(&one)?, computing(&one)?, serving(&one)?);
        let two = boot(args, 2)?;
        let (computing_two, serving_two, writing) =
            (computing(&two)?, serving(&two)?, writing(&two)?);
        let idle_eight = idle(&boot(args, 8)?)?;
        let ratios = [
            computing_one / computing_two,
            serving_two / serving_one,
            writing,
            idle_eight / idle_one,
        ];
        samples.iter_mut().zip(ratios).for_each(|(all, ratio)| all.push(ratio));
    }
    let [computing, serving, writing, idle] = samples.map(|all| median(&all));
    figures.add("computing_two_to_one", computing, "x").at_least(1.7);
    figures.add("serving_two_to_one", serving, "x").at_least(1.4);
    figures.add("write_p99_replica_to_host_thread", writing, "x").at_most(1.5);
    figures.add("idle_eight_to_one", idle, "x").at_most(1.1);
    Ok(())
}

fn build_go_server() -> Result<()> {
    let root = image::root()?;
    let mut go = Command::new(root.join("scripts/toolchains/run"));
    go.args(["go", "-C", "docs/examples/go", "build", "-o"]).arg(root.join(GO_SERVER));
    program::run(go.current_dir(root).envs([("GOOS", "wasip1"), ("GOARCH", "wasm")])).map(drop)
}

fn boot(args: &Arguments, cpus: u16) -> Result<Testbed> {
    machines::remove_all()?;
    let (nodes, memory_mib, image) = (Some(1), Some(256), Some(args.image()?));
    let options = Options { nodes, cpus: Some(cpus), memory_mib, image, ..Options::default() };
    machines::boot(machines::NAME, &options)
}

/// The processor time of the machine, in percent of a core.
fn idle(cluster: &Testbed) -> Result<f64> {
    wait::sleep(Duration::from_secs(2))?;
    meter::percent_of(&[cluster.pid(1)?], IDLE_FOR)
}

/// The seconds until two replicas have ended.
fn computing(cluster: &Testbed) -> Result<f64> {
    cluster.run_guest("zlib", "zlib", "--no-port --replicas 0")?;
    let job = json!({
        "image": "zlib", "replicas": 2, "ports": [], "restart": "never",
        "resources": { "cpu_millis": 400, "cpu_limit_millis": 0, "memory_bytes": 8 << 20 },
    });
    cluster.put_container("zlib", &job)?;
    wait_until("the programs start", || Ok(!cluster.running(1)?.is_empty()))?;
    let started = clock::now();
    // Frequent requests would keep the first processor busy.
    wait::poll("they end", Duration::from_secs(300), Duration::from_millis(50), || {
        Ok(cluster.running(1)?.is_empty())
    })?;
    let seconds = started.elapsed().as_secs_f64();
    ensure!(cluster.metric(1, "coterie_schedule_failures_total")? == 0, "a program has failed");
    Ok(seconds)
}

/// Requests per second.
fn serving(cluster: &Testbed) -> Result<f64> {
    cluster.run(&["run", GO_SERVER, "--replicas", "2"])?;
    wait_until("the server answers", || Ok(cluster.proxy(1, "go", "/")?.ok().is_ok()))?;
    let mut generator = Generator::connect(cluster.mesh_port(1), CONNECTIONS, "GET", "go")?;
    // The emulator translates code when it first runs.
    generator.run(Pace::Closed, |tally| tally.sent < WARM_UP)?.without_failures()?;
    let tally = generator.run(Pace::Closed, |tally| tally.elapsed < Duration::from_secs(5))?;
    Ok(tally.without_failures()?.per_second())
}

/// The latency of writes beside a replica that spins, divided by that beside a thread of the host.
fn writing(cluster: &Testbed) -> Result<f64> {
    let mut connection = cluster.redis(1)?;
    let mut p99 = || {
        let mut time = |_| {
            let started = clock::now();
            resp::set(&mut connection, "key", "value").map(|()| started.elapsed().as_secs_f64())
        };
        Ok(percentile(&(0..WRITES).map(&mut time).collect::<Result<Vec<_>>>()?, 99.0))
    };
    p99()?;
    let beside_thread = threads::while_busy(1, &mut p99)?;
    cluster.run_guest("faults", "spin", "--no-port -- spin")?;
    Ok(p99()? / beside_thread)
}
