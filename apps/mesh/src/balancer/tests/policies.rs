//! How each policy distributes requests.

use std::collections::BTreeSet;

use base::Prng;

use super::{Bench, POLICIES, assert_near, instance};
use crate::balancer::{Answer, Choice, PickError};
use crate::config::LoadBalancingPolicy::{LeastConnection, PeakEwma, RoundRobin, Weighted};
use crate::config::{HealthStatus, InstanceKey};

#[test]
fn round_robin_takes_turns_whatever_the_weights() {
    let sequence = Bench::new(RoundRobin, 5).with_weights(&[1, 9, 500]).sequence(50);
    assert!(sequence.windows(2).all(|pair| pair[1] == (pair[0] + 1) % 5));
}

#[test]
fn nodes_start_at_different_instances() {
    let firsts: BTreeSet<_> =
        (1..=32).map(|node| Bench::on_node(node, Weighted, 4).sequence(1)).collect();
    assert_eq!(firsts.len(), 4);
}

#[test]
fn weighted_turns_are_exact_in_each_round() {
    let mut bench = Bench::new(Weighted, 4).with_weights(&[500, 100, 100, 300]);
    for _ in 0..3 {
        assert_eq!(bench.counts(10), [5, 1, 1, 3]);
    }
}

#[test]
fn weighted_turns_never_stray_far_from_the_weights() {
    let mut prng = Prng::new(1);
    for round in 0..60 {
        let weight_max = [5, 200, 65_535][round % 3];
        let weights: Vec<u16> =
            (0..prng.between(2, 12)).map(|_| prng.between(1, weight_max) as u16).collect();
        let total: u64 = weights.iter().map(|&weight| u64::from(weight)).sum();
        let sequence =
            Bench::new(Weighted, weights.len() as u32).with_weights(&weights).sequence(300);
        let mut counts = vec![0_u64; weights.len()];
        for (requests, number) in (1..).zip(sequence) {
            counts[number as usize] += 1;
            for (count, &weight) in counts.iter().zip(&weights) {
                assert!(count.abs_diff(requests * u64::from(weight) / total) <= 5, "{weights:?}");
            }
        }
    }
}

#[test]
fn a_heavy_instance_gets_no_bursts() {
    let sequence = Bench::new(Weighted, 11).with_weights(&[1_000]).sequence(200);
    assert!(sequence.windows(4).all(|run| run != [0; 4]));
}

#[test]
fn an_idle_service_follows_the_weights() {
    for policy in &POLICIES[1..] {
        let counts = Bench::new(*policy, 3).with_weights(&[100, 300, 0]).counts(4_000);
        assert_near(&counts, &[1_000, 3_000, 0], 8);
    }
}

#[test]
fn weight_zero_gets_nothing_even_as_the_last_instance() {
    for policy in POLICIES {
        let mut bench = Bench::new(policy, 2).with_weights(&[0, 1]);
        bench.set_health(1, HealthStatus::Unhealthy);
        assert_eq!(bench.choose(&Choice { tried: &[InstanceKey(1)], ..Choice::ANY }), 1);
        assert_eq!(bench.counts(20), [0, 20]);
        bench = bench.with_weights(&[0, 0]);
        assert_eq!(bench.try_pick(&Choice::ANY).unwrap_err(), PickError::NoInstance);
    }
}

#[test]
fn least_connection_compares_two_distinct_instances() {
    let mut bench = Bench::new(LeastConnection, 2);
    let _busy = bench.pick_instance(0);
    assert_eq!(bench.counts(100), [0, 100]);
}

#[test]
fn least_connection_loads_instances_by_weight() {
    let mut bench = Bench::new(LeastConnection, 3).with_weights(&[100, 200, 300]);
    let _leases: Vec<_> = (0..600).map(|_| bench.pick()).collect();
    assert_near(&[0, 1, 2].map(|number| bench.status(number).in_progress), &[100, 200, 300], 5);
}

/// Two instances with peak-EWMA that have answered after 10 ms.
fn measured_pair() -> Bench {
    let mut bench = Bench::new(PeakEwma, 2);
    let leases = [bench.pick(), bench.pick()];
    bench.wait(10);
    for lease in leases {
        bench.finish(lease, Answer::Success);
    }
    bench
}

#[test]
fn peak_ewma_shuns_a_slow_instance_and_tries_it_again_later() {
    let mut bench = measured_pair();
    let (slow, other) = (bench.pick(), bench.pick());
    let fast = bench.finish(other, Answer::Success);
    bench.wait(500);
    let slow = bench.finish(slow, Answer::Success);
    let mut waited_ms = 0;
    loop {
        let lease = bench.pick();
        bench.wait(10);
        if bench.finish(lease, Answer::Success) != fast {
            break;
        }
        waited_ms += 10;
        assert!(waited_ms < 20_000, "instance {slow} is starved");
    }
    assert!(waited_ms > 5_000);
}

#[test]
fn peak_ewma_counts_a_long_wait_before_it_ends_and_after_it_is_cancelled() {
    let mut bench = measured_pair();
    let stuck = bench.pick();
    let number = stuck.key().0;
    bench.wait(1_000);
    let leases: Vec<_> = (0..50).map(|_| bench.pick()).collect();
    assert!(leases.iter().all(|lease| lease.key().0 != number));
    bench.cancel(stuck);
    assert_eq!(bench.status(number).latency.unwrap().as_millis(), 1_000);
}

#[test]
fn quick_failures_do_not_attract_peak_ewma() {
    for (failure, remote_errors) in
        [(Answer::Throttled, 4), (Answer::RemoteError, 4), (Answer::RemoteError, 0)]
    {
        let mut bench =
            measured_pair().with(|bench| bench.policy.breaker.remote_errors = remote_errors);
        let mut failures = 0;
        for _ in 0..2_000 {
            let lease = bench.pick();
            let is_failing = lease.key().0 == 0;
            bench.wait(if is_failing { 0 } else { 10 });
            bench.finish(lease, if is_failing { failure } else { Answer::Success });
            failures += u32::from(is_failing);
        }
        assert!((1..20).contains(&failures), "{failure:?}: {failures}");
    }
}

#[test]
fn a_new_instance_is_neither_flooded_nor_starved_by_peak_ewma() {
    let mut bench = measured_pair().with(|bench| bench.instances.push(instance(2)));
    let _leases: Vec<_> = (0..90).map(|_| bench.pick()).collect();
    assert_near(&[bench.status(2).in_progress], &[30], 15);
}

#[test]
fn slow_start_rises_from_a_tenth() {
    for policy in [RoundRobin, Weighted, LeastConnection, PeakEwma] {
        let mut bench = Bench::new(policy, 1).with(|bench| {
            bench.policy.slow_start_ms = 10_000;
            bench.instances.push(instance(1));
        });
        for weight in [10, 50, 100] {
            assert_eq!(u32::from(bench.status(1).effective_weight), weight);
            assert_near(&bench.counts(u64::from(100 + weight) * 20), &[2_000, weight * 20], 15);
            bench.wait(5_000);
        }
    }
}

#[test]
fn slow_start_spares_the_first_instances_until_they_recover() {
    let mut bench = Bench::new(Weighted, 2).with(|bench| {
        bench.balancer = crate::balancer::Balancer::new(1);
        bench.policy.slow_start_ms = 10_000;
    });
    assert_eq!(bench.status(0).effective_weight, 100);
    bench.set_health(0, HealthStatus::Unhealthy);
    bench.set_health(0, HealthStatus::Healthy);
    assert_eq!(bench.counts(11), [1, 10]);
}

#[test]
fn retries_go_elsewhere_and_leave_the_turns_alone() {
    for policy in POLICIES {
        let mut bench = Bench::new(policy, 3);
        let tried = [InstanceKey(0), InstanceKey(2)];
        assert!(
            (0..50).all(|hash| bench.choose(&Choice { hash, tried: &tried, ..Choice::ANY }) == 1)
        );
    }
    let mut bench = Bench::new(RoundRobin, 2);
    let first = bench.choose(&Choice::ANY);
    bench.choose(&Choice { tried: &[InstanceKey(first)], ..Choice::ANY });
    assert_ne!(bench.choose(&Choice::ANY), first);
}

#[test]
fn a_retry_prefers_an_instance_that_answers_to_one_that_is_down() {
    let mut bench = Bench::new(Weighted, 2);
    let retry = Choice { tried: &[InstanceKey(0)], ..Choice::ANY };
    bench.set_health(1, HealthStatus::Unhealthy);
    bench.answer(0, Answer::RemoteError, 1);
    assert_eq!(bench.choose(&retry), 0);
    bench.answer(0, Answer::LocalError, 1);
    assert_eq!(bench.choose(&retry), 1);
}
