//! Membership changes while clients send requests.

use base::{Duration, NodeId};
use raft::Change;
use sim::plan::{Plan, Profile, node};
use sim::runner::{self, Options};
use sim::world::{Changes, World};

const SECOND: Duration = Duration::from_secs(1);

/// A cluster with clients. The seed determines the network and the disks, but only the test injects faults.
fn cluster(nodes: u16, seed: u64) -> World {
    let plan = Plan::quiet(seed, nodes);
    let mut world = World::new(plan, seed);
    world.start_clients();
    world.run_for(SECOND);
    world
}

fn leader(world: &mut World) -> NodeId {
    world.wait_for(10, 5_000, |world| world.leaders().max_by_key(|id| world.term(*id)))
}

/// Runs until a node is a voter in the committed configuration, as far as the leader knows.
fn wait_for_vote(world: &mut World, id: NodeId, seed: u64) {
    for _ in 0..500 {
        let leader = leader(world);
        if world.configuration(leader).voters.contains(&id) {
            return;
        }
        world.run_for(Duration::from_millis(10));
    }
    panic!("seed {seed}: node {id} does not vote");
}

fn others(world: &World, than: NodeId) -> Vec<NodeId> {
    world.others(than).collect()
}

#[test]
fn a_node_joins_while_writes_go_on_and_counts_from_then_on() {
    for seed in 0..12 {
        let mut world = cluster(3, seed);
        let leader = leader(&mut world);
        // The contact is a follower, which forwards the request.
        let new = world.add(others(&world, leader)[0]);
        wait_for_vote(&mut world, new, seed);
        // Three of four voters are a majority.
        world.crash(leader);
        world.run_for(SECOND);
        world.ask(new);
        world.start(leader);
        let summary = world.check_recovery();
        assert!(summary.entries > 50, "seed {seed}: {} entries", summary.entries);
        assert_eq!(world.configuration(new).voters, [1, 2, 3, 4].map(node));
    }
}

/// The transfer of an older snapshot would start again with the one that is being taken.
#[test]
fn a_new_node_waits_for_the_snapshot_that_is_being_taken() {
    const VALUE_BYTES: usize = 100 * 1024;
    const KEYS: usize = 50;
    let mut plan = Plan::quiet(1, 3);
    plan.tuning.snapshot_entries = 40;
    let mut world = World::new(plan, 1);
    let leader = leader(&mut world);
    let (mut values, mut has_older) = (0, false);
    loop {
        let is_taking = world.order(leader, "raft status").0.contains("writing a snapshot");
        if is_taking && has_older {
            break;
        }
        has_older |= values > 100;
        world.store(leader, &format!("key:{}", values % KEYS), vec![1; VALUE_BYTES]);
        values += 1;
        assert!(values < 200, "no snapshot was taken");
    }
    let new = world.add(leader);
    wait_for_vote(&mut world, new, 1);
    let parts = world.raft(leader).counters().snapshot_parts_sent;
    let needed = (KEYS * VALUE_BYTES / base::limits::SNAPSHOT_PART_MAX_BYTES) as u64;
    assert!(parts <= needed + 2, "{parts} parts were sent, {needed} are the whole state");
}

#[test]
fn a_node_that_is_interrupted_on_its_way_in_goes_on() {
    for seed in 0..12 {
        let mut world = cluster(3, seed);
        let new = world.add(node(1 + (seed % 3) as u16));
        for millis in [1 + seed, 3 * seed, 10 * seed] {
            world.run_for(Duration::from_millis(millis));
            world.crash(new);
            world.run_for(Duration::from_millis(20));
            world.start(new);
        }
        // The node's contact is off for a while, and may be the leader.
        world.crash(node(1));
        world.run_for(Duration::from_millis(500));
        world.start(node(1));
        wait_for_vote(&mut world, new, seed);
        world.check_recovery();
    }
}

#[test]
fn the_leader_is_removed_by_any_node_and_is_quiet() {
    for seed in 0..12 {
        let mut world = cluster(if seed % 2 == 0 { 3 } else { 5 }, seed);
        let old = leader(&mut world);
        let asked = if seed % 3 == 0 { old } else { others(&world, old)[0] };
        let (text, status) = world.order(asked, &format!("raft remove {old}"));
        assert_eq!(status, 0, "seed {seed}: {text}");
        assert!(text.contains("is removed"), "seed {seed}: {text}");
        world.run_for(SECOND);
        let new = leader(&mut world);
        assert_ne!(new, old, "seed {seed}");
        let (text, _) = world.order(old, "raft status");
        assert!(text.contains("removed"), "seed {seed}: {text}");
        // After a restart, the removed node must not disturb the others.
        let term = world.term(new);
        world.crash(old);
        world.start(old);
        world.run_for(SECOND.times(2));
        assert_eq!((world.term(new), leader(&mut world)), (term, new), "seed {seed}");
        world.retire(old);
        world.check_recovery();
    }
}

/// A node that was off when it was removed learns that when it returns.
#[test]
fn a_node_that_was_removed_while_it_was_off_is_told() {
    let mut world = cluster(3, 1);
    let leader = leader(&mut world);
    let away = others(&world, leader)[0];
    world.crash(away);
    let (text, status) = world.order(leader, &format!("raft remove {away}"));
    assert_eq!(status, 0, "{text}");
    world.run_for(SECOND);
    world.start(away);
    world.run_for(SECOND.times(2));
    let (text, _) = world.order(away, "raft status");
    assert!(text.contains("removed"), "{text}");
    let (text, status) = world.order(away, "raft remove 1");
    assert_eq!(status, 1, "{text}");
    world.retire(away);
    world.check_recovery();
}

/// The leader has not noticed yet that it is alone.
#[test]
fn a_removal_just_after_the_majority_has_failed_never_takes_effect() {
    for seed in 0..6 {
        let mut world = cluster(3, seed);
        let leader = leader(&mut world);
        let lost = others(&world, leader);
        lost.iter().for_each(|id| world.crash(*id));
        let (text, status) = world.order(leader, &format!("raft remove {}", lost[1]));
        assert!(status == 1 && text.contains("is not removed"), "seed {seed}: {text}");
        lost.iter().for_each(|id| world.start(*id));
        world.check_recovery();
        assert_eq!(world.configuration(leader).voters, [1, 2, 3].map(node), "seed {seed}");
    }
}

/// While a member was off, all members that it knew were replaced. It must learn that from the new ones.
#[test]
fn a_member_that_was_away_meets_a_group_of_others() {
    let mut world = cluster(3, 2);
    let away = node(3);
    world.crash(away);
    for _ in 0..2 {
        let contact = leader(&mut world);
        let new = world.add(contact);
        wait_for_vote(&mut world, new, 2);
    }
    for gone in [1, 2].map(node) {
        let leader = leader(&mut world);
        let (text, status) = world.order(leader, &format!("raft remove {gone}"));
        assert_eq!(status, 0, "{text}");
        world.run_for(SECOND);
        world.retire(gone);
    }
    world.start(away);
    world.run_for(SECOND.times(2));
    world.ask(away);
    world.check_recovery();
    assert_eq!(world.configuration(away).voters, [3, 4, 5].map(node));
}

/// Two of five members are removed in one change, during which all machines lose power.
#[test]
fn a_joint_change_meets_a_power_cut() {
    let (mut undone, mut done) = (0, 0);
    for seed in 0..40 {
        let mut world = cluster(5, seed);
        let leader_then = leader(&mut world);
        let leaving = &others(&world, leader_then)[..2];
        let changes = [Change::Remove(leaving[0]), Change::Remove(leaving[1])];
        world.change(leader_then, &changes).expect("it leads, and nothing is under way");
        world.run_for(Duration::from_micros(300 * seed));
        world.blackout();
        world.run_for(SECOND.times(2));
        let leader = leader(&mut world);
        let configuration = world.configuration(leader);
        assert!(!configuration.is_joint(), "seed {seed}: it is left, or was never entered");
        if configuration.voters.len() == 3 {
            leaving.iter().for_each(|id| world.retire(*id));
            done += 1;
        } else {
            assert_eq!(configuration.voters.len(), 5, "seed {seed}: never in between");
            undone += 1;
        }
        world.check_recovery();
    }
    assert!(done > 5 && undone > 5, "both happen: {done} done, {undone} undone");
}

/// Random membership changes while machines and the network fail. Some seeds have found bugs that the tests
/// of the services had missed: 38 (the leader that admitted a node is lost, together with its entry), 222
/// (the contact was removed), 52 (a member starts with more configurations than it remembers).
#[test]
fn whatever_fails_meanwhile_members_come_and_go() {
    let options = Options { profile: Some(Profile::Members), ..Options::default() };
    let mut changes = Changes::default();
    for seed in (0..60).chain([222]) {
        let run = runner::run(seed, &options);
        let Changes { joins, removals, joint } = run.passed().changes;
        changes.joins += joins;
        changes.removals += removals;
        changes.joint += joint;
    }
    let Changes { joins, removals, joint } = changes;
    assert!(joins > 100 && removals > 50 && joint > 10, "it has happened: {changes:?}");
}

#[test]
fn what_cannot_be_is_refused_with_a_reason() {
    let mut world = cluster(1, 3);
    let refused = |world: &mut World, command: &str, reason: &str| {
        let (text, status) = world.order(node(1), command);
        assert!(status != 0 && text.contains(reason), "{command}: {status}, {text}");
    };
    refused(&mut world, "raft remove 9", "no such member");
    refused(&mut world, "raft remove 1", "last voter");
    refused(&mut world, "raft remove", "usage");
    refused(&mut world, "raft remove 0", "usage");
    let mut world = cluster(3, 4);
    world.cut_off(&[node(1)]);
    world.run_for(SECOND);
    refused(&mut world, "raft remove 2", "no leader is known");
    world.mend();
    world.check_recovery();
}
