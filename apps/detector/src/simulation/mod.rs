//! Measures the accuracy of the detector against injected failures, in a seeded simulation.
//!
//! Each instance crashes or hangs for 6 to 10 s, after 10 to 40 s of work. There is no live traffic, and
//! there are no hints about unreachable peers: both would only make detection faster. The statuses are
//! sampled on all nodes that could serve a request at that moment.

pub(super) mod cluster;

use alloc::vec::Vec;

use base::{Duration, Instant};

use cluster::{CRASHED, Cluster, HUNG, Node, WORKING};
use meshconfig::{HealthCheck, HealthStatus};

/// A failed instance that a node does not find unhealthy after this time is a miss. An instance that works
/// again has as long until it counts as a false positive.
pub const DEADLINE: Duration = Duration::from_secs(5);

/// The time between two samples.
const STEP: Duration = Duration::from_millis(25);

/// A node that has just started is sampled after it has run for so long without a pause.
const WARM_UP: Duration = Duration::from_secs(1);

/// What to simulate.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The number of nodes, from 1 to 64.
    pub nodes: usize,
    /// The number of instances, up to 4,096.
    pub instances: usize,
    /// Their check.
    pub check: HealthCheck,
    /// The simulated time.
    pub duration: Duration,
    /// The share of lost messages and TCP segments. A lost segment costs a probe 1 s, two in a row 3 s.
    pub loss_percent: u64,
    /// What goes wrong with nodes. The faults overlap.
    pub faults: Vec<NodeFault>,
}

/// A fault that moves from one random node to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeFault {
    /// It crashes, and starts again with no memory.
    Crash,
    /// It runs for 25 to 100 ms at a time, with pauses of up to 2 s.
    Starvation,
    /// All of its probes time out.
    Blindness,
}

/// What was measured.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Accuracy {
    /// The time that instances have worked, summed over all instances and nodes.
    pub working_time: Duration,
    /// The part of `working_time` in which the instances were marked unhealthy.
    pub false_positive_time: Duration,
    /// The number of failures of instances.
    pub failures: u64,
    /// The failures in which a node did not find the instance unhealthy, at any time after the [`DEADLINE`].
    pub misses: u64,
    /// The times from the failures until all nodes found the instance unhealthy, in ascending order.
    pub detection_times: Vec<Duration>,
    /// The number of messages between nodes.
    pub messages: u64,
    /// The number of probes.
    pub probes: u64,
}

impl Accuracy {
    /// The false-positive time in millionths of the working time.
    pub fn false_positive_ppm(&self) -> u64 {
        let millionths = u128::from(self.false_positive_time.as_nanos()) * 1_000_000;
        millionths.div_ceil(self.working_time.as_nanos().max(1).into()) as u64
    }
}

/// The time in which an instance works, or does not.
#[derive(Clone, Copy)]
struct Period {
    start: Instant,
    end: Instant,
    /// Whether all nodes have noticed its start.
    is_noticed: bool,
    is_missed: bool,
}

impl Period {
    fn new(cluster: &mut Cluster, shortest_ms: u64, longest_ms: u64) -> Period {
        let end = cluster.now + random_span(cluster, shortest_ms, longest_ms);
        Period { start: cluster.now, end, is_noticed: false, is_missed: false }
    }
}

/// The course of a [`NodeFault`]: 3 to 10 s on a node, then 2 to 6 s on none.
struct Injector {
    fault: NodeFault,
    victim: Option<usize>,
    next_move: Instant,
    next_pause: Instant,
}

impl Injector {
    fn step(&mut self, cluster: &mut Cluster) {
        if cluster.now >= self.next_move {
            self.move_on(cluster);
        }
        if let Some(node) = self.victim
            && self.fault == NodeFault::Starvation
            && cluster.now >= self.next_pause
        {
            let end = cluster.now + random_span(cluster, 50, 2_000);
            self.next_pause = end + random_span(cluster, 25, 100);
            let node = &mut cluster.nodes[node];
            node.paused_until = end;
            if cluster.now < node.started + WARM_UP {
                node.started = end;
            }
        }
    }

    fn move_on(&mut self, cluster: &mut Cluster) {
        if let Some(node) = self.victim.take() {
            match self.fault {
                NodeFault::Crash => cluster.start(node),
                NodeFault::Starvation => {}
                NodeFault::Blindness => cluster.nodes[node].fault = None,
            }
            self.next_move = cluster.now + random_span(cluster, 2_000, 6_000);
        } else {
            let node = cluster.prng.below(cluster.nodes.len() as u64) as usize;
            match self.fault {
                NodeFault::Crash => cluster.nodes[node].detector = None,
                NodeFault::Starvation => {}
                NodeFault::Blindness => cluster.nodes[node].fault = Some(HUNG),
            }
            self.victim = Some(node);
            self.next_move = cluster.now + random_span(cluster, 3_000, 10_000);
        }
    }
}

fn random_span(cluster: &mut Cluster, shortest_ms: u64, longest_ms: u64) -> Duration {
    Duration::from_millis(cluster.prng.between(shortest_ms, longest_ms))
}

/// Runs a scenario. The same seed gives the same result.
///
/// # Panics
/// If the number of nodes is out of range, or a detector breaks its invariants.
pub fn run(scenario: &Scenario, seed: u64) -> Accuracy {
    let mut cluster = Cluster::new(seed, scenario.nodes, scenario.instances, &scenario.check);
    cluster.loss_percent = scenario.loss_percent;
    let start = cluster.now + WARM_UP;
    let injector = |&fault| Injector { fault, victim: None, next_move: start, next_pause: start };
    let mut injectors: Vec<_> = scenario.faults.iter().map(injector).collect();
    let mut periods: Vec<_> =
        (0..scenario.instances).map(|_| Period::new(&mut cluster, 2_000, 40_000)).collect();
    let mut accuracy = Accuracy::default();
    while cluster.now.since(start) < scenario.duration {
        cluster.run_for(STEP);
        for (instance, period) in periods.iter_mut().enumerate() {
            sample(&cluster, instance, period, &mut accuracy);
            if cluster.now >= period.end && cluster.instances[instance] == WORKING {
                cluster.instances[instance] =
                    if cluster.prng.chance(1, 2) { CRASHED } else { HUNG };
                *period = Period::new(&mut cluster, 6_000, 10_000);
                accuracy.failures += 1;
            } else if cluster.now >= period.end {
                cluster.instances[instance] = WORKING;
                *period = Period::new(&mut cluster, 10_000, 40_000);
            }
        }
        injectors.iter_mut().for_each(|injector| injector.step(&mut cluster));
    }
    cluster.nodes.iter().flat_map(|node| &node.detector).for_each(|it| it.check_invariants());
    accuracy.detection_times.sort_unstable();
    Accuracy { messages: cluster.messages, probes: cluster.probes, ..accuracy }
}

fn sample(cluster: &Cluster, instance: usize, period: &mut Period, accuracy: &mut Accuracy) {
    let is_serving = |node: &&Node| {
        node.detector.is_some() && cluster.now >= node.paused_until.max(node.started + WARM_UP)
    };
    let mut serving = 0;
    let mut unhealthy = 0;
    for node in cluster.nodes.iter().filter(is_serving) {
        serving += 1;
        unhealthy += u64::from(node.statuses[instance] == HealthStatus::Unhealthy);
    }
    let age = cluster.now.since(period.start);
    if cluster.instances[instance] == WORKING {
        period.is_noticed |= (serving > 0 && unhealthy == 0) || age > DEADLINE;
        if period.is_noticed {
            accuracy.working_time = accuracy.working_time + STEP.times(serving);
            accuracy.false_positive_time = accuracy.false_positive_time + STEP.times(unhealthy);
        }
    } else if unhealthy < serving {
        if age >= DEADLINE && !period.is_missed {
            period.is_missed = true;
            accuracy.misses += 1;
        }
    } else if serving > 0 && !period.is_noticed {
        period.is_noticed = true;
        accuracy.detection_times.push(age);
    }
}
