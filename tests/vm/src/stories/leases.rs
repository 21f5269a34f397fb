//! Reads by lease, after the leader's machine was suspended without notice.

use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cluster::Cluster;
use crate::stories::{Ending, World};
use crate::{client, clock};

/// How long the leader is suspended: several election timeouts.
const SUSPENDED: Duration = Duration::from_secs(2);
const BY_LEASE: &str = "coterie_raft_reads_total{by=\"lease\"}";

/// A suspended process, which resumes on drop. The machine's clock continues, because QEMU reads the host's.
struct Suspended(Pid);

impl Suspended {
    fn new(process: Pid) -> anyhow::Result<Suspended> {
        println!("process {process} is suspended");
        kill(process, Signal::SIGSTOP)?;
        Ok(Suspended(process))
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        // The process may have exited.
        let _ = kill(self.0, Signal::SIGCONT);
    }
}

/// A leader with a lease is suspended, and another node is elected. The first read after the old leader
/// resumes must not be stale.
pub fn leader_suspended(world: &mut World) -> anyhow::Result<Ending> {
    let cluster = world.boot(&["--reads", "lease", "--append", "coterie.clock=continuous"])?;
    let leader = cluster.leader(None)?;
    let other = leader % 3 + 1;
    cluster.write(leader, "x", "old")?;
    cluster.expect(&[leader, other], "x", "old")?;
    anyhow::ensure!(cluster.raft(leader)?["reads"] == "lease", "reads are not by lease");
    read_by_lease(&cluster, leader, "x", "old")?;
    // Commands that would stop the clock are refused.
    let refusal = cluster.run_in_vain(&["pause", &leader.to_string()])?;
    anyhow::ensure!(refusal.contains("by lease"), "'pause' is refused with '{refusal}'");

    let mut connection = cluster.redis(leader)?;
    let suspended = Suspended::new(machine_of(&cluster, leader)?)?;
    let since = clock::now();
    cluster.write(other, "x", "new")?;
    std::thread::sleep(SUSPENDED.saturating_sub(since.elapsed()));
    drop(suspended);
    let found = client::get(&mut connection, "x")?;
    anyhow::ensure!(found.as_deref() == Some("new"), "a stale read after the pause: {found:?}");
    let jumps = client::metric(cluster.http_port(leader), "coterie_time_jumps_total")?;
    anyhow::ensure!(jumps > 0, "the machine has not noticed that it stood still");
    let new = cluster.leader(None)?;
    anyhow::ensure!(new != leader, "nobody has taken over");
    cluster.wait_until_follows(leader, new)?;
    cluster.expect(&[1, 2, 3], "x", "new")?;
    Ok(Ending::Good)
}

/// Reads a value until the leader answers by lease, which it loses briefly at each tick of its witness.
pub fn read_by_lease(cluster: &Cluster, leader: u16, key: &str, value: &str) -> anyhow::Result<()> {
    let count = || client::metric(cluster.http_port(leader), BY_LEASE);
    let before = count()?;
    for _ in 0..20 {
        cluster.expect(&[leader], key, value)?;
        if count()? > before {
            return Ok(());
        }
    }
    anyhow::bail!("no read was answered by lease")
}

/// The process of a node's machine.
pub fn machine_of(cluster: &Cluster, node: u16) -> anyhow::Result<Pid> {
    let machines = cluster.machines()?;
    let found = machines.iter().find(|(id, _)| *id == node);
    Ok(found.context("its machine does not run")?.1)
}
