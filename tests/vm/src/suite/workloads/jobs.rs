//! Programs that end.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, resp, wait};
use hostkit::clock;

use super::{wait_for_output, worker};
use crate::suite::migration::WITHIN;
use crate::suite::{NODES, World, require_guests};

/// A job runs once for each command, also if its node is drained. It has links and the usual files.
pub fn run_again(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    let job = worker("job", "--no-port --restart never --no-move job");
    // No node has joined the scheduler yet.
    cluster.warns(&[&job[..], &["--dry-run"]].concat(), &["no placement was tried"])?;
    ensure!(!cluster.run(&["images"])?.contains("job"), "the dry run has uploaded the image");
    for (words, runs) in [(&job[..], "()"), (&job, "()()"), (&["restart", "job"], "()()()")] {
        cluster.run(words)?;
        wait_for_end(cluster, runs)?;
    }

    cluster.write(1, "runs", "")?;
    cluster.write(1, "hold", "")?;
    cluster.run(&job)?;
    wait::retry("it has started", WITHIN, || cluster.expect(&[1], "runs", "("))?;
    drain_its_node(cluster).context("drain")?;

    cluster.run(&worker("links", "--no-port --restart never links"))?;
    wait_for_output(cluster, &["logs", "links"], "linked")
}

/// A job with a schedule starts once for each time, also while the leader fails and after a power failure.
pub fn follow_schedule(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    cluster.write(1, "runs", "")?;
    let job = |schedule| [&worker("job", "job")[..], &["--schedule", schedule]].concat();
    cluster.fails(&job("* * *"), &["expected MINUTE"])?;
    cluster.prints(&job("@yearly"), &["runs next at", "-01-01T00:00:00Z"])?;
    cluster.prints(&["ps"], &["scheduled", "NEXT RUN AT"])?;
    cluster.run(&["restart", "job"])?;
    wait_for_end(cluster, "()")?;

    let started = clock::now();
    cluster.run(&job("*/2 * * * * *"))?;
    for _ in 0..2 {
        wait_for_runs(cluster, 2)?;
        let leader = cluster.leader(None)?;
        cluster.control("kill", leader)?;
        wait::sleep(Duration::from_secs(3))?;
        cluster.control("start", leader)?;
    }
    cluster.control_each("kill", &NODES)?;
    cluster.up(&[])?;
    wait_for_runs(cluster, 2)?;
    cluster.run(&job("@yearly"))?;
    wait::until("the last run has ended", WITHIN, || {
        Ok(cluster.container(1, "job")?["containers"][0]["condition"] == "scheduled")
    })?;
    let runs = count_runs(cluster)?;
    let starts =
        resp::get(&mut cluster.redis(1)?, "runs")?.unwrap_or_default().matches('(').count() as u64;
    println!("{runs} runs and {starts} starts in {:?}", started.elapsed());
    // Each of the three failures may have struck between the start of a program and its first write.
    ensure!((runs - 3..=runs).contains(&starts), "{runs} runs have started {starts} programs");
    ensure!(runs <= 2 + started.elapsed().as_secs() / 2, "{runs} runs are too many");
    Ok(())
}

fn count_runs(cluster: &Cluster) -> Result<u64> {
    cluster.container(1, "job")?["containers"][0]["runs"].as_u64().context("it has no schedule")
}

fn wait_for_runs(cluster: &Cluster, further: u64) -> Result<()> {
    let before = wait::retry("the cluster serves", WITHIN, || count_runs(cluster))?;
    wait::until("it has run again", WITHIN, || Ok(count_runs(cluster)? >= before + further))
}

fn drain_its_node(cluster: &Cluster) -> Result<()> {
    let node = cluster.container(1, "job")?["replicas"][0]["node"].to_string();
    let mut drain = cluster.command(&["drain", &node]).spawn()?;
    wait::sleep(Duration::from_secs(2))?;
    ensure!(drain.try_wait()?.is_none(), "it has not waited for the job");
    redis::cmd("DEL").arg("hold").exec(&mut cluster.redis(1)?)?;
    ensure!(wait::exit("it ends", WITHIN, &mut drain)?.success(), "it has failed");
    wait_for_end(cluster, "()")
}

fn wait_for_end(cluster: &Cluster, runs: &str) -> Result<()> {
    wait::retry("the job has ended", WITHIN, || {
        cluster.expect(&[1], "runs", runs)?;
        let status = cluster.container(1, "job")?;
        ensure!(status["replicas"][0]["phase"] == "succeeded", "{status}");
        Ok(())
    })
}
