//! The targets for false positives and detection times.

use base::Duration;

use crate::simulation::NodeFault::{self, Blindness, Crash, Starvation};
use crate::simulation::{Accuracy, DEADLINE, Scenario, run};
use meshconfig::HealthCheck;

fn scenario(nodes: usize, loss_percent: u64, faults: &[NodeFault]) -> Scenario {
    Scenario {
        nodes,
        instances: 24,
        check: HealthCheck::default(),
        // One false positive is visible on all nodes for about a second, so short runs say little.
        duration: Duration::from_secs(if nodes <= 8 { 600 } else { 120 }),
        loss_percent,
        faults: faults.to_vec(),
    }
}

#[test]
fn the_targets_are_met_with_packet_loss_and_faulty_nodes() {
    let only_loss = [1, 2, 5].map(|nodes| scenario(nodes, 5, &[]));
    let one_fault = [Crash, Starvation, Blindness].map(|fault| scenario(3, 5, &[fault]));
    let two_faults = [5, 8, 32].map(|nodes| scenario(nodes, 5, &[Starvation, Crash]));
    for scenario in [only_loss, one_fault, two_faults].as_flattened() {
        let accuracy = run(scenario, scenario.nodes as u64);
        assert!(accuracy.detection_times.len() >= 20, "{accuracy:?}");
        assert!(accuracy.false_positive_ppm() <= 1_000, "{scenario:?} {accuracy:?}");
        assert_eq!(accuracy.misses, 0, "{scenario:?} {accuracy:?}");
        assert!(accuracy.detection_times.last() <= Some(&DEADLINE), "{scenario:?}");
    }
}

#[test]
fn the_last_fit_node_is_enough_to_meet_the_targets() {
    for (nodes, faults) in
        [(2, &[Starvation][..]), (3, &[Starvation, Crash]), (4, &[Starvation, Crash])]
    {
        let runs = [1_001, 1_002, 1_003, 1_004].map(|seed| run(&scenario(nodes, 5, faults), seed));
        let total = |of: fn(&Accuracy) -> u64| runs.iter().map(of).sum::<u64>();
        assert!(total(|it| it.failures) > 1_500);
        assert_eq!(total(|it| it.misses), 0, "{nodes} nodes");
        let mean_ppm = total(Accuracy::false_positive_ppm) / runs.len() as u64;
        assert!(mean_ppm <= 1_000, "{nodes} nodes: {mean_ppm} ppm");
    }
}

#[test]
fn the_simulation_is_deterministic_and_finds_fault_with_a_bad_check() {
    let check =
        HealthCheck { interval_ms: 6_000, timeout_ms: 500, fall: 1, ..HealthCheck::default() };
    let scenario = Scenario { check, ..scenario(1, 5, &[]) };
    let accuracy = run(&scenario, 1);
    assert!(accuracy.misses > 0 && accuracy.false_positive_ppm() > 1_000);
    assert_eq!(accuracy, run(&scenario, 1));
}
