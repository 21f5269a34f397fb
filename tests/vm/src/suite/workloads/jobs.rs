//! Programs that end.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, wait};

use super::{wait_for_output, worker};
use crate::suite::migration::WITHIN;
use crate::suite::{World, require_guests};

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
