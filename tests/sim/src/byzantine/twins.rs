//! Twins (S. Bano and others, "Twins: BFT systems made robust", OPODIS '21): a Byzantine replica consists of
//! two copies of a replica, which run the unmodified code with the same key. They equivocate, vote twice and
//! forget, without a special implementation of these faults.

use base::{Duration, Instant};
use bft::Config;

use super::cluster::Cluster;
use super::network::Network;

/// The number of ways to divide five copies into at most two groups: one bit for each copy but the first.
pub const PARTITIONS: u32 = 16;

fn groups(code: u32) -> Vec<u32> {
    (0..5).map(|index| if index == 0 { 0 } else { code >> (index - 1) & 1 }).collect()
}

/// Runs two rounds with a partition each, which are long enough for a view change, then connects all copies.
///
/// # Panics
/// If a property is violated.
pub fn run(twin: usize, first: u32, second: u32, change: impl Fn(&mut Config)) {
    let round = Duration::from_millis(900);
    let mut network = Network::lossy(0, Instant::from_millis(1_800));
    network.conditions.delay_max = Duration::from_millis(4);
    network.groups = groups(first);
    let seed = u64::from(first * PARTITIONS + second) * 4 + twin as u64;
    let mut cluster = Cluster::with(4, seed, network, change);
    cluster.add_twin(twin);
    for partition in [first, second] {
        cluster.network.groups = groups(partition);
        for index in 0..5 {
            cluster.submit(index);
        }
        cluster.run(round);
    }
    // Requests that were only sent to the twins may be lost. Clients send them again to another replica.
    let honest = if twin == 0 { 1 } else { 0 };
    cluster.submit_all_again(&[honest]);
    cluster.expect_everything(Duration::from_secs(30));
}
