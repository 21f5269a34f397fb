//! Consistent hashing: agreement, balance, the movement of keys, and memory.

use super::{Bench, assert_near, instance};
use crate::balancer::{Answer, Choice};
use crate::config::LoadBalancingPolicy::ConsistentHash;
use crate::config::{HashTable, HealthStatus, InstanceKey};

const TABLES: [HashTable; 2] = [HashTable::Maglev, HashTable::Ring];
const KEYS: u64 = 4_000;

fn hashed(table: HashTable, count: u32) -> Bench {
    Bench::new(ConsistentHash, count).with(|bench| bench.policy.hash_table = table)
}

#[test]
fn nodes_agree_whatever_their_zone_history_and_order() {
    for table in TABLES {
        let [one, other] = [1, 2].map(|node| {
            let mut bench = Bench::on_node(node, ConsistentHash, 5 * u32::from(node));
            bench.sequence(1);
            bench.change(|bench| {
                bench.policy.hash_table = table;
                bench.policy.subset_size = 3;
                bench.policy.slow_start_ms = 10_000;
                bench.instances = (0..12).map(instance).collect();
                bench.instances[0].instance.zone = "a".parse().ok();
                if node == 2 {
                    bench.locality.zone = "b".parse().ok();
                    bench.instances.reverse();
                }
            });
            bench.sequence(1_000)
        });
        assert_eq!(one, other);
    }
}

/// Nodes of different versions run side by side during an upgrade.
#[test]
fn the_mapping_of_keys_is_fixed() {
    assert_eq!(
        TABLES.map(|table| hashed(table, 10).sequence(8)),
        [[6, 3, 4, 7, 7, 5, 5, 8], [5, 7, 4, 3, 7, 0, 8, 4]]
    );
}

#[test]
fn keys_are_balanced() {
    assert_near(&hashed(HashTable::Maglev, 16).counts(32_000), &[2_000; 16], 7);
    assert_near(&hashed(HashTable::Ring, 16).counts(16_000), &[1_000; 16], 40);
    assert_near(
        &hashed(HashTable::Ring, 2).with_weights(&[1, 3]).counts(KEYS),
        &[1_000, 3_000],
        35,
    );
}

#[test]
fn every_instance_is_in_the_table_at_each_size_and_with_extreme_weights() {
    for table in TABLES {
        for count in [1, 32, 33, 96, 97, 256] {
            let mut weights = vec![1; count as usize];
            weights[0] = u16::MAX;
            let mut bench = hashed(table, count).with_weights(&weights);
            let tried: Vec<_> = (0..count - 1).map(InstanceKey).collect();
            assert_eq!(bench.choose(&Choice { tried: &tried, ..Choice::ANY }), count - 1);
        }
    }
}

#[test]
fn an_unavailable_instance_moves_only_its_own_keys() {
    for table in TABLES {
        let mut bench = hashed(table, 10);
        let before = bench.sequence(KEYS);
        bench.set_health(3, HealthStatus::Unhealthy);
        let during = bench.sequence(KEYS);
        assert!(before.iter().zip(&during).all(|(&old, &new)| (old == 3) == (old != new)));
        assert!(bench.counts(KEYS).iter().all(|&count| count < 700));
        bench.set_health(3, HealthStatus::Healthy);
        assert_eq!(bench.sequence(KEYS), before);
    }
}

#[test]
fn a_removal_moves_few_keys_of_others() {
    for (table, moved_max) in [(HashTable::Maglev, KEYS / 25), (HashTable::Ring, 0)] {
        let mut bench = hashed(table, 17);
        let before = bench.sequence(KEYS);
        bench.change(|bench| drop(bench.instances.remove(3)));
        let after = bench.sequence(KEYS);
        let moved =
            before.iter().zip(&after).filter(|&(&old, &new)| old != 3 && old != new).count();
        assert!(moved as u64 <= moved_max, "{table:?}: {moved}");
    }
}

#[test]
fn a_hot_key_overflows_at_the_load_bound() {
    for table in TABLES {
        for (percent, load_max) in [(0, 100), (50, 10), (100, 10), (150, 15), (u16::MAX, 100)] {
            let mut bench =
                hashed(table, 10).with(|bench| bench.policy.hash_load_percent = percent);
            let _leases: Vec<_> = (0..100).map(|_| bench.try_pick(&Choice::ANY)).collect();
            let loads = bench.balancer.endpoints(bench.now).map(|status| status.in_progress);
            assert_eq!(loads.max(), Some(load_max));
        }
    }
}

#[test]
fn only_a_key_of_its_own_is_the_trial_of_an_instance() {
    let mut bench = hashed(HashTable::Maglev, 5);
    let before = bench.sequence(200);
    bench.answer(2, Answer::LocalError, 3);
    bench.wait(1_000);
    assert_eq!(bench.sequence(200), before);
}

#[test]
fn a_single_key_returns_from_the_backup() {
    for hash in 0..10 {
        let mut bench =
            hashed(HashTable::Maglev, 2).with(|bench| bench.instances[1].instance.priority = 1);
        bench.answer(0, Answer::LocalError, 3);
        let choice = Choice { hash, ..Choice::ANY };
        assert_eq!(bench.choose(&choice), 1);
        bench.wait(1_000);
        assert_eq!(bench.choose(&choice), 0);
    }
}

#[test]
fn tables_are_small_and_built_on_demand() {
    for (table, table_bytes) in [(HashTable::Maglev, 2_000), (HashTable::Ring, 2_560)] {
        let mut bench = hashed(table, 16);
        let idle_bytes = bench.balancer.memory_bytes();
        assert!(idle_bytes <= 16 * 112 + 256, "{idle_bytes}");
        bench.sequence(1);
        let added_bytes = bench.balancer.memory_bytes() - idle_bytes;
        assert!((table_bytes..table_bytes + 256).contains(&added_bytes), "{added_bytes}");
    }
}
