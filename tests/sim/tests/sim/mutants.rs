//! Planted bugs. A green run means nothing unless the checkers find them.
//!
//! `cargo test --release -p sim --features mutants -- --nocapture` prints a seed that finds each
//! bug. The same seed must pass without the bug. That seed changes whenever a node behaves differently. It
//! only matters that one of the first seeds finds the bug.

use base::Duration;
use sim::bug::Bug;
use sim::plan::{Act, Moment, Plan, Profile, Reaction, Trouble, Who};
use sim::runner::{self, Options};
use sim::swarm;
use sim::trace::Trace;
use sim::world::World;

/// The number of seeds, one of which must find the bug.
const SEEDS_MAX: u64 = 500;

/// The property that nodes with this bug violate in this run, if any.
fn violation(bug: Bug, seed: u64, profile: Option<Profile>) -> Option<String> {
    let options = Options { bug: Some(bug), profile, ..Options::default() };
    let failure = runner::run(seed, &options).err()?;
    failure.violated.lines().next().map(str::to_string)
}

/// Checks that a seed finds the bug through this property, and passes without the bug.
fn must_be_found(bug: Bug, property: &str) {
    must_be_found_in(None, bug, property);
}

/// The same with a fixed profile.
fn must_be_found_in(profile: Option<Profile>, bug: Bug, property: &str) {
    let name = bug.name();
    let violated = |seed: u64| violation(bug, seed, profile);
    let finds = |seed: &u64| violated(*seed).is_some_and(|found| found.contains(property));
    let Some(seed) = (0..SEEDS_MAX).find(finds) else {
        panic!("{name} violates {property} in none of {SEEDS_MAX} seeds");
    };
    println!("{name}: seed {seed}: {property}");
    let clean = runner::run(seed, &Options { profile, ..Options::default() });
    assert!(clean.is_ok(), "seed {seed} fails without {name} too");
}

/// The same for a bug that needs rare circumstances, which `direct` arranges.
fn must_be_found_by(profile: Profile, bug: Bug, property: &str, direct: fn(&mut Plan)) {
    let violation = |seed, bug| {
        let mut plan = Plan::with_profile(seed, Some(profile));
        direct(&mut plan);
        swarm::caught(|| World::of_seed(seed, plan, bug, Trace::new(false)).run()).err()
    };
    let finds = |seed: &u64| violation(*seed, Some(bug)).is_some_and(|it| it.contains(property));
    let seed = (0..SEEDS_MAX).find(finds).expect("a seed finds the bug");
    println!("{}: seed {seed}: {property}", bug.name());
    assert_eq!(violation(seed, None), None);
}

#[test]
fn a_vote_that_is_not_on_the_disk() {
    must_be_found(Bug::Raft(raft::Mutant::NoPersistBeforeVote), "election safety");
}

#[test]
fn an_acknowledgement_of_what_is_not_on_the_disk() {
    must_be_found(Bug::Raft(raft::Mutant::AppendAckBeforePersist), "durability");
}

#[test]
fn an_entry_of_an_old_term_that_is_committed_by_counting() {
    let bug = Bug::Raft(raft::Mutant::CommitOldTermByCount);
    must_be_found_in(Some(Profile::Figure8), bug, "leader completeness");
}

#[test]
fn a_read_without_a_majority() {
    must_be_found(Bug::Raft(raft::Mutant::ReadWithoutQuorum), "linearizability");
}

#[test]
fn a_read_before_the_leader_knows_what_is_committed() {
    must_be_found(Bug::Raft(raft::Mutant::ReadBeforeOwnCommit), "linearizability");
}

#[test]
fn a_conflict_that_is_not_cut() {
    must_be_found(Bug::Raft(raft::Mutant::NoTruncateOnConflict), "state machine safety");
}

#[test]
fn a_log_that_is_cut_without_a_conflict() {
    must_be_found(Bug::Raft(raft::Mutant::TruncateAlways), "durability");
}

#[test]
fn a_commit_index_that_is_believed_beyond_what_matches() {
    must_be_found(Bug::Raft(raft::Mutant::CommitBeyondMatch), "state machine safety");
}

#[test]
fn two_votes_in_a_term() {
    let bug = Bug::Raft(raft::Mutant::VoteTwice);
    must_be_found_in(Some(Profile::Figure8), bug, "election safety");
}

#[test]
fn a_vote_for_a_log_that_is_behind() {
    must_be_found(Bug::Raft(raft::Mutant::VoteForStaleLog), "leader completeness");
}

#[test]
fn a_confirmation_of_entries_that_have_been_replaced() {
    must_be_found(Bug::Raft(raft::Mutant::LateConfirmationVouches), "durable entries");
}

#[test]
fn a_damaged_entry_that_is_taken_for_absent() {
    let bug = Bug::Raft(raft::Mutant::DamagedIsAbsent);
    must_be_found_in(Some(Profile::Rot), bug, "leader completeness");
}

#[test]
fn an_acknowledgement_of_what_is_damaged() {
    let bug = Bug::Raft(raft::Mutant::AcknowledgesDamaged);
    must_be_found_in(Some(Profile::Rot), bug, "acknowledged entries are not damaged");
}

#[test]
fn a_damaged_entry_that_is_let_go_because_one_denies_it() {
    let bug = Bug::Raft(raft::Mutant::LetsGoOnOneDenial);
    must_be_found_in(Some(Profile::Rot), bug, "leader completeness");
}

/// A successor must be elected and must write within the few milliseconds by which the clocks disagree.
#[test]
fn a_lease_that_is_as_long_as_the_promise_by_the_wrong_clock() {
    let bug = Bug::Raft(raft::Mutant::LeaseWithoutDriftMargin);
    must_be_found_by(Profile::Leases, bug, "linearizability", |plan| {
        (plan.nodes, plan.readers) = (3, 3);
        plan.tuning.clock_error_min_ppm = plan.tuning.clock_error_max_ppm;
        (plan.tuning.suspects_silence, plan.tuning.backs_off) = (true, false);
        let moment = Duration::from_micros(200);
        (plan.weather.delay_max, plan.temper.flush_max) = (moment, moment);
        plan.troubles = vec![(1, Trouble::CutOff(Who::Leader))];
        plan.reactions.clear();
    });
}

#[test]
fn a_lease_that_is_kept_across_a_pause() {
    let bug = Bug::Raft(raft::Mutant::LeaseKeptAcrossPause);
    must_be_found_in(Some(Profile::PausedLeases), bug, "linearizability");
}

#[test]
fn a_write_that_is_executed_twice() {
    must_be_found(Bug::Kv(kv::Mutant::ExecutesRepeats), "linearizability");
}

#[test]
fn a_read_that_does_not_wait_for_what_it_must_see() {
    must_be_found(Bug::Kv(kv::Mutant::ReadsDoNotWait), "linearizability");
}

#[test]
fn a_pause_that_counts_as_elapsed_time() {
    let bug = Bug::Kv(kv::Mutant::ClockCountsPauses);
    must_be_found_in(Some(Profile::Clocks), bug, "expires early");
}

#[test]
fn a_clock_that_catches_up_with_the_wall_clock() {
    let bug = Bug::Kv(kv::Mutant::ClockFollowsWall);
    must_be_found_in(Some(Profile::Clocks), bug, "expires early");
}

/// A successor must have written before the old owner wakes up, which the profile's other faults mostly
/// prevent. So these runs have only long pauses.
#[test]
fn a_write_of_a_replica_whose_epoch_has_ended() {
    let bug = Bug::Containers(containers_service::slicing::ContainerMutant::WritesWithoutFence);
    must_be_found_by(Profile::Containers, bug, "one owner", |plan| {
        (plan.nodes, plan.troubles) = (3, vec![(1, Trouble::OversleepWithWrites)]);
        (plan.trouble, plan.pause) = (Duration::from_secs(30), Duration::from_secs(8));
        plan.tuning.lease_reads = false;
        plan.reactions.clear();
    });
}

#[test]
fn a_request_that_is_carried_out_again_after_a_restore() {
    let bug = Bug::Containers(containers_service::slicing::ContainerMutant::RepeatsRequests);
    must_be_found_in(Some(Profile::Containers), bug, "exactly once");
}

#[test]
fn a_migration_that_is_committed_before_its_state_is_complete() {
    let bug = Bug::Containers(containers_service::slicing::ContainerMutant::CommitsEarly);
    must_be_found_in(Some(Profile::Containers), bug, "complete state");
}

#[test]
fn a_reset_of_a_tunnel_that_has_moved() {
    let bug = Bug::Containers(containers_service::slicing::ContainerMutant::ResetsAnyEpoch);
    must_be_found_in(Some(Profile::Containers), bug, "cut without a fault");
}

/// The source must be cut off between its last part and the commit, which few of the profile's faults do.
#[test]
fn a_source_that_goes_on_without_asking_the_log() {
    let bug = Bug::Containers(containers_service::slicing::ContainerMutant::ThawsWithoutLog);
    must_be_found_by(Profile::Containers, bug, "one owner", |plan| {
        let (moment, delay_max) = (Moment::Frozen, Duration::from_millis(2));
        plan.reactions =
            vec![Reaction { moment, chance_per_mille: 300, delay_max, act: Act::CutOff }];
        (plan.troubles, plan.pause) = (vec![(1, Trouble::Mend)], Duration::from_secs(3));
    });
}

#[test]
fn every_bug_has_a_test() {
    let source = include_str!("mutants.rs");
    for bug in Bug::all() {
        assert!(source.contains(&format!("Mutant::{})", bug.name())), "{bug:?}");
    }
    assert!(Bug::parse("votetwice").is_some());
}
