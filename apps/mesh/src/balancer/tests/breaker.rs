//! Outlier detection and the circuit breaker.

use super::Bench;
use crate::balancer::Answer::{LocalError, RemoteError, Success, Throttled};
use crate::balancer::BreakerState::{Closed, HalfOpen, Open};
use crate::balancer::Reason::{TrialCancelled, TrialFailed, TrialStarted, TrialSucceeded};
use crate::balancer::{Answer, Reason};
use crate::config::LoadBalancingPolicy::RoundRobin;
use crate::config::{Breaker, HealthStatus};

fn pair() -> Bench {
    Bench::new(RoundRobin, 2)
}

/// Two instances, of which the first has been ejected for this error.
fn tripped(error: Answer) -> Bench {
    let mut bench = pair();
    while bench.state(0) == Closed {
        bench.answer(0, error, 1);
    }
    bench.events();
    bench
}

fn only_success_rate() -> Bench {
    pair().with(|bench| {
        bench.policy.breaker = Breaker { local_errors: 0, remote_errors: 0, ..Breaker::default() };
    })
}

fn trial_in_ms(bench: &Bench) -> u64 {
    bench.status(0).trial_in.unwrap().as_millis()
}

fn run_trial(bench: &mut Bench, answer: Answer) {
    bench.wait(trial_in_ms(bench));
    let trial = bench.pick();
    assert!(trial.is_trial());
    bench.finish(trial, answer);
}

fn fail_after_head(bench: &mut Bench) {
    let mut lease = bench.pick_instance(0);
    bench.balancer.record(&mut lease, Success, bench.now);
    bench.balancer.record(&mut lease, RemoteError, bench.now);
    bench.finish(lease, LocalError);
}

#[test]
fn errors_in_a_row_open_it_however_far_apart() {
    for (error, limit, reason) in
        [(LocalError, 3, Reason::LocalErrors), (RemoteError, 4, Reason::RemoteErrors)]
    {
        let mut bench = pair();
        bench.answer(0, error, limit - 1);
        bench.answer(0, Success, 1);
        bench.answer(0, error, limit - 1);
        assert_eq!(bench.state(0), Closed);
        bench.wait(3_600_000);
        bench.answer(0, error, 1);
        assert_eq!((bench.reasons(), bench.counts(10)), (vec![reason], vec![0, 10]));
    }
}

#[test]
fn local_and_remote_errors_count_separately_and_throttling_not_at_all() {
    let mut bench = pair();
    bench.answer(0, Throttled, 100);
    bench.answer(0, LocalError, 2);
    bench.answer(0, RemoteError, 3);
    assert_eq!(bench.state(0), Closed);
    bench.answer(0, LocalError, 1);
    assert_eq!(bench.reasons(), [Reason::LocalErrors]);
}

#[test]
fn the_success_rate_needs_enough_attempts() {
    let mut bench = only_success_rate();
    bench.answer(0, RemoteError, 19);
    assert_eq!(bench.state(0), Closed);
    bench.answer(0, RemoteError, 1);
    assert_eq!(bench.reasons(), [Reason::SuccessRate]);
}

#[test]
fn the_success_rate_covers_ten_seconds() {
    for (pause_ms, failures_tolerated) in [(0, 50), (8_000, 50), (10_000, 19), (3_600_000, 19)] {
        let mut bench = only_success_rate();
        bench.answer(0, Success, 50);
        bench.wait(pause_ms);
        bench.answer(0, LocalError, failures_tolerated);
        assert_eq!(bench.state(0), Closed);
        bench.answer(0, LocalError, 1);
        assert_eq!(bench.state(0), Open);
    }
}

#[test]
fn full_buckets_keep_their_ratio() {
    let mut window = crate::balancer::window::Window::default();
    for _ in 0..100_000 {
        window.add_success(base::Instant::ORIGIN);
        window.add_failure(base::Instant::ORIGIN);
    }
    assert!(window.is_below(51, 1) && !window.is_below(49, 1));
}

#[test]
fn an_error_after_the_head_counts_once_as_a_failure() {
    let mut bench = pair();
    (0..3).for_each(|_| fail_after_head(&mut bench));
    bench.answer(0, Success, 1);
    (0..4).for_each(|_| fail_after_head(&mut bench));
    let totals = bench.status(0).totals;
    assert_eq!((totals.requests, totals.remote_errors, totals.local_errors), (8, 7, 0));
    assert_eq!(bench.reasons(), [Reason::RemoteErrors]);

    let mut bench = only_success_rate();
    (0..20).for_each(|_| fail_after_head(&mut bench));
    assert_eq!(bench.reasons(), [Reason::SuccessRate]);
}

#[test]
fn there_is_exactly_one_trial() {
    let mut bench = tripped(LocalError);
    bench.wait(trial_in_ms(&bench) - 1);
    assert_eq!(bench.counts(10), [0, 10]);
    bench.wait(1);
    let trial = bench.pick();
    bench.wait(60_000);
    assert_eq!((trial.is_trial(), bench.state(0), bench.counts(10)), (true, HalfOpen, vec![0, 10]));
    bench.cancel(trial);
    run_trial(&mut bench, Success);
    assert_eq!(bench.counts(10), [5, 5]);
    assert_eq!(bench.reasons(), [TrialStarted, TrialCancelled, TrialStarted, TrialSucceeded]);
}

#[test]
fn a_trial_that_fails_after_its_head_opens_it_again() {
    let mut bench = tripped(RemoteError);
    bench.wait(1_000);
    fail_after_head(&mut bench);
    assert_eq!(bench.reasons(), [TrialStarted, TrialSucceeded, TrialFailed]);
}

#[test]
fn the_back_off_doubles_with_jitter_up_to_its_cap() {
    let mut bench = tripped(LocalError);
    let mut waits = Vec::new();
    for round in 0..300 {
        let full_ms = (1_000 << round.min(5)).min(30_000);
        waits.push(trial_in_ms(&bench));
        assert!((full_ms * 3 / 4..=full_ms).contains(&waits[round]), "{waits:?}");
        run_trial(&mut bench, LocalError);
    }
    assert_ne!(waits[10], waits[11]);
}

#[test]
fn only_sustained_success_resets_the_back_off() {
    for (good_ms, waits_ms) in [(9_999, 1_500..=2_000), (10_000, 750..=1_000)] {
        let mut bench = tripped(LocalError);
        run_trial(&mut bench, Success);
        bench.wait(good_ms);
        bench.answer(0, Success, 1);
        bench.answer(0, LocalError, 3);
        assert!(waits_ms.contains(&trial_in_ms(&bench)));
    }
}

#[test]
fn late_answers_change_nothing() {
    let mut bench = pair();
    let mut old: Vec<_> = (0..10).map(|_| bench.pick_instance(0)).collect();
    bench.answer(0, LocalError, 3);
    bench.finish(old.remove(0), Success);
    assert!(trial_in_ms(&bench) > 0);
    bench.wait(1_000);
    let trial = bench.pick();
    bench.finish(old.remove(0), Success);
    bench.finish(old.remove(0), LocalError);
    bench.cancel(old.remove(0));
    assert_eq!(bench.state(0), HalfOpen);
    bench.finish(trial, Success);
    for lease in old {
        bench.finish(lease, LocalError);
    }
    assert_eq!(bench.state(0), Closed);
}

#[test]
fn a_recovery_brings_the_trial_forward_and_closes_nothing() {
    for (error, wait_ms) in [(LocalError, 0), (RemoteError, 1_000)] {
        let mut bench = tripped(error);
        (0..6).for_each(|_| run_trial(&mut bench, error));
        bench.set_health(0, HealthStatus::Healthy);
        assert!(trial_in_ms(&bench) > 20_000);
        bench.set_health(0, HealthStatus::Unhealthy);
        bench.set_health(0, HealthStatus::Healthy);
        assert_eq!((bench.state(0), trial_in_ms(&bench)), (Open, wait_ms));
        run_trial(&mut bench, Success);
    }
}

#[test]
fn an_unhealthy_instance_gets_no_trial() {
    let mut bench = tripped(LocalError);
    bench.set_health(0, HealthStatus::Unhealthy);
    bench.wait(60_000);
    assert_eq!(bench.counts(10), [0, 10]);
}

#[test]
fn a_lone_instance_keeps_its_traffic_and_returns_as_soon_as_it_answers() {
    let mut bench = Bench::new(RoundRobin, 1);
    bench.answer(0, LocalError, 50);
    assert!(bench.balancer.is_in_panic());
    bench.answer(0, Success, 2);
    assert_eq!(bench.reasons(), [Reason::LocalErrors, TrialStarted, TrialSucceeded]);
    assert!(!bench.balancer.is_in_panic());
}

#[test]
fn without_rules_it_closes_and_never_opens() {
    let mut bench = tripped(LocalError);
    bench.wait(1_000);
    let trial = bench.pick();
    bench.change(|bench| {
        bench.policy.breaker =
            Breaker { local_errors: 0, remote_errors: 0, success_percent: 0, ..Breaker::default() };
    });
    bench.finish(trial, LocalError);
    bench.answer(0, LocalError, 300);
    assert_eq!(bench.reasons(), [TrialStarted, Reason::Disabled]);
}

#[test]
fn the_back_off_survives_the_wrap_of_its_clock() {
    let mut bench = pair();
    bench.now = base::Instant::from_millis(u64::from(u32::MAX) - 100);
    bench.answer(0, LocalError, 3);
    bench.wait(500);
    assert!((250..=500).contains(&trial_in_ms(&bench)));
}
