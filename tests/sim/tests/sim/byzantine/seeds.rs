//! Random runs: a seed determines its run, and every kind of fault occurs.

use sim::byzantine::Kind;
use sim::byzantine::run::run;

/// Enough seeds for every kind of Byzantine replica and fault.
const SEEDS: u64 = 60;

#[test]
fn every_behaviour_and_fault_occurs() {
    simkit::seeds::sweep(0..SEEDS, &Kind::all(), |seed| run(seed, None));
}

#[test]
fn a_seed_is_repeated_by_its_number() {
    for seed in [3, 7] {
        assert_eq!(run(seed, None), run(seed, None));
    }
}
