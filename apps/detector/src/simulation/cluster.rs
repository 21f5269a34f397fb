//! Detectors, instances and the network between them, in simulated time.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use base::limits::{MESH_HEALTH_MESSAGE_MAX_BYTES, MESH_SERVICE_INSTANCES_MAX};
use base::{Duration, Instant, NodeId, Prng};

use crate::{Detector, Output, ProbeResult, Reason, Ticket};
use meshconfig::{HealthCheck, HealthStatus, InstanceKey, Name, Registered, ServiceInstance};

/// A probe needs a SYN, its acknowledgement, a request and a response.
const PROBE_SEGMENTS: usize = 4;

/// TCP waits so long for a lost segment, and twice as long each further time.
const RETRANSMISSION: Duration = Duration::from_secs(1);

const LATENCY_MIN: Duration = Duration::from_micros(200);
const LATENCY_MAX: Duration = Duration::from_millis(5);

/// What an instance that works answers.
pub const WORKING: ProbeResult = ProbeResult::Passed;
/// What a probe finds after a crash.
pub const CRASHED: ProbeResult = ProbeResult::Failed(Reason::Refused);
/// What a probe finds if nothing answers.
pub const HUNG: ProbeResult = ProbeResult::Failed(Reason::Timeout);

/// A machine.
pub struct Node {
    /// `None` after a crash.
    pub detector: Option<Detector>,
    /// The status of each instance, according to its outputs.
    pub statuses: Vec<HealthStatus>,
    pub started: Instant,
    pub paused_until: Instant,
    /// What all of its probes find, if it is faulty.
    pub fault: Option<ProbeResult>,
    /// Messages travel only within a partition.
    pub partition: u8,
    timer: Option<Instant>,
}

enum Event {
    Timer,
    Message { from: usize, bytes: Vec<u8> },
    Probe { ticket: Ticket, instance: usize, started: Instant },
}

/// Nodes and instances are numbered from 0. The number of an instance is its key.
pub struct Cluster {
    pub now: Instant,
    pub prng: Prng,
    pub nodes: Vec<Node>,
    /// What each instance answers.
    pub instances: Vec<ProbeResult>,
    pub loss_percent: u64,
    /// What distance adds to the round trip between two nodes.
    pub round_trip: Duration,
    pub messages: u64,
    pub probes: u64,
    check: HealthCheck,
    events: BTreeMap<(Instant, u64), (usize, Event)>,
    events_added: u64,
}

/// The ID of a node.
pub fn node_id(node: usize) -> NodeId {
    NodeId::new(node as u16 + 1).expect("too many nodes")
}

/// An instance with this key.
pub fn registered(key: u32) -> Registered {
    let address = "host:3000".parse().expect("the address is valid");
    Registered { key: InstanceKey(key), id: name(key), instance: ServiceInstance::at(address) }
}

/// A name with a number.
pub fn name(number: u32) -> Name {
    format!("n{number}").parse().expect("the name is valid")
}

impl Cluster {
    pub fn new(seed: u64, nodes: usize, instances: usize, check: &HealthCheck) -> Cluster {
        let stopped = |_| Node {
            detector: None,
            statuses: Vec::new(),
            started: Instant::ORIGIN,
            paused_until: Instant::ORIGIN,
            fault: None,
            partition: 0,
            timer: None,
        };
        let mut cluster = Cluster {
            now: Instant::ORIGIN,
            prng: Prng::new(seed),
            nodes: (0..nodes).map(stopped).collect(),
            instances: alloc::vec![WORKING; instances],
            loss_percent: 0,
            round_trip: Duration::ZERO,
            messages: 0,
            probes: 0,
            check: check.clone(),
            events: BTreeMap::new(),
            events_added: 0,
        };
        for node in 0..nodes {
            let delay = cluster.prng.below(200_000 / nodes as u64);
            cluster.run_for(Duration::from_micros(delay));
            cluster.start(node);
        }
        cluster
    }

    /// Starts a node that remembers nothing.
    pub fn start(&mut self, node: usize) {
        let mut detector = Detector::new(node_id(node), self.prng.next_u64(), self.now);
        let peers = (0..self.nodes.len()).filter(|&peer| peer != node);
        detector.set_peers(&peers.map(node_id).collect::<BTreeSet<_>>(), self.now);
        let instances: Vec<_> = (0..self.instances.len() as u32).map(registered).collect();
        for (service, instances) in (0..).zip(instances.chunks(MESH_SERVICE_INSTANCES_MAX)) {
            detector.update(&name(service), &self.check, instances, self.now);
        }
        self.events.retain(|_, (receiver, _)| *receiver != node);
        let state = &mut self.nodes[node];
        state.detector = Some(detector);
        state.started = self.now.max(state.paused_until);
        state.timer = None;
        state.statuses = alloc::vec![HealthStatus::Healthy; instances.len()];
        self.call(node, &|_, _| {});
    }

    pub fn run_for(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(first) = self.events.first_entry().filter(|first| first.key().0 <= end) {
            let ((time, _), (node, event)) = first.remove_entry();
            self.now = time;
            if time < self.nodes[node].paused_until {
                self.add(self.nodes[node].paused_until, node, event);
            } else {
                self.deliver(node, event);
            }
        }
        self.now = end;
    }

    /// Calls the detector of a node, if it runs, and carries out its outputs.
    pub fn call(&mut self, node: usize, call: &dyn Fn(&mut Detector, Instant)) {
        let Some(detector) = &mut self.nodes[node].detector else { return };
        detector.set_round_trip(self.round_trip);
        call(detector, self.now);
        let outputs: Vec<_> = core::iter::from_fn(|| detector.poll_output()).collect();
        let timeout = detector.poll_timeout();
        for output in outputs {
            self.carry_out(node, output);
        }
        if let Some(time) = timeout
            && self.nodes[node].timer.replace(time) != timeout
        {
            self.add(time.max(self.now), node, Event::Timer);
        }
    }

    fn carry_out(&mut self, node: usize, output: Output) {
        match output {
            Output::Changed { key, status, .. } => {
                self.nodes[node].statuses[key.0 as usize] = status
            }
            Output::Send { to, message } => {
                assert!(message.len() <= MESH_HEALTH_MESSAGE_MAX_BYTES);
                self.messages += 1;
                let to = usize::from(to.get() - 1);
                if self.nodes[node].partition == self.nodes[to].partition && !self.is_lost() {
                    let way = Duration::from_nanos(self.round_trip.as_nanos() / 2);
                    let arrival = self.now + way + self.latency();
                    self.add(arrival, to, Event::Message { from: node, bytes: message });
                }
            }
            Output::Probe { ticket, key, .. } => {
                self.probes += 1;
                let end = self.now + self.probe_duration().min(self.timeout());
                self.add(
                    end,
                    node,
                    Event::Probe { ticket, instance: key.0 as usize, started: self.now },
                );
            }
        }
    }

    fn deliver(&mut self, node: usize, event: Event) {
        match event {
            Event::Timer if self.nodes[node].timer.is_none_or(|time| time > self.now) => {}
            Event::Timer => {
                self.nodes[node].timer = None;
                self.call(node, &Detector::handle_timeout);
            }
            Event::Message { from, bytes } => self.call(node, &|detector, now| {
                detector
                    .handle_message(node_id(from), &bytes, now)
                    .expect("detectors send valid messages");
            }),
            Event::Probe { ticket, instance, started } => {
                // A node that wakes up after the deadline sees a timeout, even if the answer is waiting.
                let deadline = started + self.timeout();
                let answer = self.nodes[node].fault.unwrap_or(self.instances[instance]);
                if answer == HUNG && self.now < deadline {
                    self.add(deadline, node, event);
                } else {
                    let result = if self.now < deadline { answer } else { HUNG };
                    self.call(node, &|detector, now| detector.handle_probe(ticket, result, now));
                }
            }
        }
    }

    fn probe_duration(&mut self) -> Duration {
        let mut duration = Duration::ZERO;
        for _ in 0..PROBE_SEGMENTS {
            let mut wait = RETRANSMISSION;
            while duration < self.timeout() && self.is_lost() {
                duration = duration + wait;
                wait = wait.times(2);
            }
            duration = duration + self.latency();
        }
        duration
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.check.timeout_ms.into())
    }

    fn is_lost(&mut self) -> bool {
        self.prng.chance(self.loss_percent, 100)
    }

    fn latency(&mut self) -> Duration {
        self.prng.duration_between(LATENCY_MIN, LATENCY_MAX)
    }

    fn add(&mut self, time: Instant, node: usize, event: Event) {
        self.events_added += 1;
        self.events.insert((time, self.events_added), (node, event));
    }
}
