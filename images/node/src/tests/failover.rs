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
