//! Containers and TLS on nodes with several processors.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::encrypted::User;
use harness::qmp;
use harness::{Cluster, TIMEOUT, threads, wait};
use hostkit::clock;
use serde_json::json;

use super::{ensure_no_restart, expect_answer, worker};
use crate::suite::migration::{Stream, WITHIN, nodes_of};
use crate::suite::{NODES, World, require_guests};

/// The seconds for which each of so many processors has worked.
fn busy(cluster: &Cluster, node: u16, processors: u64) -> Result<Vec<f64>> {
    let found = cluster.metric(node, "coterie_processors")?;
    ensure!(found == processors, "node {node} uses {found} processors instead of {processors}");
    let name = |number| format!("coterie_processor_busy_seconds_total{{processor=\"{number}\"}}");
    (0..processors).map(|number| cluster.sample(node, &name(number))).collect()
}

/// The number of jobs that the first worker of a node has returned.
fn jobs(cluster: &Cluster, node: u16) -> Result<u64> {
    let count = cluster.json(node, "/v1/processors")?["processors"][1]["jobs"].as_u64();
    count.context("the node has no worker")
}

/// A node with two processors takes twice the requests, and does all for a program that a worker has.
pub fn run_containers(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--nodes", "1", "--cpus", "2"])?;
    cluster.run(&worker("web", "--replicas 0"))?;
    ensure!(jobs(cluster, 1)? > 0, "the first processor has translated the upload");
    cluster.run(&["scale", "web", "1"])?;
    cluster.run(&worker("compute", "--no-port --replicas 2 --cpu 900 compute"))?;
    wait::until("the worker computes", WITHIN, || Ok(busy(cluster, 1, 2)?[1] > 1.0))?;
    for count in 1..=50 {
        expect_answer(cluster, "web", "/count", &count.to_string())?;
        expect_answer(cluster, "web", "/store", "stored")?;
    }
    for replica in ["compute/1", "compute/2"] {
        let snapshot = cluster.run_json(&["snapshot", replica])?;
        ensure!(snapshot["verified"] == true && snapshot["fuel"].as_u64() > Some(0), "{snapshot}");
    }
    ensure_no_restart(cluster, "compute")?;
    for (command, field) in [("netio status", "busy_ms"), ("schedule nodes", "containers_ms")] {
        let shown = cluster.shell_json(1, command)?["processors"].take();
        ensure!(shown[1][field].as_u64() > Some(900) && shown[2].is_null(), "{command}: {shown}");
    }
    cluster.run(&["rm", "compute"])?;
    wait::until("the worker rests", WITHIN, || {
        let before = busy(cluster, 1, 2)?[1];
        wait::sleep(Duration::from_millis(300))?;
        Ok(busy(cluster, 1, 2)?[1] <= before)
    })
}

/// Each of seven workers does a tenth of the work of 16 replicas, or more.
pub fn share_work(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--nodes", "1", "--cpus", "8", "--memory", "128"])?;
    cluster.run(&worker("compute", "--no-port --replicas 16 --cpu 500 --cpu-limit 0 compute"))?;
    let before = busy(cluster, 1, 8)?;
    wait::sleep(Duration::from_secs(15))?;
    let times: Vec<f64> = busy(cluster, 1, 8)?.iter().zip(before).map(|(a, b)| a - b).collect();
    let shares: Vec<f64> = times.iter().map(|time| time / times.iter().sum::<f64>()).collect();
    println!("the processors have these shares of the work: {shares:.3?}");
    ensure!(shares[1..].iter().all(|share| *share >= 0.1), "the shares are {shares:.3?}");
    ensure_no_restart(cluster, "compute")
}

/// While the leader's worker stands still with one program, the leader leads, stores and serves another.
pub fn stall(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--cpus", "2"])?;
    let leader = cluster.leader(None)?;
    for (name, options) in [("web", ""), ("compute", "--no-port compute")] {
        cluster.run(&worker(name, options))?;
        if nodes_of(cluster, 1, name)? != [leader] {
            cluster.run(&["migrate", name, "--to", &leader.to_string()])?;
        }
    }
    expect_answer(cluster, "web", "/store", "stored")?;
    wait::until("the worker computes", WITHIN, || Ok(busy(cluster, leader, 2)?[1] > 1.0))?;
    let term = cluster.raft(leader)?["term"].take();
    let stalled = qmp::Debugger::attach(cluster, leader)?.with_first_processor_alone(|| {
        let (before, started) = (jobs(cluster, leader)?, clock::now());
        while started.elapsed() < Duration::from_secs(5) {
            expect_answer(cluster, "web", "/store", "stored")?;
        }
        ensure!(jobs(cluster, leader)? == before, "the worker has not stood still");
        Ok(before)
    })?;
    wait::until("the worker goes on", WITHIN, || Ok(jobs(cluster, leader)? > stalled + 10))?;
    ensure!(cluster.raft(leader)?["term"] == term, "there was an election");
    ["web", "compute"].into_iter().try_for_each(|name| ensure_no_restart(cluster, name))
}

/// A program moves between nodes with one and two processors on a busy host. Nobody is elected, and its
/// connection lasts.
pub fn migrate(world: &mut World) -> Result<()> {
    require_guests()?;
    let seconds = world.soak(40, 300);
    let options = ["--cpus", "2", "--memory", "128", "--append", "3:coterie.processors=1"];
    let cluster = &world.boot(&options)?;
    cluster.run_guest("churn", "web", "--replicas 0")?;
    let resources = json!({ "cpu_millis": 500, "memory_bytes": 8 << 20 });
    let web = json!({ "image": "web", "arguments": ["2048", "20"], "resources": resources });
    cluster.put_container("web", &web)?;
    let mut home = nodes_of(cluster, 1, "web")?[0];
    let mut stream = Stream::open(cluster, 1, "web")?;
    let (term, started) = (cluster.raft(1)?["term"].take(), clock::now());
    let mut moves = 0;
    threads::while_busy(2, || {
        while started.elapsed().as_secs() < seconds || moves < NODES.len() {
            (0..5).try_for_each(|_| stream.ask_around(|| Ok(())))?;
            home = home % 3 + 1;
            moves += 1;
            let moved =
                stream.ask_around(|| cluster.run(&["migrate", "web", "--to", &home.to_string()]));
            moved.with_context(|| format!("migration {moves}, to node {home}"))?;
        }
        Ok(())
    })?;
    println!("{moves} migrations");
    ensure!(cluster.raft(1)?["term"] == term, "there was an election");
    ensure!(
        busy(cluster, 1, 2)?[1] > 0.0 && busy(cluster, 2, 2)?[1] > 0.0,
        "a worker has not worked"
    );
    busy(cluster, 3, 1)?;
    ensure_no_restart(cluster, "web")
}

/// When 200 clients connect with TLS, a second processor leaves the first one at most 40 % of its work.
pub fn shake_hands(world: &mut World) -> Result<()> {
    let cluster = &world.boot(&["--nodes", "1", "--cpus", "1"])?;
    let folder = cluster.folder().join("crowd");
    cluster.run(&["user", "add", "crowd", "--keys", "*", "--output", &folder.to_string_lossy()])?;
    let user = User::read(&folder)?;
    let connect = |_| user.connect(cluster.resp_port(1), 3 * TIMEOUT)?.call("PING");
    // The least of three, because the emulator translates code when it first runs.
    let cost = || {
        (0..3).try_fold(f64::INFINITY, |least, _| {
            let before = qmp::first_processor_time(cluster, 1)?;
            threads::map(0..200, connect)?;
            anyhow::Ok(least.min((qmp::first_processor_time(cluster, 1)? - before).as_secs_f64()))
        })
    };
    let alone = cost()?;
    cluster.run(&["down"])?;
    cluster.up(&["--cpus", "2"])?;
    let with_worker = cost()?;
    println!(
        "the first processor works for {alone:.3} s alone, and for {with_worker:.3} s beside a worker"
    );
    ensure!(
        with_worker <= 0.4 * alone,
        "it has {with_worker:.3} s of work instead of {alone:.3} s"
    );
    Ok(())
}
