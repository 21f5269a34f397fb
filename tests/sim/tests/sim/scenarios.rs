//! Scenarios with damaged disks that random faults rarely produce.

use base::{Duration, NodeId};
use sim::plan::{Plan, Profile};
use sim::world::World;

/// Three nodes that take a snapshot after this number of entries. Only the test injects faults.
pub fn quiet_cluster(seed: u64, snapshot_entries: u64) -> World {
    let plan = Plan::with_profile(seed, Some(Profile::Corruption));
    let mut plan = Plan { nodes: 3, faults: Vec::new(), ..plan };
    plan.disk_model.misread_per_mille = 0;
    plan.tuning.snapshot_entries = snapshot_entries;
    let mut world = World::new(plan, seed);
    world.run_for(Duration::from_secs(2));
    world
}

/// Waits until one of the running nodes is the leader.
pub fn leader(world: &mut World) -> NodeId {
    world.wait_for(1, 3_000, |world| world.leaders().next())
}

/// The next leader writes an entry that no other node gets. Then all nodes are off.
fn write_alone(world: &mut World) -> NodeId {
    let leader = leader(world);
    world.others(leader).for_each(|id| world.crash(id));
    world.begin_write(leader);
    // Before the marker on the disk covers the entry, damage looks like a torn write.
    world.run_for(Duration::from_millis(400));
    world.crash(leader);
    leader
}

/// Two successive leaders each have an entry that no other node has, and both entries are damaged. All nodes
/// are off. Returns the number of damaged entries.
pub fn tails_of_two_leaders(seed: u64) -> (World, usize) {
    let mut world = quiet_cluster(seed, 100_000);
    let first = write_alone(&mut world);
    world.others(first).for_each(|id| world.start(id));
    world.run_for(Duration::from_millis(100));
    let second = write_alone(&mut world);
    let damaged = [first, second].map(|id| world.damage_tail(id));
    (world, damaged.into_iter().filter(|is_damaged| *is_damaged).count())
}

/// A node is off and its snapshots are damaged. Its log does not reach back to the first entry.
pub fn lost_state(seed: u64) -> (World, NodeId) {
    let mut world = quiet_cluster(seed, 10);
    let ids: Vec<NodeId> = world.ids().collect();
    ids.iter().cycle().take(60).for_each(|id| world.ask(*id));
    world.run_for(Duration::from_secs(1));
    let victim = ids[seed as usize % ids.len()];
    world.crash(victim);
    world.damage_snapshots(victim);
    (world, victim)
}
