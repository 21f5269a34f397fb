//! Clusters whose processor, disks or network are too slow.

use base::Duration;
use sim::plan::{Plan, Profile};
use sim::runner::{self, Options};
use sim::trace::Trace;
use sim::world::World;
use simkit::Conditions;

const SEEDS: std::ops::Range<u64> = 0..12;

#[test]
fn overload_causes_no_election_storm() {
    let options = Options { profile: Some(Profile::Overload), ..Options::default() };
    for seed in SEEDS {
        runner::run(seed, &options).passed();
    }
}

/// The first voters of a cluster once deposed the candidates that they had just elected.
#[test]
fn nor_does_it_while_the_first_leader_is_elected() {
    assert_eq!(Plan::with_profile(2036, None).profile, Profile::Overload);
    runner::run(2036, &Options::default()).passed();
}

#[test]
#[should_panic(expected = "an election storm")]
fn it_does_if_timeouts_are_fixed() {
    for seed in SEEDS {
        let mut plan = Plan::with_profile(seed, Some(Profile::Overload));
        plan.tuning.backs_off = false;
        World::of_seed(seed, plan, None, Trace::new(false)).run();
    }
}

/// Each request takes half a second: on all disks, or on one whose vote is needed.
#[test]
fn slow_disks_do_not_prevent_an_election() {
    for (seed, is_only_one) in SEEDS.zip([false, true].into_iter().cycle()) {
        let plan = Plan { network: Conditions::calm(), ..Plan::quiet(seed, 3) };
        let mut world = World::new(plan, seed);
        world.run_for(Duration::from_secs(2));
        let old = world.wait_for(10, 1_000, |world| world.leaders().next());
        let others: Vec<_> = world.others(old).collect();
        let slow = if is_only_one { &others[seed as usize / 2 % 2..][..1] } else { &others };
        slow.iter().for_each(|id| world.slow_disk_down(*id, Duration::from_millis(500)));
        world.crash(old);
        let new = world.wait_for(10, 10_000, |world| world.leaders().find(|id| *id != old));
        world.run_for(Duration::from_secs(20));
        assert_eq!(
            (world.leaders().next(), world.terms_with_leaders()),
            (Some(new), 2),
            "seed {seed}"
        );
    }
}

#[test]
fn distance_and_bursts_only_slow_a_cluster_down() {
    for (profile, seeds) in [(Profile::Distance, SEEDS), (Profile::Bursts, 0..4)] {
        let is_strained = |seed| Plan::with_profile(seed, Some(profile)).is_only_strained();
        assert!(seeds.clone().any(is_strained));
        for seed in seeds {
            runner::run(seed, &Options { profile: Some(profile), ..Options::default() }).passed();
        }
    }
}

/// Regression test: a follower's log filled up during its snapshot, and still counted as full afterwards.
#[test]
fn a_full_log_takes_entries_again_once_it_is_compacted() {
    runner::run(723, &Options::default()).passed();
}

#[test]
fn a_distant_leader_is_replaced_within_a_few_round_trips() {
    for (seed, nodes) in SEEDS.zip([3, 5].into_iter().cycle()) {
        let delay = Duration::from_millis(200);
        let network = Conditions { delay_min: delay, delay_max: delay, ..Conditions::calm() };
        let mut world = World::new(Plan { network, ..Plan::quiet(seed, nodes) }, seed);
        world.run_for(Duration::from_secs(20));
        let old = world.leader();
        world.crash(old);
        world.wait_for(10, 10 * 400, |world| world.leaders().find(|id| *id != old));
    }
}
