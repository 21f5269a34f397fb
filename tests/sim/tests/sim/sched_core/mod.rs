//! Real schedulers on a model of the log, with faults and programs from a seed.
//!
//! `SIM_SEEDS=0..1000` runs more seeds, and `SIM_LOG=1` prints what happens.

mod checkers;
mod faults;
mod log;
mod machine;
mod operations;
mod operator;
mod programs;
mod rules;
mod scenarios;
mod schedules;
mod world;

use sched::testing::{Bug, PLANTED};
use simkit::{Counts, seeds};
use world::World;

/// What a run does to the cluster.
#[derive(Clone, Copy, Debug)]
enum Profile {
    /// Only changes of the leader, so no replica may be missed.
    Calm,
    /// Every kind of fault.
    Faulty,
    /// As calm, with groups, GPUs, priorities, drains and migrations.
    Moving,
    /// Groups, GPUs, priorities, drains and migrations with every kind of fault, some of them in the midst of
    /// migrations.
    Hostile,
    /// As hostile, with large code, restarts, and replicas that keep running without a majority.
    Operated,
    /// As operated, in a cluster that has an old member during the first half.
    Upgraded,
}

impl Profile {
    /// So many seeds pass in every run of the tests.
    fn usual_seeds(self) -> u64 {
        match self {
            Profile::Calm => 8,
            Profile::Faulty => 16,
            Profile::Moving => 4,
            Profile::Hostile | Profile::Operated => 8,
            Profile::Upgraded => 2,
        }
    }
}

/// Returns how often each thing has happened.
fn run(profile: Profile, seed: u64) -> Counts<&'static str> {
    let mut world = World::new(seed, if seed.is_multiple_of(3) { 3 } else { 5 });
    world.is_calm = matches!(profile, Profile::Calm | Profile::Moving);
    world.has_old_member = matches!(profile, Profile::Upgraded);
    world.is_operated = matches!(profile, Profile::Operated | Profile::Upgraded);
    world.is_hostile = matches!(profile, Profile::Hostile) || world.is_operated;
    let is_moving = matches!(profile, Profile::Moving) || world.is_hostile;
    world.run_for(2_000);
    if is_moving {
        world.prepare();
    }
    for step in 0..40 {
        world.has_old_member &= step < 20;
        if world.is_operated {
            world.maintain()
        } else if is_moving {
            world.rearrange()
        } else {
            world.operate()
        }
        match profile {
            Profile::Calm | Profile::Moving => world.change_leader(),
            // Migrations need replicas that run, and bring faults of their own.
            Profile::Hostile if world.prng.chance(2, 3) => {}
            _ => world.inject_fault(),
        }
        let pause_ms = world.prng.between(0, 3_000);
        world.run_for(pause_ms);
    }
    world.heal();
    world.await_convergence();
    world.counts
}

fn sweep(profile: Profile, expected: &[&'static str]) {
    seeds::sweep(0..profile.usual_seeds(), expected, |seed| run(profile, seed));
}

#[test]
fn updates_and_leader_changes_lose_no_replica() {
    sweep(Profile::Calm, &["election", "update", "promotion", "rollback", "collection"]);
}

#[test]
fn ownership_survives_every_fault() {
    let faults = ["crash", "pause", "partition", "deposed leader", "lost message", "late command"];
    let effects = ["expiry", "snapshot", "skipped step", "failed fetch", "program failure"];
    sweep(Profile::Faulty, &[&faults[..], &effects[..]].concat());
}

#[test]
fn placement_keeps_its_rules_and_migrations_lose_no_replica() {
    let placements = ["placement on GPUs", "gang", "reservation", "nomination", "eviction"];
    let moves = ["request", "drain", "preemption", "group", "defragmentation", "moved", "rejected"];
    sweep(Profile::Moving, &[&placements[..], &moves[..]].concat());
}

#[test]
fn migrations_survive_every_fault() {
    let faults = ["source struck", "target struck", "leader struck", "long stall", "late command"];
    let endings = ["moved", "evicted", "node_lost", "program_ended", "timed_out", "rejected"];
    sweep(Profile::Hostile, &[&faults[..], &endings[..]].concat());
}

#[test]
fn restarts_have_reasons_and_kept_replicas_are_adopted_or_stopped() {
    let restarts = ["restart after a loss", "restart on request", "restart after a failure"];
    sweep(Profile::Operated, &[&restarts[..], &["adoption", "spread"]].concat());
}

#[test]
fn nothing_new_reaches_the_log_before_all_members_support_it() {
    sweep(Profile::Upgraded, &["unsupported command", "placement"]);
}

/// Each bug with what it violates, and the seed at which the search begins: the last that has found it.
const BUGS: [(Bug, Profile, &str, u64); 19] = [
    (Bug::NoDriftMargin, Profile::Faulty, "one owner", 4),
    (Bug::LeaseCountedFromGrant, Profile::Faulty, "one owner", 9),
    (Bug::NoWaitAfterLeaderChange, Profile::Faulty, "one owner", 0),
    (Bug::GrantWithoutRead, Profile::Faulty, "one owner", 16),
    (Bug::GrantWhileExpiring, Profile::Faulty, "one owner", 6),
    (Bug::FormerLeaderObeyed, Profile::Faulty, "one owner", 1),
    (Bug::SessionSurvivesRestart, Profile::Faulty, "one owner", 131),
    (Bug::CapacityIgnored, Profile::Calm, "capacity", 0),
    (Bug::DrainBeforeHealthy, Profile::Calm, "availability", 0),
    (Bug::UsedImageCollected, Profile::Calm, "images", 0),
    (Bug::NoRollback, Profile::Calm, "convergence", 0),
    (Bug::MoveCountedOnce, Profile::Moving, "capacity", 1),
    (Bug::CommitBeforeComplete, Profile::Moving, "one owner", 0),
    (Bug::ResumeWithoutLog, Profile::Hostile, "one owner", 4),
    (Bug::RestartWhileMigrating, Profile::Hostile, "one owner", 11),
    (Bug::ConclusionEpochIgnored, Profile::Hostile, "one owner", 20),
    (Bug::EveryReplicaKept, Profile::Faulty, "one owner", 0),
    (Bug::CodeNotCounted, Profile::Operated, "capacity", 0),
    (Bug::ListenerIgnored, Profile::Calm, "availability", 0),
];

#[test]
fn planted_bugs_are_found() {
    for (bug, profile, property, first) in BUGS {
        PLANTED.set(Some(bug));
        let found = seeds::failures(first..first + 500, |seed| run(profile, seed)).next();
        PLANTED.set(None);
        let (seed, message) = found.unwrap_or_else(|| panic!("{bug:?} was not found"));
        println!("{bug:?} is found by seed {seed}: {message}");
        assert!(message.starts_with(property), "{bug:?} should violate {property}: {message}");
        if seed >= profile.usual_seeds() {
            run(profile, seed);
        }
    }
}
