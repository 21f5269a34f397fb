//! What several detectors do together.

use std::collections::BTreeSet;

use base::Duration;

use crate::simulation::cluster::{CRASHED, Cluster, HUNG, WORKING, name, node_id, registered};
use crate::{Detector, ProbeResult, Reason};
use meshconfig::HealthStatus::{self, Degraded, Healthy, Unhealthy};
use meshconfig::{HealthCheck, InstanceKey};

fn cluster(nodes: usize, instances: usize) -> Cluster {
    let mut cluster = Cluster::new(1, nodes, instances, &HealthCheck::default());
    run(&mut cluster, 2_000);
    cluster
}

fn run(cluster: &mut Cluster, millis: u64) {
    cluster.run_for(Duration::from_millis(millis));
    detectors(cluster).for_each(Detector::check_invariants);
}

fn detectors(cluster: &Cluster) -> impl Iterator<Item = &Detector> {
    cluster.nodes.iter().flat_map(|node| &node.detector)
}

fn checker(cluster: &Cluster, key: u32) -> usize {
    let health = detectors(cluster).next().unwrap().status(InstanceKey(key)).unwrap();
    usize::from(health.checker.get() - 1)
}

pub(super) fn changes(cluster: &Cluster) -> u64 {
    detectors(cluster).map(|detector| detector.counters().changes).sum()
}

#[track_caller]
fn assert_all(cluster: &Cluster, instance: usize, status: HealthStatus) {
    for (number, node) in
        cluster.nodes.iter().enumerate().filter(|(_, node)| node.detector.is_some())
    {
        assert_eq!(node.statuses[instance], status, "node {number}, instance {instance}");
    }
}

#[test]
fn all_nodes_follow_an_instance_through_its_statuses() {
    for nodes in [1, 2, 3, 64] {
        let mut cluster = cluster(nodes, 2);
        let unavailable = ProbeResult::Failed(Reason::Status(503));
        for (answer, status) in [
            (ProbeResult::Degraded, Degraded),
            (unavailable, Unhealthy),
            (ProbeResult::Degraded, Degraded),
            (WORKING, Healthy),
        ] {
            cluster.instances[0] = answer;
            run(&mut cluster, 2_000);
            assert_all(&cluster, 0, status);
        }
        assert_eq!(changes(&cluster), 4 * nodes as u64);
        for detector in detectors(&cluster) {
            let health = detector.status(InstanceKey(0)).unwrap();
            assert_eq!((health.reason, health.is_in_doubt), (Some(Reason::Status(503)), false));
            assert!(cluster.now.since(health.since) < Duration::from_secs(2));
        }
    }
}

#[test]
fn steady_traffic_is_small_and_one_node_checks_each_instance() {
    let mut cluster = cluster(32, 3);
    cluster.messages = 0;
    cluster.probes = 0;
    run(&mut cluster, 10_000);
    assert!(cluster.messages <= 1_400, "{}", cluster.messages);
    assert!((30..=35).contains(&cluster.probes), "{}", cluster.probes);
}

#[test]
fn one_faulty_node_changes_nothing_and_hides_nothing() {
    for fault in [CRASHED, HUNG, ProbeResult::Degraded, ProbeResult::NotRun] {
        let mut cluster = cluster(3, 9);
        let faulty = checker(&cluster, 0);
        cluster.nodes[faulty].fault = Some(fault);
        run(&mut cluster, 10_000);
        assert_eq!(changes(&cluster), 0);
        cluster.instances[0] = HUNG;
        run(&mut cluster, 5_000);
        assert_all(&cluster, 0, Unhealthy);
    }
}

#[test]
fn a_node_that_was_cut_off_does_not_bring_its_verdicts_back() {
    let mut cluster = cluster(5, 20);
    cluster.nodes[0].partition = 1;
    cluster.nodes[0].fault = Some(CRASHED);
    run(&mut cluster, 10_000);
    assert_eq!(cluster.nodes[0].statuses, [Unhealthy; 20]);
    cluster.nodes[0].partition = 0;
    run(&mut cluster, 15_000);
    assert_eq!(cluster.nodes[0].statuses, [Healthy; 20]);
    assert!(detectors(&cluster).skip(1).all(|detector| detector.counters().changes == 0));
}

#[test]
fn a_restarted_node_does_not_believe_a_faulty_one() {
    for (nodes, fault) in [(2, CRASHED), (2, HUNG), (3, CRASHED), (3, HUNG)] {
        let mut cluster = cluster(nodes, 9);
        cluster.nodes[0].fault = Some(fault);
        cluster.nodes[1].detector = None;
        run(&mut cluster, 10_000);
        cluster.start(1);
        run(&mut cluster, 10_000);
        assert!(detectors(&cluster).skip(1).all(|detector| detector.counters().changes == 0));
        assert_eq!(cluster.nodes[0].statuses, [Healthy; 9]);
    }
}

/// Lets a node run for 50 ms in every half second, which is enough to stay among the live ones.
fn starve(cluster: &mut Cluster, node: usize, millis: u64) {
    for _ in 0..millis / 500 {
        cluster.nodes[node].paused_until = cluster.now + Duration::from_millis(450);
        run(cluster, 500);
    }
}

#[test]
fn a_starved_node_and_a_faulty_one_do_not_sway_a_third() {
    let mut cluster = cluster(3, 9);
    cluster.nodes[0].fault = Some(CRASHED);
    starve(&mut cluster, 1, 20_000);
    assert_eq!(detectors(&cluster).last().unwrap().counters().changes, 0);
}

#[test]
fn a_starved_node_does_not_hold_up_a_verdict() {
    let mut cluster = cluster(2, 9);
    starve(&mut cluster, 1, 5_000);
    for (answer, status) in [(HUNG, Unhealthy), (WORKING, Healthy)] {
        cluster.instances.fill(answer);
        starve(&mut cluster, 1, 5_000);
        (0..9).for_each(|instance| assert_all(&cluster, instance, status));
        run(&mut cluster, 1_000);
    }
    assert_eq!(changes(&cluster), 2 * 2 * 9);
}

#[test]
fn a_hang_is_found_in_time_whenever_the_checker_crashes() {
    for delay_ms in (0..3_000).step_by(100) {
        let mut cluster = cluster(5, 1);
        cluster.instances[0] = HUNG;
        run(&mut cluster, delay_ms);
        let checker = checker(&cluster, 0);
        cluster.nodes[checker].detector = None;
        run(&mut cluster, 5_000 - delay_ms);
        assert_all(&cluster, 0, Unhealthy);
    }
}

#[test]
fn a_dead_instance_stays_unhealthy_while_its_witnesses_crash() {
    let mut cluster = cluster(8, 1);
    cluster.instances[0] = HUNG;
    run(&mut cluster, 5_000);
    for node in &mut cluster.nodes {
        node.detector.take_if(|detector| detector.table.entries[0].is_witness);
    }
    run(&mut cluster, 15_000);
    assert_all(&cluster, 0, Unhealthy);
    assert_eq!(changes(&cluster), 5);
}

#[test]
fn a_suspicion_on_any_node_is_checked_at_once() {
    let check = HealthCheck { interval_ms: 3_600_000, ..HealthCheck::default() };
    for node in 0..5 {
        let mut cluster = Cluster::new(1, 5, 1, &check);
        run(&mut cluster, 2_000);
        cluster.instances[0] = CRASHED;
        cluster.call(node, &|detector, now| detector.handle_suspicion(InstanceKey(0), now));
        run(&mut cluster, 400);
        assert_all(&cluster, 0, Unhealthy);
    }
}

#[test]
fn a_hint_moves_the_checks_only_if_it_is_true() {
    let mut cluster = cluster(5, 1);
    let first = checker(&cluster, 0);
    let hint = |cluster: &mut Cluster| {
        for node in 0..5 {
            cluster
                .call(node, &|detector, now| detector.handle_peer_unreachable(node_id(first), now));
        }
        run(cluster, 400);
    };
    hint(&mut cluster);
    assert!(detectors(&cluster).all(|detector| detector.counters().peers_lost == 0));
    cluster.nodes[first].detector = None;
    hint(&mut cluster);
    assert_ne!(checker(&cluster, 0), first);
}

#[test]
fn a_restarted_node_fetches_many_pages_of_votes() {
    let mut cluster = cluster(5, 1_100);
    cluster.instances[..300].fill(CRASHED);
    cluster.instances[1_099] = CRASHED;
    run(&mut cluster, 6_000);
    cluster.start(0);
    run(&mut cluster, 500);
    for (instance, &answer) in cluster.instances.iter().enumerate() {
        assert_all(&cluster, instance, if answer == CRASHED { Unhealthy } else { Healthy });
    }
}

#[test]
fn a_node_that_lags_behind_the_registry_catches_up() {
    let mut cluster = cluster(5, 2);
    let update = |cluster: &mut Cluster, keys: &[u32]| {
        let instances: Vec<_> = keys.iter().copied().map(registered).collect();
        cluster.call(0, &|detector, now| {
            detector.update(&name(0), &HealthCheck::default(), &instances, now)
        });
    };
    let late = (0..2).find(|&key| checker(&cluster, key) != 0).unwrap();
    update(&mut cluster, &[1 - late]);
    cluster.instances[late as usize] = CRASHED;
    run(&mut cluster, 5_000);
    update(&mut cluster, &[0, 1]);
    run(&mut cluster, 1_200);
    assert_all(&cluster, late as usize, Unhealthy);
}

#[test]
fn the_last_member_decides_alone() {
    let mut cluster = cluster(3, 4);
    cluster.instances[0] = CRASHED;
    run(&mut cluster, 2_000);
    cluster.nodes[1..].iter_mut().for_each(|node| node.detector = None);
    cluster.call(0, &|detector, now| detector.set_peers(&BTreeSet::new(), now));
    cluster.instances[1] = CRASHED;
    cluster.messages = 0;
    run(&mut cluster, 2_000);
    assert_eq!(cluster.nodes[0].statuses, [Unhealthy, Unhealthy, Healthy, Healthy]);
    assert_eq!(cluster.messages, 0);
}

#[test]
fn all_nodes_agree_and_calm_down_after_any_trouble() {
    for seed in 0..20 {
        let nodes = 2 + seed as usize % 9;
        let mut cluster = Cluster::new(seed, nodes, 6, &HealthCheck::default());
        cluster.loss_percent = 30;
        for _ in 0..40 {
            let node = cluster.prng.below(nodes as u64) as usize;
            let answer = [WORKING, CRASHED, HUNG][cluster.prng.below(3) as usize];
            match cluster.prng.below(6) {
                0 => cluster.nodes[node].detector = None,
                1 => cluster.start(node),
                2 => cluster.nodes[node].partition ^= 1,
                3 => cluster.nodes[node].fault = Some(answer),
                _ => cluster.instances[cluster.prng.below(6) as usize] = answer,
            }
            run(&mut cluster, 400);
        }
        cluster.loss_percent = 0;
        cluster.nodes.iter_mut().for_each(|node| {
            node.partition = 0;
            node.fault = None;
        });
        run(&mut cluster, 30_000);
        for (key, &answer) in (0..).zip(&cluster.instances) {
            assert_all(&cluster, key as usize, if answer == WORKING { Healthy } else { Unhealthy });
            let votes =
                if answer == WORKING { 0 } else { detectors(&cluster).count().min(3) as u32 };
            for detector in detectors(&cluster) {
                assert_eq!(detector.status(InstanceKey(key)).unwrap().votes, votes, "seed {seed}");
            }
        }
    }
}

#[test]
fn distant_nodes_lose_only_the_peer_that_has_crashed() {
    let lost = |cluster: &Cluster| -> u64 {
        detectors(cluster).map(|detector| detector.counters().peers_lost).sum()
    };
    for ms in [150, 400, 1_000] {
        let mut cluster = cluster(5, 4);
        cluster.round_trip = Duration::from_millis(ms);
        run(&mut cluster, 60_000);
        assert_eq!((lost(&cluster), changes(&cluster)), (0, 0), "at {ms} ms");
        cluster.nodes[0].detector = None;
        run(&mut cluster, 10_000);
        assert_eq!(lost(&cluster), 4, "at {ms} ms");
    }
}
