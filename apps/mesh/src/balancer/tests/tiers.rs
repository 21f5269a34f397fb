//! Priorities, localities, degraded instances, panic, subsets and metadata.

use base::limits::MESH_SELECTIONS_MAX;

use super::{Bench, POLICIES, assert_near, version};
use crate::balancer::{Answer, Choice, Event, PickError, Standing};
use crate::config::HealthStatus::{Degraded, Healthy, Unhealthy};
use crate::config::InstanceKey;
use crate::config::LoadBalancingPolicy::Weighted;

fn shares(bench: &Bench) -> Vec<u16> {
    bench.balancer.preview(&Choice::ANY, bench.now).tiers.iter().map(|tier| tier.permille).collect()
}

fn used(bench: &mut Bench) -> Vec<u32> {
    let counts = bench.counts(60);
    (0..).zip(counts).filter(|&(_, count)| count > 0).map(|(number, _)| number).collect()
}

#[test]
fn traffic_spills_over_to_the_next_priority_gradually() {
    for policy in POLICIES {
        let mut bench =
            Bench::new(policy, 5).with(|bench| bench.instances[4].instance.priority = 7);
        for (number, spilled) in [0, 1_200, 2_600, 4_000].into_iter().enumerate() {
            bench.set_health(number as u32, Unhealthy);
            assert_near(&bench.counts(4_000)[4..], &[spilled], 8);
        }
        assert!(!bench.balancer.is_in_panic());
    }
}

#[test]
fn nearer_instances_come_first_within_a_priority() {
    let mut bench = Bench::new(Weighted, 6).with(|bench| {
        let places = [
            ("west", "a"),
            ("west", "a"),
            ("west", "b"),
            ("west", "c"),
            ("east", "a"),
            ("west", "a"),
        ];
        for (registered, (region, zone)) in bench.instances.iter_mut().zip(places) {
            registered.instance.region = region.parse().ok();
            registered.instance.zone = zone.parse().ok();
        }
        bench.instances[4].instance.capacity = 2_000;
        bench.instances[5].instance.priority = 1;
    });
    assert_eq!(used(&mut bench), [0, 1]);
    bench.set_health(0, Unhealthy);
    assert_eq!((shares(&bench), used(&mut bench)), (vec![700, 300], vec![1, 2, 3]));
    bench.set_health(1, Unhealthy);
    bench.set_health(2, Unhealthy);
    assert_eq!((shares(&bench), used(&mut bench)), (vec![700, 300], vec![3, 4]));
}

#[test]
fn tiers_that_are_not_enough_together_are_overloaded_alike() {
    let mut bench = Bench::new(Weighted, 12).with(|bench| {
        bench.instances[4..].iter_mut().for_each(|registered| registered.instance.priority = 1);
    });
    (1..11).for_each(|number| bench.set_health(number, Unhealthy));
    assert_eq!(shares(&bench), [667, 333]);
}

#[test]
fn degraded_instances_get_what_the_healthy_ones_cannot_take() {
    let mut bench = Bench::new(Weighted, 4);
    bench.set_health(0, Degraded);
    assert_eq!(used(&mut bench), [1, 2, 3]);
    bench.set_health(1, Unhealthy);
    assert_near(&bench.counts(4_000), &[1_200, 0, 1_400, 1_400], 8);
}

#[test]
fn a_standby_instance_gets_its_trial_only_when_it_is_needed() {
    let mut bench = Bench::new(Weighted, 2).with(|bench| bench.instances[1].instance.priority = 1);
    bench.set_health(0, Unhealthy);
    bench.answer(1, Answer::LocalError, 3);
    bench.set_health(0, Healthy);
    bench.wait(60_000);
    assert_eq!(used(&mut bench), [0]);
    bench.set_health(0, Unhealthy);
    assert!(bench.pick().is_trial());
}

#[test]
fn below_the_panic_threshold_health_is_ignored_visibly() {
    let mut bench = Bench::new(Weighted, 4).with(|bench| bench.policy.panic_percent = 50);
    bench.set_health(0, Unhealthy);
    bench.set_health(1, Unhealthy);
    assert_eq!((used(&mut bench), bench.events()), (vec![2, 3], vec![]));
    bench.set_health(2, Unhealthy);
    assert_eq!((used(&mut bench), bench.events()), (vec![0, 1, 2, 3], vec![Event::PanicStarted]));
    assert!(bench.pick_instance(0).is_last_resort() && !bench.pick_instance(3).is_last_resort());
    bench.set_health(0, Healthy);
    assert_eq!((used(&mut bench), bench.events()), (vec![0, 3], vec![Event::PanicEnded]));
}

#[test]
fn without_available_instances_those_that_pass_their_checks_are_used() {
    for policy in POLICIES {
        let mut bench = Bench::new(policy, 2);
        bench.set_health(0, Unhealthy);
        bench.answer(1, Answer::RemoteError, 4);
        assert!(bench.balancer.is_in_panic());
        assert_eq!(used(&mut bench), [1]);
        assert_eq!(bench.choose(&Choice { tried: &[InstanceKey(1)], ..Choice::ANY }), 0);
    }
}

#[test]
fn a_subset_is_topped_up_and_otherwise_stays() {
    let mut bench = Bench::new(Weighted, 20).with(|bench| bench.policy.subset_size = 4);
    let before = used(&mut bench);
    bench.set_health(before[0], Unhealthy);
    let during = used(&mut bench);
    assert_eq!((before.len(), during.len()), (4, 4));
    assert!(
        !during.contains(&before[0]) && before[1..].iter().all(|number| during.contains(number))
    );
    bench.set_health(before[0], Healthy);
    assert_eq!(used(&mut bench), before);
    for size in [20, 21, u16::MAX] {
        bench.change(|bench| bench.policy.subset_size = size);
        assert_eq!(used(&mut bench).len(), 20);
    }
}

#[test]
fn the_subsets_of_the_nodes_cover_the_instances() {
    let mut users = [0; 10];
    for node in 1..=32 {
        let mut bench =
            Bench::on_node(node, Weighted, 10).with(|bench| bench.policy.subset_size = 5);
        used(&mut bench).iter().for_each(|&number| users[number as usize] += 1);
    }
    assert_near(&users, &[16; 10], 50);
}

#[test]
fn metadata_includes_and_excludes() {
    let (old, new, unknown) = (version("1"), version("2"), version("3"));
    for policy in POLICIES {
        let mut bench = Bench::new(policy, 2).with(|bench| {
            bench.instances[0].instance.metadata = version("1");
            bench.instances[1].instance.metadata = version("2");
        });
        for hash in 0..10 {
            assert_eq!(bench.choose(&Choice { include: &new, hash, ..Choice::ANY }), 1);
            assert_eq!(bench.choose(&Choice { exclude: &new, hash, ..Choice::ANY }), 0);
        }
        let missing = bench.try_pick(&Choice { include: &unknown, ..Choice::ANY });
        assert_eq!(missing.unwrap_err(), PickError::NoInstance);

        bench.set_health(1, Unhealthy);
        assert!(bench.balancer.is_in_panic());
        assert_eq!(bench.choose(&Choice { include: &new, ..Choice::ANY }), 1);
        bench.change(|bench| bench.instances[0].instance.metadata = version("2"));
        assert_eq!(bench.choose(&Choice { include: &new, exclude: &old, ..Choice::ANY }), 0);
        assert!(!bench.balancer.is_in_panic());
    }
}

#[test]
fn more_selections_than_are_cached_still_work() {
    for count in [MESH_SELECTIONS_MAX, MESH_SELECTIONS_MAX + 1, 100] {
        let mut bench = Bench::new(Weighted, count as u32).with(|bench| {
            for registered in &mut bench.instances {
                registered.instance.metadata = version(&registered.key.0.to_string());
            }
        });
        for number in (0..count as u32).cycle().take(2 * count) {
            let include = &version(&number.to_string());
            assert_eq!(bench.choose(&Choice { include, ..Choice::ANY }), number);
        }
        bench.balancer.check_invariants();
    }
}

#[test]
fn a_preview_says_why_instances_are_left_out() {
    let mut bench = Bench::new(Weighted, 30).with(|bench| {
        bench.instances[0].instance.weight = Some(0);
        bench.instances[1].instance.metadata = version("2");
        bench.instances[6].instance.priority = 1;
    });
    bench.set_health(2, Unhealthy);
    bench.answer(3, Answer::LocalError, 3);
    bench.set_health(5, Degraded);
    let choice = Choice { exclude: &version("2"), tried: &[InstanceKey(4)], ..Choice::ANY };
    let standings = |bench: &Bench| -> Vec<Standing> {
        let preview = bench.balancer.preview(&choice, bench.now);
        assert_eq!(preview.outcome, Ok(None));
        preview.instances.iter().map(|instance| instance.standing).collect()
    };
    let names: Vec<_> = standings(&bench)[..8].iter().map(|standing| standing.name()).collect();
    assert_eq!(
        names.join(" "),
        "no_weight other_metadata unhealthy breaker_open tried degraded standby candidate"
    );
    bench.change(|bench| bench.policy.subset_size = 5);
    assert!(standings(&bench).contains(&Standing::OutsideSubset));
}
