//! One detector: its schedule, its limits, and what it does with bad input.

use std::collections::BTreeSet;
use std::ops::Range;

use base::limits::{
    CLUSTER_NODES_MAX, MESH_HEALTH_ITEMS_MAX, MESH_INSTANCES_MAX, MESH_PROBES_IN_FLIGHT_MAX,
    MESH_SERVICE_INSTANCES_MAX, MESH_SERVICES_MAX,
};
use base::{Duration, Instant, Prng};

use crate::fitness::Role;
use crate::message::{CAUSES, Cause, Message, ReportKind, Request, Vote};
use crate::simulation::cluster::{CRASHED, Cluster, HUNG, WORKING, name, node_id, registered};
use crate::table::Entry;
use crate::{Detector, Output, Reason, Ticket};
use meshconfig::HealthStatus::{Degraded, Healthy, Unhealthy};
use meshconfig::{HealthCheck, InstanceKey};

const KEY: InstanceKey = InstanceKey(0);
const START: Instant = Instant::ORIGIN;

fn detector(peers: usize) -> Detector {
    let mut detector = Detector::new(node_id(0), 1, START);
    detector.set_peers(&(1..=peers).map(node_id).collect(), START);
    detector
}

fn register(detector: &mut Detector, service: u32, keys: Range<u32>) {
    let instances: Vec<_> = keys.map(registered).collect();
    detector.update(&name(service), &HealthCheck::default(), &instances, START);
}

fn outputs(detector: &mut Detector) -> Vec<Output> {
    std::iter::from_fn(|| detector.poll_output()).collect()
}

/// Runs the timers until there is a probe.
fn next_probe(detector: &mut Detector) -> (Ticket, Instant) {
    loop {
        let now = detector.poll_timeout().unwrap();
        detector.handle_timeout(now);
        if let Some(Output::Probe { ticket, .. }) = detector.poll_output() {
            return (ticket, now);
        }
    }
}

/// The number of probes in ten seconds in which `call` is made every 10 ms.
fn probes_with(cluster: &mut Cluster, call: &dyn Fn(&mut Detector, Instant)) -> u64 {
    cluster.probes = 0;
    for _ in 0..1_000 {
        cluster.call(0, call);
        cluster.run_for(Duration::from_millis(10));
    }
    cluster.probes
}

#[test]
fn without_instances_there_are_no_timers_and_no_messages() {
    let mut detector = detector(2);
    register(&mut detector, 0, 0..3);
    outputs(&mut detector);
    register(&mut detector, 0, 0..0);
    let ping = Message::Report {
        kind: ReportKind::Ping,
        role: Role::default(),
        digest: 1,
        down: Vec::new(),
    };
    detector.handle_message(node_id(1), &ping.encode(), START).unwrap();
    detector.handle_peer_unreachable(node_id(1), START);
    detector.handle_suspicion(KEY, START);
    detector.handle_timeout(Instant::from_millis(5_000));
    assert_eq!(
        (detector.poll_timeout(), detector.poll_output(), detector.status(KEY)),
        (None, None, None)
    );
}

#[test]
fn the_thresholds_count_results_in_a_row_and_disabling_the_check_ends_them() {
    let mut detector = detector(0);
    let mut check = HealthCheck { rise: 2, fall: 3, ..HealthCheck::default() };
    detector.update(&name(0), &check, &[registered(0)], START);
    let mut statuses = String::new();
    let mut last = START;
    for result in "--+---+-++---".chars() {
        let (ticket, now) = next_probe(&mut detector);
        if detector.status(KEY).unwrap().is_in_doubt {
            assert_eq!(now.since(last), Duration::from_millis(250));
        }
        detector.handle_probe(ticket, if result == '+' { WORKING } else { CRASHED }, now);
        detector.handle_probe(ticket, CRASHED, now);
        outputs(&mut detector);
        statuses.push(if detector.status(KEY).unwrap().status == Healthy { '+' } else { '-' });
        last = now;
    }
    assert_eq!(statuses, "+++++----+++-");
    check.enabled = false;
    detector.update(&name(0), &check, &[registered(0)], last);
    assert_eq!(
        outputs(&mut detector),
        [Output::Changed { service: name(0), key: KEY, status: Healthy }]
    );
    assert_eq!(detector.poll_timeout(), None);
}

#[test]
fn a_shorter_interval_applies_at_once() {
    let mut detector = detector(0);
    let check = HealthCheck { interval_ms: u32::MAX, ..HealthCheck::default() };
    detector.update(&name(0), &check, &[registered(0)], START);
    register(&mut detector, 0, 0..1);
    assert!(next_probe(&mut detector).1 <= Instant::from_millis(1_000));
}

#[test]
fn the_first_checks_are_spread_over_the_interval() {
    let mut cluster = Cluster::new(1, 1, 100, &HealthCheck::default());
    cluster.run_for(Duration::from_millis(500));
    assert!((35..65).contains(&cluster.probes));
}

#[test]
fn a_paused_node_discards_its_timeouts() {
    let mut detector = detector(0);
    register(&mut detector, 0, 0..1);
    for _ in 0..5 {
        let (ticket, _) = next_probe(&mut detector);
        detector.handle_probe(ticket, HUNG, detector.now + Duration::from_millis(1_200));
    }
    assert_eq!(detector.status(KEY).unwrap().status, Healthy);
    assert_eq!(detector.counters().timeouts_discarded, 5);
}

#[test]
fn answers_replace_only_checks_that_just_connect() {
    let answer = |detector: &mut Detector, now| detector.handle_answer(KEY, now);
    let mut cluster = Cluster::new(1, 1, 1, &HealthCheck::default());
    assert_eq!(probes_with(&mut cluster, &answer), 0);
    cluster.instances[0] = HUNG;
    cluster.run_for(Duration::from_secs(4));
    assert_eq!(cluster.nodes[0].statuses, [Unhealthy]);

    let check = HealthCheck { path: Some("/health".into()), ..HealthCheck::default() };
    let mut cluster = Cluster::new(1, 1, 1, &check);
    cluster.instances[0] = CRASHED;
    assert!(probes_with(&mut cluster, &answer) >= 10);
    assert_eq!(cluster.nodes[0].statuses, [Unhealthy]);
}

#[test]
fn suspicions_are_rate_limited() {
    let mut cluster = Cluster::new(1, 1, 1, &HealthCheck::default());
    let probes = probes_with(&mut cluster, &|detector, now| detector.handle_suspicion(KEY, now));
    assert!((19..=21).contains(&probes), "{probes}");
}

#[test]
fn overload_stretches_all_intervals_but_not_suspicions() {
    let mut cluster = Cluster::new(1, 1, MESH_INSTANCES_MAX, &HealthCheck::default());
    cluster.run_for(Duration::from_secs(20));
    assert!((5_800..=5_920).contains(&cluster.probes), "{}", cluster.probes);
    let detector = cluster.nodes[0].detector.as_ref().unwrap();
    assert!(detector.memory_bytes() <= 48 * MESH_INSTANCES_MAX + 8_192);
    let age = |entry: &Entry| (detector.tick as u16).wrapping_sub(entry.probed);
    assert!(detector.table.entries.iter().all(|entry| age(entry) <= 112), "14 s for a round");
    let key = detector.table.entries.iter().find(|entry| age(entry) == 50).unwrap().key;
    cluster.call(0, &|detector, now| detector.handle_suspicion(key, now));
    cluster.run_for(Duration::from_millis(130));
    let detector = cluster.nodes[0].detector.as_ref().unwrap();
    assert_eq!(detector.table.entries[key.0 as usize].probed, detector.tick as u16);
}

#[test]
fn probes_in_flight_are_bounded() {
    for instances in [MESH_PROBES_IN_FLIGHT_MAX, MESH_PROBES_IN_FLIGHT_MAX + 1, 256] {
        let mut detector = detector(0);
        register(&mut detector, 0, 0..instances as u32);
        for _ in 0..40 {
            detector.handle_timeout(detector.poll_timeout().unwrap());
        }
        assert_eq!(outputs(&mut detector).len(), MESH_PROBES_IN_FLIGHT_MAX);
    }
}

#[test]
fn hanging_instances_do_not_starve_the_other_checks() {
    let mut cluster = Cluster::new(1, 1, 600, &HealthCheck::default());
    cluster.instances[..500].fill(HUNG);
    cluster.run_for(Duration::from_secs(30));
    cluster.instances[500..].fill(CRASHED);
    cluster.run_for(Duration::from_secs(2));
    assert_eq!(cluster.nodes[0].statuses, [Unhealthy; 600]);
}

#[test]
fn what_exceeds_the_limits_is_ignored() {
    for excess in [0, 1, 100] {
        let mut services = detector(CLUSTER_NODES_MAX - 1 + excess);
        assert_eq!(services.peers.members, u64::MAX);
        for service in 0..(MESH_SERVICES_MAX + excess) as u32 {
            register(&mut services, service, service..service + 1);
        }
        assert_eq!(services.table.entries.len(), MESH_SERVICES_MAX);

        let mut instances = detector(0);
        for service in (0..(MESH_INSTANCES_MAX / MESH_SERVICE_INSTANCES_MAX + excess) as u32).rev()
        {
            let first = service * 1_000;
            register(
                &mut instances,
                service,
                first..first + (MESH_SERVICE_INSTANCES_MAX + excess) as u32,
            );
        }
        assert_eq!(instances.table.entries.len(), MESH_INSTANCES_MAX);
        instances.check_invariants();
    }
}

fn random_message(prng: &mut Prng) -> Message {
    let key = |prng: &mut Prng| InstanceKey((prng.below(14) as u32).wrapping_sub(2));
    let vote = |prng: &mut Prng| Vote {
        key: key(prng),
        status: [Healthy, Degraded, Unhealthy][prng.below(3) as usize],
        reason: [None, Some(Reason::Status(500)), Some(Reason::BadResponse)]
            [prng.below(3) as usize],
    };
    let digest = prng.below(3);
    let votes = (0..prng.below(6)).map(|_| vote(prng)).collect();
    let role = Role { is_starved: prng.chance(1, 2), is_sole_judge: prng.chance(1, 2) };
    match prng.below(5) {
        0 => Message::Votes { role, digest, votes },
        1 => Message::Page { digest, keys: key(prng)..=key(prng), votes },
        2 => Message::Fetch { first: key(prng) },
        3 => {
            Message::Check(vec![Request { key: key(prng), cause: CAUSES[prng.below(3) as usize] }])
        }
        _ => {
            let kind =
                [ReportKind::Heartbeat, ReportKind::Ping, ReportKind::Pong][prng.below(3) as usize];
            Message::Report { kind, role, digest, down: vec![node_id(prng.below(9) as usize)] }
        }
    }
}

#[test]
fn messages_survive_encoding_and_garbage_is_refused() {
    let mut prng = Prng::new(1);
    for _ in 0..2_000 {
        let message = random_message(&mut prng);
        let mut bytes = message.encode();
        assert_eq!(Message::decode(&bytes), Ok(message));
        let position = prng.below(bytes.len() as u64) as usize;
        bytes[position] = prng.next_u64() as u8;
        for length in 0..=bytes.len() {
            if let Ok(message) = Message::decode(&bytes[..length]) {
                assert_eq!(message.encode(), bytes[..length]);
            }
        }
    }
    for count in [MESH_HEALTH_ITEMS_MAX, MESH_HEALTH_ITEMS_MAX + 1, 100 * MESH_HEALTH_ITEMS_MAX] {
        let votes = vec![Vote { key: KEY, status: Healthy, reason: None }; count];
        let requests = vec![Request { key: KEY, cause: Cause::Suspicion }; count];
        for message in
            [Message::Votes { role: Role::default(), digest: 0, votes }, Message::Check(requests)]
        {
            assert_eq!(Message::decode(&message.encode()).is_ok(), count == MESH_HEALTH_ITEMS_MAX);
        }
    }
}

#[test]
fn a_byzantine_node_changes_no_status() {
    let mut cluster = Cluster::new(1, 3, 10, &HealthCheck::default());
    for _ in 0..3_000 {
        let bytes = random_message(&mut cluster.prng).encode();
        for node in 0..2 {
            cluster.call(node, &|detector, now| {
                detector.handle_message(node_id(2), &bytes, now).unwrap()
            });
        }
        cluster.run_for(Duration::from_millis(3));
    }
    assert_eq!(super::cluster::changes(&cluster), 0);
}

#[test]
fn any_sequence_of_calls_keeps_the_invariants() {
    for seed in 0..20 {
        let mut prng = Prng::new(seed);
        let mut detector = detector(3);
        let mut now = START;
        let mut tickets = Vec::new();
        for _ in 0..1_000 {
            now += Duration::from_millis(prng.below(60));
            let key = InstanceKey(prng.below(12) as u32);
            let peer = node_id(prng.below(6) as usize);
            let some: Vec<_> = (0..prng.below(6)).map(|_| prng.below(12) as u32).collect();
            match prng.below(12) {
                0 => {
                    let [interval_ms, timeout_ms] = [(); 2].map(|()| prng.below(3) as u32 * 500);
                    let [rise, fall] = [(); 2].map(|()| prng.below(4) as u8);
                    let check = HealthCheck {
                        interval_ms,
                        timeout_ms,
                        rise,
                        fall,
                        ..HealthCheck::default()
                    };
                    let instances: Vec<_> = some.into_iter().map(registered).collect();
                    detector.update(&name(key.0 % 2), &check, &instances, now);
                }
                1 => {
                    let peers: BTreeSet<_> =
                        some.iter().map(|&node| node_id(node as usize % 6)).collect();
                    detector.set_peers(&peers, now);
                }
                2 => detector.handle_answer(key, now),
                3 => detector.handle_suspicion(key, now),
                4 => detector.handle_peer_unreachable(peer, now),
                5..8 => {
                    detector.handle_message(peer, &random_message(&mut prng).encode(), now).unwrap()
                }
                8..10 if !tickets.is_empty() => {
                    let result = [WORKING, CRASHED, HUNG][prng.below(3) as usize];
                    detector.handle_probe(tickets.remove(0), result, now);
                }
                _ => detector.handle_timeout(now),
            }
            for output in outputs(&mut detector) {
                if let Output::Probe { ticket, .. } = output {
                    tickets.push(ticket);
                }
            }
            detector.check_invariants();
        }
    }
}
