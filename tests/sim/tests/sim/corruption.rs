//! Rare disk damage: some that the nodes can only repair together, and some that a cluster cannot survive.

use base::Duration;
use sim::counts::Kind;

use crate::scenarios::{lost_state, quiet_cluster, tails_of_two_leaders};

/// The cluster stops and every node reports why, instead of continuing without the entry.
#[test]
fn an_entry_that_no_disk_holds_is_not_forgotten() {
    for seed in 0..10 {
        let mut world = quiet_cluster(seed, 100_000);
        (0..4).for_each(|_| world.ids().for_each(|id| world.ask(id)));
        world.run_for(Duration::from_secs(1));
        world.ids().for_each(|id| world.crash(id));
        let lost = world.destroy_an_entry();
        assert!(world.committed() > lost);
        world.ids().for_each(|id| world.start(id));
        world.run_for(Duration::from_secs(8));
        for id in world.ids() {
            let damage = world.raft(id).damage_status();
            assert_eq!(damage.nowhere, Some(lost), "seed {seed}: node {id} says why");
        }
        assert_eq!(world.leaders().count(), 0, "seed {seed}: nobody leads without entry {lost}");
        let committed = world.committed();
        world.run_for(Duration::from_secs(3));
        assert_eq!(world.committed(), committed, "seed {seed}: nothing goes on");
    }
}

/// Two nodes have damaged entries. Neither votes for a candidate that lacks its entry, and neither can lead.
#[test]
fn nodes_that_wait_for_each_other_let_go_of_what_was_never_committed() {
    let mut void = 0;
    for seed in 0..10 {
        let (mut world, damaged) = tails_of_two_leaders(seed);
        world.ids().for_each(|id| world.start(id));
        let summary = world.check_recovery();
        assert!(damaged > 0, "seed {seed}");
        void += summary.counts.get(Kind::EntriesVoid);
    }
    assert!(void > 5, "{void}");
}

#[test]
fn a_node_without_a_state_has_it_from_another() {
    for seed in 0..10 {
        let (mut world, victim) = lost_state(seed);
        world.start(victim);
        world.run_for(Duration::from_secs(1));
        assert_eq!(world.raft(victim).damage_status().state, None);
        let summary = world.check_recovery();
        assert_eq!(summary.counts.get(Kind::StatesRecalled), 1, "seed {seed}");
    }
}

/// All nodes have lost their snapshots. The cluster stops, and every node reports why.
#[test]
fn a_state_that_no_disk_holds_is_not_made_up() {
    for seed in 0..5 {
        let (mut world, victim) = lost_state(seed);
        for id in world.others(victim) {
            world.crash(id);
            world.damage_snapshots(id);
        }
        world.ids().for_each(|id| world.start(id));
        world.run_for(Duration::from_secs(8));
        assert_eq!(world.leaders().count(), 0, "seed {seed}");
        for id in world.ids() {
            let damage = world.raft(id).damage_status();
            assert!(damage.state.is_some(), "seed {seed}: node {id} says why");
        }
    }
}
