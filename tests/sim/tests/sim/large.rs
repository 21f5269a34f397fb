//! A cluster of 32 nodes, which survives the loss of 15.

use base::{Duration, NodeId};
use sim::counts::Kind;
use sim::plan::{Plan, Profile};
use sim::world::World;

const NODES: usize = 32;

/// A cluster with clients. Only the test injects faults.
fn quiet_cluster() -> World {
    let plan = Plan::with_profile(1, Some(Profile::Large));
    assert_eq!(usize::from(plan.nodes), NODES);
    World::new(Plan { faults: Vec::new(), ..plan }, 1)
}

#[test]
fn a_large_cluster_outlives_the_loss_of_a_minority() {
    let mut world = quiet_cluster();
    world.run_for(Duration::from_secs(1));
    let leaders: Vec<NodeId> = world.leaders().collect();
    assert_eq!(leaders.len(), 1, "one leads");
    world.ids().for_each(|id| world.ask(id));

    // Stops the leader, and as many other nodes as a majority can spare.
    let others = world.others(leaders[0]);
    let lost: Vec<NodeId> = leaders.iter().copied().chain(others).take((NODES - 1) / 2).collect();
    lost.iter().for_each(|id| world.crash(*id));
    world.run_for(Duration::from_secs(1));
    assert!(world.leaders().next().is_some_and(|leader| !lost.contains(&leader)));
    world.ids().filter(|id| !lost.contains(id)).for_each(|id| world.ask(id));

    let summary = world.check_recovery();
    assert_eq!(summary.counts.get(Kind::Crashes), 15);
    assert!(summary.counts.get(Kind::LeaderChanges) >= 1);
    assert!(summary.entries > 60, "what was asked is in the log: {} entries", summary.entries);
}
