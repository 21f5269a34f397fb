//! Job queues with blocking pops. `runs` checks that all their events occur.

use base::Duration;
use sim::counts::Kind;
use sim::plan::{Plan, Profile};
use sim::queues::QueueEvent;
use sim::trace::Trace;
use sim::world::World;

/// `SIM_SEEDS` runs more.
#[test]
fn each_job_is_handed_out_once_and_in_order() {
    let profiles = Vec::from_iter(Profile::all().filter(|it| it.allows_queues()));
    let events = Vec::from_iter(QueueEvent::all().into_iter().map(Kind::Queues));
    simkit::seeds::sweep(0..profiles.len() as u64, &events, |seed| {
        let profile = profiles[seed as usize % profiles.len()];
        let plan = Plan { has_queues: true, ..Plan::with_profile(seed, Some(profile)) };
        World::of_seed(seed, plan, None, Trace::default()).run().counts
    });
}

#[test]
fn waiters_keep_their_turns_when_the_leader_fails() {
    let plan = Plan { has_queues: true, ..Plan::quiet(1, 3) };
    let mut world = World::new(plan, 1);
    world.start_clients();
    world.run_for(Duration::from_secs(1));
    world.check_recovery();
    let leader = world.leader();
    let followers = Vec::from_iter(world.others(leader));
    world.check_turns(&[followers[1], followers[0], followers[0], followers[1]], |world| {
        world.crash(leader);
        world.run_for(Duration::from_secs(5));
    });
}
