//! Reads by lease, after the leader's machine was suspended without notice.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::resp;
use hostkit::clock;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::World;
use super::hypervisors::read_by_lease;

/// How long the leader is suspended: several election timeouts.
const SUSPENDED: Duration = Duration::from_secs(2);

/// A suspended process, which resumes on drop. The machine's clock continues, because QEMU reads the host's.
struct Suspended(Pid);

impl Suspended {
    fn new(process: Pid) -> Result<Suspended> {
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
pub fn leader_suspended(world: &mut World) -> Result<()> {
    let cluster = world.boot(&["--reads", "lease", "--append", "coterie.clock=continuous"])?;
    let leader = cluster.leader(None)?;
    let other = leader % 3 + 1;
    cluster.write(leader, "x", "old")?;
    cluster.expect(&[leader, other], "x", "old")?;
    ensure!(cluster.raft(leader)?["reads"] == "lease", "reads are not by lease");
    read_by_lease(&cluster, leader, "x", "old")?;
    // Commands that would stop the clock are refused.
    cluster.fails(&["pause", &leader.to_string()], &["by lease"])?;

    let mut connection = cluster.redis(leader)?;
    let suspended = Suspended::new(cluster.pid(leader)?)?;
    let since = clock::now();
    cluster.write(other, "x", "new")?;
    std::thread::sleep(SUSPENDED.saturating_sub(since.elapsed()));
    drop(suspended);
    let found = resp::get(&mut connection, "x")?;
    ensure!(found.as_deref() == Some("new"), "a stale read after the pause: {found:?}");
    let jumps = cluster.metric(leader, "coterie_time_jumps_total")?;
    ensure!(jumps > 0, "the machine has not noticed that it stood still");
    let new = cluster.leader(None)?;
    ensure!(new != leader, "nobody has taken over");
    cluster.wait_until_follows(leader, new)?;
    cluster.expect(&[1, 2, 3], "x", "new")
}
