//! How soon whole nodes replace a leader.

use super::group::Group;

#[test]
fn the_last_heartbeat_of_a_leader_does_not_refute_the_notice_that_follows_it() {
    let mut group = Group::new();
    let [leader, ..] = group.roles();
    group.kill_behind_heartbeat(leader);
    // Without the notice, it takes two missed heartbeats.
    group.pass_ms(60);
    assert!(group.leader().is_some());
}

#[test]
fn a_pre_vote_behind_the_last_heartbeat_and_the_notice_is_granted() {
    let mut group = Group::new();
    let [leader, quick, _] = group.roles();
    group.kill_behind_heartbeat(leader);
    group.run_alone(quick);
    // Less than it takes either node to ask again.
    group.pass_ms(4);
    assert_eq!(group.leader(), Some(quick));
}
