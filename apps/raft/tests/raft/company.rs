//! Promotion of learners, and the set of contacts.

use base::{Duration, NodeId, limits};
use raft::Change;

use crate::cluster::{Cluster, node};
use crate::members::demote_and_promote;
use crate::steps::{SECOND, settled};

/// A learner can be promoted when it has caught up, has the entry that made it a member, and is reachable;
/// one after another, and never while another change is in progress.
#[test]
fn a_learner_is_promotable_when_it_has_caught_up_and_is_there() {
    let (mut cluster, leader) = settled(3, 14);
    cluster.propose_each_ms(leader, 600);
    let promotable = |cluster: &mut Cluster, id: NodeId| {
        let now = cluster.now;
        cluster.raft(id).promotable(now)
    };
    cluster.join(node(4));
    cluster.change(&[Change::AddLearner(node(4)), Change::AddLearner(node(5))]).unwrap();
    assert_eq!(promotable(&mut cluster, leader), None, "the change is not committed");
    cluster.run(SECOND);
    assert_eq!(promotable(&mut cluster, leader), Some(node(4)), "node 5 is off");
    assert_eq!(promotable(&mut cluster, node(4)), None, "that is for the leader to say");
    cluster.isolate(node(4));
    cluster.run(SECOND);
    assert_eq!(promotable(&mut cluster, leader), None, "it is not heard of");
    cluster.propose_each_ms(leader, limits::PROMOTION_LAG_MAX_ENTRIES as u32 + 1);
    cluster.heal();
    while cluster.peer(leader, node(4)).silent > Some(SECOND) {
        assert_eq!(promotable(&mut cluster, leader), None, "it lacks too much");
        cluster.run(Duration::from_millis(1));
    }
    cluster.run(SECOND);
    assert_eq!(promotable(&mut cluster, leader), Some(node(4)));
    cluster.join(node(5));
    cluster.run(SECOND);
    cluster.change(&[Change::Promote(node(4))]).unwrap();
    assert_eq!(promotable(&mut cluster, leader), None, "one change at a time");
    cluster.run(SECOND);
    assert_eq!(promotable(&mut cluster, leader), Some(node(5)));
    let to = cluster.others(leader)[0];
    let now = cluster.now;
    cluster.raft(leader).transfer_leadership(Some(to), now).unwrap();
    assert_eq!(promotable(&mut cluster, leader), None, "nor while leadership passes");
}

/// A member that starts with the maximum number of configurations in its log accepts another one.
#[test]
fn a_member_with_a_full_configuration_history_catches_up() {
    let (mut cluster, leader) = settled(4, 16);
    let (other, late) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    demote_and_promote(&mut cluster, other, limits::CONFIGURATIONS_REMEMBERED);
    cluster.crash(late);
    demote_and_promote(&mut cluster, other, 1);
    // A new leader does not know the member's log.
    let next = cluster.others(leader)[2];
    cluster.hand_over(leader, next);
    cluster.start(late);
    cluster.run(SECOND);
    let status = cluster.status(next);
    assert_eq!(cluster.status(late).commit_index, status.commit_index);
    assert_eq!(cluster.status(late).configuration, status.configuration);
}

/// The contacts follow the configuration, even if it is not committed, and if an earlier one takes effect
/// again because the latest is truncated.
#[test]
fn contacts_are_all_members_and_those_who_must_still_be_told() {
    let (mut cluster, leader) = settled(3, 15);
    let others = cluster.others(leader);
    let contacts = |cluster: &mut Cluster, id| Vec::from_iter(cluster.raft(id).contacts());
    assert_eq!(contacts(&mut cluster, leader), others);
    let before = cluster.raft(leader).contacts_version();
    cluster.isolate(leader);
    cluster.change(&[Change::AddLearner(node(4))]).unwrap();
    assert_eq!(contacts(&mut cluster, leader), [others.clone(), vec![node(4)]].concat());
    assert_ne!(cluster.raft(leader).contacts_version(), before);
    let before = cluster.raft(leader).contacts_version();
    cluster.run(SECOND);
    let new = cluster.leader().expect("the others have elected another");
    cluster.propose(new, b"x");
    cluster.heal();
    cluster.run(SECOND);
    assert_eq!(contacts(&mut cluster, leader), others, "the change is undone");
    assert_ne!(cluster.raft(leader).contacts_version(), before);
    let gone = cluster.others(new)[0];
    cluster.change(&[Change::Remove(gone)]).unwrap();
    let stays = cluster.others(new)[1];
    assert_eq!(contacts(&mut cluster, new), cluster.others(new), "it is not told yet");
    cluster.run(SECOND);
    assert_eq!(contacts(&mut cluster, new), [stays]);
    assert_eq!(contacts(&mut cluster, stays), [new]);
    assert_eq!(contacts(&mut cluster, gone), cluster.others(gone), "it may ask them");
    assert!(cluster.raft(stays).is_stranger(gone));
}
