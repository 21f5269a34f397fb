//! The false positives and misses of the health detector, in its simulation.

use base::Duration;
use mesh::config::HealthCheck;
use mesh::detector::simulation::NodeFault::{self, Crash, Starvation};
use mesh::detector::simulation::{Accuracy, Scenario, run};

use crate::Figures;

/// The name, the number of nodes, and their faults.
const SCENARIOS: [(&str, usize, &[NodeFault]); 6] = [
    ("1_node", 1, &[]),
    ("3_crashing", 3, &[Crash]),
    ("3_starved", 3, &[Starvation]),
    ("3_both", 3, &[Crash, Starvation]),
    ("5_both", 5, &[Crash, Starvation]),
    ("32_both", 32, &[Crash, Starvation]),
];

/// Adds the totals of so many seeds for each scenario.
pub fn measure(figures: &mut Figures, seeds: u64) {
    let (mut failures, mut times) = (0, Vec::new());
    for (name, nodes, faults) in SCENARIOS {
        let scenario = Scenario {
            nodes,
            instances: 24,
            check: HealthCheck::default(),
            duration: Duration::from_secs(600),
            loss_percent: 5,
            faults: faults.to_vec(),
        };
        let runs: Vec<_> = (1..=seeds).map(|seed| run(&scenario, seed)).collect();
        let total = |of: fn(&Accuracy) -> u64| runs.iter().map(of).sum::<u64>();
        let share = total(|it| it.false_positive_time.as_millis()) as f64
            / total(|it| it.working_time.as_millis()) as f64;
        figures.insert(format!("detector_{name}_false_percent"), (100.0 * share).into());
        figures.insert(format!("detector_{name}_misses"), total(|it| it.misses).into());
        failures += total(|it| it.failures);
        times.extend(runs.into_iter().flat_map(|it| it.detection_times));
    }
    times.sort_unstable();
    figures.insert("detector_failures".into(), failures.into());
    for (name, place) in [("p50", times.len() / 2), ("max", times.len() - 1)] {
        figures.insert(format!("detector_{name}_ms"), times[place].as_millis().into());
    }
}
