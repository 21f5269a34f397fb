//! A balancer in simulated time: 1,000 requests per second for a minute, and one of 11 instances takes two
//! seconds for half of that time.

use std::collections::BTreeMap;

use base::{Duration, Instant, Prng};
use mesh::LoadBalancingPolicy::{self, LeastConnection, PeakEwma, RoundRobin};
use mesh::TrafficPolicy;
use mesh::balancer::{Answer, Balancer, Choice};
use mesh::config::{InstanceKey, Registered};

use crate::{Figures, instance, locality};

const INSTANCES: u32 = 11;
/// One in each millisecond.
const REQUESTS: u64 = 60_000;
const SLOWED: std::ops::Range<u64> = 15_000..45_000;
const POLICIES: [(&str, LoadBalancingPolicy); 3] =
    [("peak_ewma", PeakEwma), ("two_choices", LeastConnection), ("round_robin", RoundRobin)];

/// A log-normal latency with a median of 167 ms and a p99 of 500 ms.
fn usual_latency(prng: &mut Prng) -> Duration {
    let mut uniform = || prng.between(1, 1 << 32) as f64 / (1_u64 << 32) as f64;
    let normal = (-2.0 * uniform().ln()).sqrt() * (std::f64::consts::TAU * uniform()).cos();
    Duration::from_micros((167_000.0 * (0.472 * normal).exp()) as u64)
}

/// The number of responses that take at most a second.
fn timely_responses(balancing: LoadBalancingPolicy, seed: u64) -> u64 {
    let registered = |number| Registered {
        key: InstanceKey(number),
        id: format!("i{number:02}").parse().expect("it is a name"),
        instance: instance(number),
    };
    let instances: Vec<_> = (0..INSTANCES).map(registered).collect();
    let (mut prng, policy) =
        (Prng::new(seed), TrafficPolicy { balancing, ..TrafficPolicy::default() });
    let mut balancer = Balancer::new(prng.next_u64());
    balancer.update(&locality(), &policy, &instances, Instant::ORIGIN);
    let (mut responses, mut timely) = (BTreeMap::<(Instant, u64), _>::new(), 0);
    for request in 0..REQUESTS {
        let arrival = Instant::from_millis(1_000 + request);
        while let Some(entry) = responses.first_entry().filter(|entry| entry.key().0 < arrival) {
            let ((now, _), mut lease) = entry.remove_entry();
            balancer.record(&mut lease, Answer::Success, now);
            balancer.release(lease, now);
        }
        let lease = balancer.pick(&Choice::ANY, arrival).expect("it has instances");
        let is_slowed = lease.key() == InstanceKey(0) && SLOWED.contains(&request);
        let latency = if is_slowed { Duration::from_secs(2) } else { usual_latency(&mut prng) };
        timely += u64::from(latency <= Duration::from_secs(1));
        responses.insert((arrival + latency, request), lease);
    }
    timely
}

/// Adds the worst result of so many seeds for each policy.
pub fn measure(figures: &mut Figures, seeds: u64) {
    for (name, policy) in POLICIES {
        let timely = (1..=seeds).map(|seed| timely_responses(policy, seed)).min().unwrap_or(0);
        figures.insert(
            format!("timely_{name}_percent"),
            (100.0 * timely as f64 / REQUESTS as f64).into(),
        );
    }
}
