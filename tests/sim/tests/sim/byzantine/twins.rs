//! All scenarios with twins in a group of four.

use sim::byzantine::twins::{PARTITIONS, run};

/// Every replica has a twin in turn, including the primaries of all views that occur, with every pair of
/// partitions.
#[test]
fn every_pair_of_partitions_and_every_twin() {
    for twin in 0..4 {
        for first in 0..PARTITIONS {
            for second in 0..PARTITIONS {
                run(twin, first, second, |_| {});
            }
        }
    }
}
