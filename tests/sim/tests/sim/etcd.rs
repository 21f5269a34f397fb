//! etcd clients, scripts, and listeners of all protocols. `runs` checks that all their events occur.

use sim::counts::Kind;
use sim::etcd::EtcdEvent;
use sim::plan::{Plan, Profile};
use sim::trace::Trace;
use sim::world::World;

/// `SIM_SEEDS` runs more.
#[test]
fn watchers_miss_nothing_under_the_faults_of_other_profiles() {
    let mut profiles = Vec::from_iter(Profile::all().filter(|it| it.allows_etcd()));
    // The rare ones come first: containers, and members that come and go.
    profiles.reverse();
    simkit::seeds::sweep(0..2, &[Kind::Etcd(EtcdEvent::Events)], |seed| {
        let profile = profiles[seed as usize % profiles.len()];
        let plan = Plan { has_etcd: true, ..Plan::with_profile(seed, Some(profile)) };
        World::of_seed(seed, plan, None, Trace::default()).run().counts
    });
}
