//! Short versions of `scripts/bench conditions`: no error, no loss, no election.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::backend::{Backend, Kind};
use harness::cluster::Condition;
use harness::workloads::{SERVICE, Workload};

use runner::World;

/// Every workload once, most of them under the condition that is hardest for it.
pub fn briefly(world: &mut World) -> Result<()> {
    use Workload::{LargeWrites, Ledger, Mesh, PubSub, Reads, SmallWrites, Watchers};
    let (cluster, _backend) = boot(world)?;
    let span = Duration::from_millis(300);
    run(&cluster, Condition::Quiet, &[PubSub, Watchers], span)?;
    run(&cluster, Condition::RoundTrip(40), &[LargeWrites], span)?;
    run(&cluster, Condition::RoundTrip(150), &[Reads, SmallWrites, Ledger, Mesh], span)
}

/// Every workload under every condition, with three nodes.
pub fn all(world: &mut World) -> Result<()> {
    use Condition::{BusyHost, Loss, Quiet, RoundTrip, SlowDisks};
    let (cluster, _backend) = boot(world)?;
    let workloads = Workload::ALL.map(|(_, workload)| workload);
    [Quiet, BusyHost, Loss, SlowDisks, RoundTrip(40), RoundTrip(150), RoundTrip(400)]
        .into_iter()
        .try_for_each(|condition| run(&cluster, condition, &workloads, Duration::from_secs(1)))
}

fn boot(world: &mut World) -> Result<(Cluster, Backend)> {
    let cluster = world.boot(&[])?;
    let backend = cluster.backend("only", 0, Kind::Fixed)?;
    cluster.mesh(1).register(SERVICE, "only", backend.port)?;
    Ok((cluster, backend))
}

fn run(
    cluster: &Cluster,
    condition: Condition,
    workloads: &[Workload],
    span: Duration,
) -> Result<()> {
    cluster.under(condition, 3, || {
        for workload in workloads {
            let outcome = workload.run(cluster, span)?;
            println!("{workload:?} under {condition:?}: {:.0} per second", outcome.per_second);
            ensure!(outcome.is_flawless(), "{workload:?} under {condition:?}: {outcome:?}");
        }
        Ok(())
    })
}
