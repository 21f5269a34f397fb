//! Groups with the maximum number of Byzantine replicas.

use base::{Duration, Instant};

use bft::Behaviour;
use sim::byzantine::cluster::Cluster;
use sim::byzantine::network::Network;

/// Every kind of Byzantine replica, as the first primary and as a backup, on a reliable and on a lossy
/// network.
#[test]
fn one_byzantine_replica_of_four() {
    for behaviour in Behaviour::ALL {
        for (index, lost, seed) in [(0, 0, 1), (0, 100, 2), (2, 0, 3), (2, 100, 4)] {
            let stable_from = Instant::from_millis(3_000);
            let network =
                if lost == 0 { Network::calm() } else { Network::lossy(lost, stable_from) };
            let mut cluster = Cluster::new(4, seed, network);
            cluster.make_byzantine(index, behaviour);
            let honest: Vec<usize> = (0..4).filter(|at| *at != index).collect();
            cluster.submit_many(30, &honest, 40);
            cluster.expect_everything(Duration::from_secs(30));
            assert!(cluster.checkers.certificates > 0, "{behaviour:?}");
        }
    }
}

/// Two Byzantine replicas of eight replicas, with every pair of behaviours.
#[test]
fn two_byzantine_replicas_of_eight() {
    let mut seed = 10;
    for one in Behaviour::ALL {
        for other in Behaviour::ALL {
            seed += 1;
            let mut cluster = Cluster::new(8, seed, Network::calm());
            cluster.make_byzantine(0, one);
            cluster.make_byzantine(1 + (seed as usize % 7), other);
            let honest: Vec<usize> =
                (0..8).filter(|at| cluster.copies[*at].adversary.is_none()).collect();
            cluster.submit_many(8, &honest, 60);
            cluster.expect_everything(Duration::from_secs(30));
        }
    }
}

/// A flooding Byzantine replica cannot use more than its allowance, so the others decide about as fast as
/// without it.
#[test]
fn a_flood_does_not_slow_the_others() {
    let time_for = |behaviour: Option<Behaviour>| {
        let mut cluster = Cluster::new(4, 20, Network::calm());
        if let Some(behaviour) = behaviour {
            cluster.make_byzantine(3, behaviour);
        }
        for at in 0..50 {
            cluster.submit(at % 3);
            cluster.wait_until(1_000, Cluster::has_executed_everything);
        }
        let checks: Vec<u64> =
            (0..3).map(|index| cluster.node(index).status().counters.verified).collect();
        (cluster.now.as_millis(), checks)
    };
    let (alone, checks_alone) = time_for(None);
    for behaviour in [Behaviour::Flood, Behaviour::Forge, Behaviour::Garbage] {
        let (flooded, checks) = time_for(Some(behaviour));
        assert!(flooded <= 2 * alone + 100, "{behaviour:?}: {flooded} ms instead of {alone}");
        let bound = |index: usize| 3 * checks_alone[index] + 500;
        assert!((0..3).all(|index| checks[index] <= bound(index)), "{checks:?} {checks_alone:?}");
    }
}

/// A replica verifies each vote of a decision at most once, and not its own. A checkpoint adds a quorum's.
#[test]
fn a_decision_costs_a_replica_at_most_one_check_for_each_signer() {
    const DECISIONS: u64 = 3;
    for (replicas, checks_max) in [(4, 12), (32, 501)] {
        let mut cluster = Cluster::new(replicas, 1, Network::calm());
        for _ in 0..DECISIONS {
            cluster.submit(1);
            cluster.expect_everything(Duration::from_secs(1));
        }
        let checks = cluster.verified();
        assert!(
            checks <= DECISIONS * checks_max,
            "{replicas} replicas have verified {checks} signatures"
        );
    }
}
