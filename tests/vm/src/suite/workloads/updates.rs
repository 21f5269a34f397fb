//! Updates that fail, replicas that hang, and the commands that restart and scale a server.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use harness::traffic::Load;
use harness::{Cluster, tcp, wait};
use hostkit::clock;

use super::{expect_answer, wait_for_output, worker};
use crate::suite::migration::{WITHIN, nodes_of};
use crate::suite::{World, require_guests};

const ERROR: &str = "DATABASE is not set";

/// Clients notice neither bad updates, nor a restart, nor scaling.
pub fn cannot_hurt(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&[])?;
    cluster.run(&worker("web", "--replicas 2 --env VERSION=1"))?;
    let load = Load::run(cluster, "GET", "web", |load| {
        let steps: [(_, fn(&Cluster) -> _); _] = [
            ("a server that never accepts", never_accept),
            ("a program that exits", exit_at_once),
            ("scale and restart", scale_and_restart),
        ];
        steps.into_iter().try_for_each(|(name, step)| {
            load.note(name);
            step(cluster).and_then(|()| expect_answer(cluster, "web", "/", "1")).context(name)
        })
    })?;
    load.ensure_no_failure()?;
    cluster.prints(&worker("web", ""), &["replicas: 2 -> 1", "environment.VERSION"])?;
    expect_answer(cluster, "web", "/", "")
}

fn never_accept(cluster: &Cluster) -> Result<()> {
    cluster.fails(&worker("web", "--replicas 2 --deadline 3 hang"), &["did not accept"]).map(drop)
}

fn exit_at_once(cluster: &Cluster) -> Result<()> {
    let started = clock::now();
    cluster.fails(&worker("web", "--replicas 2 fail"), &["code 3", ERROR])?;
    ensure!(started.elapsed() < WITHIN, "the command has waited for the deadline");
    wait_for_replicas(cluster, 2)?;
    cluster.prints(&["logs", "web", "--previous"], &[ERROR])
}

fn scale_and_restart(cluster: &Cluster) -> Result<()> {
    cluster.run(&["scale", "web", "1"])?;
    wait_for_replicas(cluster, 1)?;
    expect_answer(cluster, "web", "/count", "1")?;
    cluster.run(&["restart", "web"])?;
    expect_answer(cluster, "web", "/count", "1")?;
    cluster.run(&["scale", "web", "2"])?;
    wait_for_replicas(cluster, 2)
}

fn wait_for_replicas(cluster: &Cluster, count: usize) -> Result<()> {
    wait::until(&format!("{count} replicas are left"), WITHIN, || {
        Ok(cluster.container(1, "web")?["replicas"].as_array().map(Vec::len) == Some(count))
    })
}

/// A replica that hangs is restarted by a command or by its checks, and `ps` and its log say why.
pub fn hangs(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--nodes", "1"])?;
    cluster.run(&worker("manual", ""))?;
    expect_answer(cluster, "manual", "/hang", "")?;
    is_not_shown_as_healthy(cluster, "manual")?;
    cluster.run(&["restart", "manual/1"])?;
    expect_restart(cluster, "manual", "restarted on request")?;

    for (name, check) in [("by-path", "--check-path /"), ("by-connection", "")] {
        cluster.run(&worker(name, &format!("--restart-after 2 {check}")))?;
        expect_answer(cluster, name, "/hang", "")?;
        expect_restart(cluster, name, "checks")?;
    }
    Ok(())
}

/// Without any check, one client that gets no answer is enough.
fn is_not_shown_as_healthy(cluster: &Cluster, name: &str) -> Result<()> {
    let phase =
        || Ok::<_, anyhow::Error>(cluster.container(1, name)?["replicas"][0]["phase"].clone());
    wait::until("it is healthy while no client waits", WITHIN, || Ok(phase()? == "healthy"))?;
    let mut client = tcp::connect(cluster.mesh_port(1), WITHIN)?;
    write!(client, "GET / HTTP/1.1\r\nHost: {name}\r\n\r\n")?;
    wait::until("it is not healthy", WITHIN, || Ok(phase()? == "running"))?;
    cluster.prints(&["logs", name], &["does not answer"])
}

fn expect_restart(cluster: &Cluster, name: &str, reason: &str) -> Result<()> {
    wait_for_output(cluster, &["logs", name], reason)?;
    wait::until("'ps' has the reason", WITHIN, || {
        Ok(cluster.run(&["ps"])?.lines().any(|line| line.contains(name) && line.contains(reason)))
    })?;
    nodes_of(cluster, 1, name)?;
    expect_answer(cluster, name, "/count", "1")
}
