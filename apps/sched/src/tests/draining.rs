//! How nodes are drained.

use super::cluster::{in_group, over_zones, pinned, reserving, wanting, words, zoned};
use super::{Bench, PLENTY, digest};
use crate::state::{Command, Step};
use crate::{NodeKey, PlacementGroup, explain};

impl Bench {
    /// How the replicas of node 1 leave.
    fn departures(&self) -> Vec<String> {
        let replicas = explain::drain(&self.state, NodeKey(1)).unwrap().replicas;
        replicas.iter().map(|(id, departure)| format!("{id} {}", departure.unwrap())).collect()
    }

    pub(super) fn is_drained(&self) -> bool {
        explain::drain(&self.state, NodeKey(1)).unwrap().is_done()
    }
}

#[test]
fn replicas_leave_four_at_a_time_and_none_is_stopped() {
    let mut bench = Bench::of(&[100, 100]);
    bench.run_on("web", wanting(0, 1, 0), &[1; 50]);
    let cordon = Command::Cordon { node: NodeKey(1), is_cordoned: true };
    let forecast = explain::dry_run(&bench.state, &cordon).steps;
    bench.apply(&cordon).unwrap();
    let mut steps = bench.plans().concat();
    assert_eq!(
        bench.departures()[3..5],
        ["web/4 migrates to node 2", "web/5 waits for other migrations"]
    );
    assert!(steps.len() == 4 && !bench.is_drained());
    steps.extend(bench.finish());
    assert!(steps.len() == 50 && steps.iter().all(|step| matches!(step, Step::Move { .. })));
    assert!(bench.is_drained() && steps == forecast);
}

#[test]
fn replicas_that_cannot_move_are_replaced_within_their_budget_and_only_if_there_is_room() {
    let mut bench = Bench::of(&[100, 20]);
    bench.run_on("web", pinned(wanting(0, 10, 0), Some(1)), &[1; 3]);
    bench.cordon(1, true);
    assert_eq!(bench.decide(), "evict web/1 | place web/4 on 2");
    assert!(bench.departures()[1].ends_with("disruptions_max or members_min forbids stopping it"));
    assert_eq!(words(&bench.finish()), "evict web/2, place web/1 on 2");
    assert_eq!(bench.departures(), ["web/3 no node has room: 1 lacks CPU"]);
}

#[test]
fn a_replica_keeps_its_room_while_it_waits_to_try_again_and_says_if_that_is_gone() {
    let mut bench = Bench::of(&[100, 100]);
    bench.run_on("web", wanting(0, 100, 1), &[1]);
    bench.cordon(1, true);
    bench.put("low", wanting(1, 100, 0)).unwrap();
    assert_eq!(bench.decide(), "move web/1 to 2");
    bench.fail_migration("web");
    assert_eq!(bench.decide(), "");
    assert_eq!(bench.departures(), ["web/1 will try again after failed migration 1 of 5"]);
    bench.put("high", wanting(1, 100, 2)).unwrap();
    assert_eq!(bench.decide(), "place high/1 on 2");
    assert_eq!(bench.departures(), ["web/1 no node has room: 1 lacks CPU"]);
}

#[test]
fn two_replicas_never_count_on_the_same_room() {
    let mut bench = Bench::of(&[100, 10]);
    bench.run_on("a", pinned(wanting(0, 10, 0), None), &[1]);
    bench.run_on("b", pinned(wanting(0, 10, 0), None), &[1]);
    bench.cordon(1, true);
    assert_eq!(words(&bench.finish()), "evict a/1, place a/2 on 2");
}

#[test]
fn a_replica_without_room_displaces_lower_priorities_which_do_not_take_that_room_back() {
    let mut bench = Bench::of(&[100, 100]);
    bench.run_on("high", wanting(0, 100, 1), &[1]);
    bench.run_on("low", wanting(0, 50, 0), &[2, 2]);
    bench.cordon(1, true);
    assert_eq!(bench.decide(), "evict low/1, evict low/2");
    bench.observe(2, &super::replica("low", 1), None);
    assert_eq!(bench.decide(), "");
    assert_eq!(bench.departures(), ["high/1 waits for room on node 2"]);
    assert_eq!(words(&bench.finish()), "move high/1 to 2");
}

#[test]
fn a_cluster_group_leaves_for_a_domain_that_takes_all_of_it_and_reservations_are_made_anew() {
    let mut bench = zoned(&[("a", 100), ("b", 50), ("c", 50), ("c", 50)]);
    bench.put_group("g", over_zones(PlacementGroup::Cluster)).unwrap();
    bench.run_on("web", in_group("g", wanting(0, 40, 0)), &[1, 1]);
    bench.put("spare", reserving(wanting(0, 20, 0), 1)).unwrap();
    assert_eq!(bench.decide(), "reserve spare/65535 on 1");
    bench.cordon(1, true);
    assert_eq!(
        bench.decide(),
        "drain spare/65535, move web/1 to 3, move web/2 to 4 | reserve spare/65535 on 2"
    );
}

#[test]
fn a_node_is_not_drained_while_its_images_have_too_few_other_copies() {
    let mut bench = Bench::usual();
    assert!(!bench.is_drained() && explain::drain(&bench.state, NodeKey(2)).is_none());
    bench.cordon(1, true);
    let scarce = |bench: &Bench| {
        let images = explain::drain(&bench.state, NodeKey(1)).unwrap().images;
        images.first().map(|image| (image.copies, image.wanted))
    };
    assert_eq!(scarce(&bench), Some((0, 1)));
    (2..=5).for_each(|node| _ = bench.join(node, PLENTY).unwrap());
    for (node, copies) in (2..).zip(0..3) {
        assert!(scarce(&bench) == Some((copies, 3)) && !bench.is_drained());
        bench.report(node, vec![], vec![(digest(1), true)]).unwrap();
    }
    assert!(bench.is_drained());
}
