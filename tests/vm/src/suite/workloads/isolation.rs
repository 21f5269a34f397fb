//! Servers on a host without spare processor time, and on a node without a majority.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Program, wait};
use hostkit::clock;
use serde_json::Value;

use super::{expect_answer, wait_for_output, worker};
use crate::suite::migration::WITHIN;
use crate::suite::{NODES, World, require_guests};

const BUSY_PROCESSES: usize = 12;

/// Twelve guests and twelve processes of the host only compute. Nothing restarts, and nobody is elected.
pub fn busy_host(world: &mut World) -> Result<()> {
    require_guests()?;
    let seconds =
        std::env::var("BUSY_SECONDS").map_or(Ok(world.soak(45, 300)), |text| text.parse())?;
    let cluster = &world.boot(&[])?;
    cluster.run(&worker("web", "--replicas 3"))?;
    let before = identities(cluster)?;
    cluster.run(&worker("compute", "--no-port --replicas 12 --cpu 200 compute"))?;

    let busy = (0..BUSY_PROCESSES).map(|_| busy_process()).collect::<Result<Vec<_>>>()?;
    let (started, mut slowest) = (clock::now(), Duration::ZERO);
    while started.elapsed().as_secs() < seconds {
        for node in NODES {
            let sent = clock::now();
            let reply = cluster.proxy(node, "web", "/").and_then(|reply| reply.ok());
            reply.with_context(|| format!("node {node} after {:?}", started.elapsed()))?;
            slowest = slowest.max(sent.elapsed());
        }
        wait::sleep(Duration::from_millis(250))?;
    }
    drop(busy);
    println!("the slowest request took {slowest:?}");

    let after = identities(cluster)?;
    ensure!(after == before, "a restart or an election: {before:?} has become {after:?}");
    let mut running = 0;
    for node in NODES {
        let status = cluster.json(node, "/v1/schedule")?;
        ensure!(status["failures"] == 0 && status["lapses"] == 0, "node {node}: {status}");
        running += cluster.running(node)?.len();
    }
    ensure!(running == 3 + 12, "{running} replicas run");
    Ok(())
}

/// Linux shares the processors among sessions, so each gets its own. The runner cannot find it there, so
/// it dies with the test.
fn busy_process() -> Result<Program> {
    let words = ["setpriv", "--pdeathsig", "KILL", "sh", "-c", "while :; do :; done"];
    Ok(Program(Command::new("setsid").args(words).spawn()?))
}

/// What changes with an election, or with a restart of the server.
fn identities(cluster: &Cluster) -> Result<Vec<Value>> {
    let status = cluster.container(1, "web")?;
    let replicas = status["replicas"].as_array().context("no replicas")?;
    let fields = replicas.iter().flat_map(|it| ["node", "restarts"].map(|name| it[name].clone()));
    let all: Vec<_> = fields.chain([cluster.raft(1)?["term"].take()]).collect();
    ensure!(all.iter().all(Value::is_number), "a field is missing in {status}");
    Ok(all)
}

/// Only a container that has asked for it serves without a majority. It cannot use the store meanwhile.
pub fn without_majority(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--append", "1:coterie.zone=edge"])?;
    cluster.run(&worker("kept", "--label zone=edge --without-majority keep-running"))?;
    cluster.run(&worker("usual", "--label zone=edge"))?;
    let mut count = 0;
    let mut goes_on = || {
        count += 1;
        expect_answer(cluster, "kept", "/count", &count.to_string())
    };
    for is_partition in [false, true] {
        expect_answer(cluster, "usual", "/count", "1")?;
        if is_partition {
            cluster.partition(1, &[2, 3])?;
        } else {
            cluster.control_each("kill", &[2, 3])?;
        }
        wait::poll("the other one stops", WITHIN, Duration::from_millis(200), || {
            goes_on()?;
            Ok(cluster.running(1)?.len() == 1)
        })?;
        expect_answer(cluster, "kept", "/store", "refused")?;
        if is_partition {
            wait::until("the majority gives the node up", WITHIN, || {
                Ok(cluster.container(2, "kept")?["containers"][0]["condition"] != "ready")
            })?;
            goes_on()?;
            cluster.run(&["heal"])?;
        } else {
            cluster.up(&[])?;
        }
        wait::retry("both work", WITHIN, || {
            expect_answer(cluster, "usual", "/", "")?;
            expect_answer(cluster, "kept", "/store", "stored")
        })?;
        goes_on()?;
        wait_for_output(cluster, &["ps"], "lost its")?;
        wait_for_output(cluster, &["logs", "usual"], "lost its")?;
    }
    Ok(())
}

/// Replicas share the processor by their requests, and use idle time up to their limits.
pub fn cpu_shares(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--append", "1:coterie.zone=edge"])?;
    let start = |name, options: &str| {
        cluster.run(&worker(name, &format!("--no-port --label zone=edge {options} compute")))
    };
    start("small", "")?;
    let alone = shares(cluster)?["small/1"];
    println!("a replica with the default settings gets {alone:.3} of the time");
    ensure!(alone >= 0.9, "it has got only {alone:.3} of the time");

    cluster.run(&["rm", "small"])?;
    start("one", "--cpu 100 --cpu-limit 0")?;
    start("three", "--cpu 300 --cpu-limit 0")?;
    let both = shares(cluster)?;
    let ratio = both["three/1"] / both["one/1"];
    println!("requests of 100 and 300 get shares of 1 : {ratio:.2}");
    ensure!((ratio / 3.0 - 1.0).abs() <= 0.15, "the shares are {both:?}");
    Ok(())
}

/// The part of the next seconds for which each replica of node 1 executes.
fn shares(cluster: &Cluster) -> Result<BTreeMap<String, f64>> {
    let times = || -> Result<BTreeMap<String, f64>> {
        let status = cluster.json(1, "/v1/schedule")?;
        let replicas = status["replicas"].as_array().context("no replicas")?;
        let time = |it: &Value| Some((it["replica"].as_str()?.into(), it["cpu_us"].as_f64()?));
        replicas.iter().map(|it| time(it).context("a replica has no processor time")).collect()
    };
    let (before, started) = (times()?, clock::now());
    wait::sleep(Duration::from_secs(5))?;
    let (after, elapsed_us) = (times()?, started.elapsed().as_micros() as f64);
    let share = |(name, time): (String, f64)| {
        let share = (after.get(&name)? - time) / elapsed_us;
        Some((name, share))
    };
    Ok(before.into_iter().filter_map(share).collect())
}
