//! What happens to clusters in everyday use: the switch dies, ports change, the folder is deleted.

use std::fs;

use crate::cluster::Cluster;
use crate::leftovers;
use crate::stories::{Ending, World};

/// `up` and `down` get a cluster out of each of these states, and `status --check` tells whether it serves.
pub fn survived(world: &mut World) -> anyhow::Result<Ending> {
    let mut cluster = world.boot(&["--nodes", "2"])?;
    cluster.write(1, "x", "1")?;
    cluster.run(&["status", "--check"])?;
    let log = cluster.run(&["logs", "1"])?;
    anyhow::ensure!(log.lines().any(|line| line.contains("Z [")), "lines without dates: {log}");

    let machines = cluster.machines()?;
    kill_switch_and_supervisor(&cluster)?;
    let complaint = cluster.run_in_vain(&["status", "--check"])?;
    anyhow::ensure!(complaint.contains("does not serve"), "without a switch: {complaint}");
    anyhow::ensure!(complaint.contains("supervisor"), "without a supervisor: {complaint}");
    cluster.up(&[])?;
    anyhow::ensure!(cluster.machines()? == machines, "'up' has restarted machines");
    cluster.expect(&[1, 2], "x", "1")?;

    cluster.order("pause", 1)?;
    let status = cluster.run(&["status"])?;
    anyhow::ensure!(status.contains("node 1 is paused by a command"), "{status}");
    cluster.up(&[])?;
    cluster.expect(&[1, 2], "x", "1")?;

    // These ports are free, because the cluster is running.
    let port_base = world.cluster()?.port_base;
    let complaint = cluster.run_in_vain(&["up", "--port-base", &port_base.to_string()])?;
    anyhow::ensure!(complaint.contains("before changing its ports"), "{complaint}");
    cluster.run(&["down"])?;
    cluster.port_base = port_base;
    cluster.up(&[])?;
    cluster.expect(&[1, 2], "x", "1")?;

    fs::remove_dir_all(cluster.folder())?;
    let is_listed = || Ok::<_, anyhow::Error>(cluster.run(&["list"])?.contains(&cluster.name));
    anyhow::ensure!(is_listed()?, "machines without a folder are not listed");
    cluster.run(&["down"])?;
    anyhow::ensure!(!is_listed()?, "machines without a folder are still running");
    Ok(Ending::Good)
}

fn kill_switch_and_supervisor(cluster: &Cluster) -> anyhow::Result<()> {
    let machines = cluster.machines()?;
    let mut others = leftovers::in_cluster(&cluster.name);
    others.retain(|pid| machines.iter().all(|(_, machine)| machine != pid));
    leftovers::kill_all(&others)
}
