//! What happens to clusters in everyday use: the switch dies, ports change, the folder is deleted.

use std::fs;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::leftovers;

use super::World;

/// `up` and `down` get a cluster out of each of these states, and `status --check` tells whether it serves.
pub fn survived(world: &mut World) -> Result<()> {
    let mut cluster = world.boot(&["--nodes", "2"])?;
    cluster.write(1, "x", "1")?;
    cluster.run(&["status", "--check"])?;
    let log = cluster.run(&["logs", "1"])?;
    ensure!(log.lines().any(|line| line.contains("Z [")), "lines without dates: {log}");

    let machines = cluster.machines()?;
    kill_switch_and_supervisor(&cluster)?;
    let errors = cluster.fails(&["status", "--check"], &[])?;
    ensure!(errors.contains("does not serve"), "without a switch: {errors}");
    ensure!(errors.contains("supervisor"), "without a supervisor: {errors}");
    cluster.up(&[])?;
    ensure!(cluster.machines()? == machines, "'up' has restarted machines");
    cluster.expect(&[1, 2], "x", "1")?;

    cluster.control("pause", 1)?;
    cluster.prints(&["status"], &["node 1 is paused by a command"])?;
    cluster.up(&[])?;
    cluster.expect(&[1, 2], "x", "1")?;

    // These ports are free, because the cluster is running.
    let port_base = world.cluster()?.port_base;
    cluster
        .fails(&["up", "--port-base", &port_base.to_string()], &["before changing its ports"])?;
    cluster.run(&["down"])?;
    cluster.port_base = port_base;
    cluster.up(&[])?;
    cluster.expect(&[1, 2], "x", "1")?;

    fs::remove_dir_all(cluster.folder())?;
    let is_listed = || Ok::<_, anyhow::Error>(cluster.run(&["list"])?.contains(&cluster.name));
    ensure!(is_listed()?, "machines without a folder are not listed");
    cluster.run(&["down"])?;
    ensure!(!is_listed()?, "machines without a folder are still running");
    Ok(())
}

fn kill_switch_and_supervisor(cluster: &Cluster) -> Result<()> {
    let machines = cluster.machines()?;
    let mut others = leftovers::in_cluster(&cluster.name);
    others.retain(|pid| machines.iter().all(|(_, machine)| machine != pid));
    leftovers::kill_all(&others)
}
