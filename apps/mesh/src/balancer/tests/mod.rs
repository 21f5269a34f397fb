//! Tests of the balancer through its public interface, and what they share.

mod breaker;
mod hashing;
mod lifecycle;
mod policies;
mod scenarios;
mod tiers;

use base::{Duration, Instant, NodeId};

use super::{
    Answer, Balancer, BreakerState, Choice, EndpointStatus, Event, Lease, Locality, PickError,
    Reason,
};
use crate::config::{
    HealthStatus, InstanceKey, Labels, LoadBalancingPolicy, Registered, ServiceInstance,
    TrafficPolicy,
};

const POLICIES: [LoadBalancingPolicy; 5] = [
    LoadBalancingPolicy::RoundRobin,
    LoadBalancingPolicy::Weighted,
    LoadBalancingPolicy::LeastConnection,
    LoadBalancingPolicy::PeakEwma,
    LoadBalancingPolicy::ConsistentHash,
];

fn instance(number: u32) -> Registered {
    Registered {
        key: InstanceKey(number),
        id: format!("i{number:03}").parse().unwrap(),
        instance: ServiceInstance::at(format!("host:{}", 3_000 + number).parse().unwrap()),
    }
}

fn version(value: &str) -> Labels {
    Labels::new([("version", value)]).unwrap()
}

/// A balancer with its inputs and a clock. Instances are called by the number that is their key.
struct Bench {
    balancer: Balancer,
    locality: Locality,
    policy: TrafficPolicy,
    instances: Vec<Registered>,
    now: Instant,
    next_hash: u64,
}

impl Bench {
    fn new(balancing: LoadBalancingPolicy, count: u32) -> Bench {
        Bench::on_node(1, balancing, count)
    }

    fn on_node(node: u16, balancing: LoadBalancingPolicy, count: u32) -> Bench {
        let locality = Locality {
            node: NodeId::new(node).unwrap(),
            region: "west".parse().ok(),
            zone: "a".parse().ok(),
        };
        let bench = Bench {
            balancer: Balancer::new(node.into()),
            locality,
            policy: TrafficPolicy { balancing, ..TrafficPolicy::default() },
            instances: (0..count).map(instance).collect(),
            now: Instant::from_millis(1_000),
            next_hash: 0,
        };
        bench.with(|_| {})
    }

    fn with(mut self, change: impl FnOnce(&mut Bench)) -> Bench {
        self.change(change);
        self
    }

    fn with_weights(self, weights: &[u16]) -> Bench {
        self.with(|bench| {
            for (registered, &weight) in bench.instances.iter_mut().zip(weights) {
                registered.instance.weight = Some(weight);
            }
        })
    }

    fn change(&mut self, change: impl FnOnce(&mut Bench)) {
        change(self);
        self.balancer.update(&self.locality, &self.policy, &self.instances, self.now);
        self.balancer.check_invariants();
    }

    fn wait(&mut self, millis: u64) {
        self.now += Duration::from_millis(millis);
    }

    fn set_health(&mut self, number: u32, health: HealthStatus) {
        self.balancer.set_health(InstanceKey(number), health, self.now);
    }

    fn try_pick(&mut self, choice: &Choice) -> Result<Lease, PickError> {
        self.balancer.pick(choice, self.now)
    }

    fn pick(&mut self) -> Lease {
        self.next_hash += 1;
        self.try_pick(&Choice { hash: self.next_hash, ..Choice::ANY }).unwrap()
    }

    /// Cancels attempts until one goes to this instance.
    fn pick_instance(&mut self, number: u32) -> Lease {
        for _ in 0..1_000 {
            let lease = self.pick();
            if lease.key().0 == number {
                return lease;
            }
            self.cancel(lease);
        }
        panic!("instance {number} is never chosen");
    }

    fn cancel(&mut self, lease: Lease) -> u32 {
        let number = lease.key().0;
        self.balancer.release(lease, self.now);
        number
    }

    fn finish(&mut self, mut lease: Lease, answer: Answer) -> u32 {
        self.balancer.record(&mut lease, answer, self.now);
        self.cancel(lease)
    }

    fn answer(&mut self, number: u32, answer: Answer, times: u32) {
        for _ in 0..times {
            let lease = self.pick_instance(number);
            self.finish(lease, answer);
        }
    }

    /// The instance for a request, which is cancelled at once.
    fn choose(&mut self, choice: &Choice) -> u32 {
        let lease = self.try_pick(choice).unwrap();
        self.cancel(lease)
    }

    /// The instances for the hashes from 0 on.
    fn sequence(&mut self, requests: u64) -> Vec<u32> {
        (0..requests).map(|hash| self.choose(&Choice { hash, ..Choice::ANY })).collect()
    }

    /// The requests that each instance gets.
    fn counts(&mut self, requests: u64) -> Vec<u32> {
        let mut counts = vec![0; self.instances.len()];
        self.sequence(requests).iter().for_each(|&number| counts[number as usize] += 1);
        counts
    }

    fn status(&self, number: u32) -> EndpointStatus<'_> {
        self.balancer.endpoints(self.now).find(|status| status.key.0 == number).unwrap()
    }

    fn state(&self, number: u32) -> BreakerState {
        self.status(number).breaker
    }

    fn events(&mut self) -> Vec<Event> {
        core::iter::from_fn(|| self.balancer.poll_event()).collect()
    }

    fn reasons(&mut self) -> Vec<Reason> {
        let to_reason = |event| match event {
            Event::Breaker { reason, .. } => Some(reason),
            _ => None,
        };
        self.events().into_iter().filter_map(to_reason).collect()
    }
}

#[track_caller]
fn assert_near(actual: &[u32], expected: &[u32], percent: u32) {
    let is_near =
        |(&actual, &expected): (&u32, &u32)| actual.abs_diff(expected) * 100 <= expected * percent;
    assert!(
        actual.len() == expected.len() && actual.iter().zip(expected).all(is_near),
        "{actual:?} is not within {percent} % of {expected:?}"
    );
}
