//! Planted bugs. A green run means nothing unless the checkers find them.
//!
//! `cargo test --release -p sim --features mutants -- --nocapture` prints a seed that finds each
//! bug. The same seed must pass without the bug. That seed changes whenever a node behaves differently. It
//! only matters that one of the first seeds finds the bug.

use base::Duration;
use containers_service::slicing::ContainerMutant;
use sim::bug::Bug;
use sim::plan::{Action, Fault, Moment, Plan, Profile, Reaction, Target};
use sim::trace::Trace;
use sim::world::World;
use simkit::seeds;

/// The number of seeds, one of which must find the bug.
const SEEDS_MAX: u64 = 500;

/// Checks that a seed finds the bug through this property, and passes without the bug. Without a profile,
/// each seed draws its own. `adjust` can arrange rare circumstances that the bug needs.
fn assert_found(profile: Option<Profile>, bug: Bug, property: &str, adjust: fn(&mut Plan)) {
    let violation = |seed, bug| {
        let mut plan = Plan::with_profile(seed, profile);
        adjust(&mut plan);
        let message =
            seeds::caught(|| World::of_seed(seed, plan, bug, Trace::new(false)).run()).err()?;
        Some(message.lines().next().unwrap_or_default().to_owned())
    };
    let finds = |seed: &u64| violation(*seed, Some(bug)).is_some_and(|it| it.contains(property));
    let seed = (0..SEEDS_MAX).find(finds).expect("a seed finds the bug");
    println!("{}: seed {seed}: {property}", bug.name());
    assert_eq!(violation(seed, None), None, "seed {seed} fails without the bug too");
}

/// Declares a test for each bug that is found without adjusting the plan.
macro_rules! found {
    ($($test:ident: $bug:expr, $profile:expr, $property:literal;)*) => {$(
        #[test]
        fn $test() {
            assert_found($profile, $bug, $property, |_| {});
        }
    )*};
}

found! {
    a_vote_that_is_not_on_the_disk:
        Bug::Raft(raft::Mutant::NoPersistBeforeVote), None, "election safety";
    an_acknowledgement_of_what_is_not_on_the_disk:
        Bug::Raft(raft::Mutant::AppendAckBeforePersist), None, "durability";
    a_read_without_a_majority:
        Bug::Raft(raft::Mutant::ReadWithoutQuorum), None, "linearizability";
    a_read_before_the_leader_knows_what_is_committed:
        Bug::Raft(raft::Mutant::ReadBeforeOwnCommit), None, "linearizability";
    a_conflict_that_is_not_cut:
        Bug::Raft(raft::Mutant::NoTruncateOnConflict), None, "state machine safety";
    a_log_that_is_cut_without_a_conflict:
        Bug::Raft(raft::Mutant::TruncateAlways), None, "durability";
    a_commit_index_that_is_believed_beyond_what_matches:
        Bug::Raft(raft::Mutant::CommitBeyondMatch), None, "state machine safety";
    a_vote_for_a_log_that_is_behind:
        Bug::Raft(raft::Mutant::VoteForStaleLog), None, "leader completeness";
    a_confirmation_of_entries_that_have_been_replaced:
        Bug::Raft(raft::Mutant::LateConfirmationVouches), None, "durable entries";
    a_write_that_is_executed_twice:
        Bug::Kv(kv::Mutant::ExecutesRepeats), None, "linearizability";
    a_read_that_does_not_wait_for_what_it_must_see:
        Bug::Kv(kv::Mutant::ReadsDoNotWait), None, "linearizability";
    an_entry_of_an_old_term_that_is_committed_by_counting:
        Bug::Raft(raft::Mutant::CommitOldTermByCount), Some(Profile::Figure8), "leader completeness";
    two_votes_in_a_term:
        Bug::Raft(raft::Mutant::VoteTwice), Some(Profile::Figure8), "election safety";
    a_damaged_entry_that_is_taken_for_absent:
        Bug::Raft(raft::Mutant::DamagedIsAbsent), Some(Profile::Corruption), "leader completeness";
    an_acknowledgement_of_what_is_damaged:
        Bug::Raft(raft::Mutant::AcknowledgesDamaged), Some(Profile::Corruption),
        "acknowledged entries are not damaged";
    a_damaged_entry_that_is_let_go_because_one_denies_it:
        Bug::Raft(raft::Mutant::LetsGoOnOneDenial), Some(Profile::Corruption), "leader completeness";
    a_lease_that_is_kept_across_a_pause:
        Bug::Raft(raft::Mutant::LeaseKeptAcrossPause), Some(Profile::PausedLeases), "linearizability";
    a_pause_that_counts_as_elapsed_time:
        Bug::Kv(kv::Mutant::ClockCountsPauses), Some(Profile::Clocks), "expires early";
    a_clock_that_catches_up_with_the_wall_clock:
        Bug::Kv(kv::Mutant::ClockFollowsWall), Some(Profile::Clocks), "expires early";
    a_request_that_is_carried_out_again_after_a_restore:
        Bug::Containers(ContainerMutant::RepeatsRequests), Some(Profile::Containers), "exactly once";
    a_migration_that_is_committed_before_its_state_is_complete:
        Bug::Containers(ContainerMutant::CommitsEarly), Some(Profile::Containers), "complete state";
    a_reset_of_a_tunnel_that_has_moved:
        Bug::Containers(ContainerMutant::ResetsAnyEpoch), Some(Profile::Containers),
        "cut without a fault";
    a_tunnel_that_waits_for_a_process_that_has_returned:
        Bug::Containers(ContainerMutant::ForgetsWaitingTunnels), Some(Profile::Containers), "liveness";
    a_process_that_is_lent_while_it_is_copied:
        Bug::Containers(ContainerMutant::LendsDuringCopies), Some(Profile::Containers), "is lent";
    a_removal_that_does_not_wait_for_the_shards:
        Bug::RemovalsIgnoreShards, Some(Profile::Mesh), "is not registered";
    a_subscriber_that_is_not_told_of_a_snapshot:
        Bug::Kv(kv::Mutant::SubscribersMissSnapshots), Some(Profile::Etcd), "subscribers";
    a_script_that_is_not_rolled_back:
        Bug::Kv(kv::Mutant::ScriptsAreNotRolledBack), Some(Profile::Etcd), "scripts";
    a_range_without_confirmation:
        Bug::Kv(kv::Mutant::RangesSkipConfirmation), Some(Profile::Etcd), "real time";
    two_writes_that_report_one_revision:
        Bug::Kv(kv::Mutant::WritesShareRevisions), Some(Profile::Etcd), "that of another write";
    a_progress_request_that_is_ignored:
        Bug::Kv(kv::Mutant::ProgressIsIgnored), Some(Profile::Etcd), "a request is ignored";
    progress_that_overtakes_events:
        Bug::Kv(kv::Mutant::ProgressOvertakesEvents), Some(Profile::Etcd), "overtakes";
    a_compacted_watch_that_gets_events:
        Bug::Kv(kv::Mutant::CompactedWatchesGoOn), Some(Profile::Etcd), "one misses";
    a_slow_watch_that_skips_events:
        Bug::Kv(kv::Mutant::SlowWatchesSkip), Some(Profile::Etcd), "one misses";
    a_deletion_that_is_lost_at_the_compacted_revision:
        Bug::Kv(kv::Mutant::CompactionLosesDeletions), Some(Profile::Etcd), "misses the deletion";
    a_transaction_that_reads_what_only_some_nodes_have:
        Bug::Kv(kv::Mutant::RangesReadLocalHistory), Some(Profile::Etcd), "state machine safety";
    an_election_that_renews_leases:
        Bug::Kv(kv::Mutant::ElectionsRenewLeases), Some(Profile::Etcd), "ends late";
    a_renewal_that_is_lost:
        Bug::Kv(kv::Mutant::RenewalsAreLost), Some(Profile::Etcd), "ends early";
}

/// A successor must be elected and must write within the few milliseconds by which the clocks disagree.
#[test]
fn a_lease_that_is_as_long_as_the_promise_by_the_wrong_clock() {
    let bug = Bug::Raft(raft::Mutant::LeaseWithoutDriftMargin);
    assert_found(Some(Profile::Leases), bug, "linearizability", |plan| {
        plan.nodes = 3;
        plan.readers = 3;
        plan.tuning.clock_error_min_ppm = plan.tuning.clock_error_max_ppm;
        plan.tuning.suspects_silence = true;
        plan.tuning.backs_off = false;
        let moment = Duration::from_micros(200);
        plan.network.delay_max = moment;
        plan.disk_model.flush_max = moment;
        plan.faults = vec![(1, Fault::CutOff(Target::Leader))];
        plan.reactions.clear();
    });
}

/// A successor must have written before the old owner wakes up, which the profile's other faults mostly
/// prevent. So these runs have only long pauses.
#[test]
fn a_write_of_a_replica_whose_epoch_has_ended() {
    let bug = Bug::Containers(ContainerMutant::WritesWithoutFence);
    assert_found(Some(Profile::Containers), bug, "one owner", |plan| {
        plan.nodes = 3;
        plan.faults = vec![(1, Fault::LongPauseWithWrites)];
        plan.fault_phase = Duration::from_secs(30);
        plan.fault_interval = Duration::from_secs(8);
        plan.tuning.lease_reads = false;
        plan.reactions.clear();
    });
}

/// The source must be cut off between its last part and the commit, which few of the profile's faults do.
#[test]
fn a_source_that_goes_on_without_asking_the_log() {
    let bug = Bug::Containers(ContainerMutant::ThawsWithoutLog);
    assert_found(Some(Profile::Containers), bug, "one owner", |plan| {
        let moment = Moment::Frozen;
        let delay_max = Duration::from_millis(2);
        plan.reactions =
            vec![Reaction { moment, chance_per_mille: 300, delay_max, act: Action::CutOff }];
        plan.faults = vec![(1, Fault::Heal)];
        plan.fault_interval = Duration::from_secs(3);
    });
}

/// A node must need a snapshot so soon that its history still has what the watchers have seen.
#[test]
fn a_watch_that_goes_back_after_a_snapshot() {
    let bug = Bug::Kv(kv::Mutant::SnapshotsRewindWatches);
    assert_found(Some(Profile::Etcd), bug, "goes back in time", |plan| {
        plan.nodes = 3;
        plan.tuning.snapshot_entries = 10;
        plan.faults = vec![(1, Fault::CutOff(Target::Follower)), (1, Fault::Heal)];
    });
}

#[test]
fn every_bug_has_a_test() {
    let source = include_str!("mutants.rs");
    for bug in Bug::all() {
        let spellings = [format!("Mutant::{})", bug.name()), format!("Bug::{},", bug.name())];
        assert!(spellings.iter().any(|it| source.contains(it)), "{bug:?}");
    }
    assert!(Bug::parse("votetwice").is_some());
}
