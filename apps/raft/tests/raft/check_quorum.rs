//! When a leader steps down for lack of a majority, and when it does not.

use base::NodeId;
use raft::{Message, Output, RaftNode};

use crate::cluster::Cluster;
use crate::steps::{group_of_three, ms, settled};

#[test]
fn a_leader_steps_down_300_ms_after_it_last_heard_a_majority_in_every_phase() {
    for (size, phase) in (0..300).step_by(7).flat_map(|phase| [(2, phase), (3, phase), (5, phase)])
    {
        let (mut cluster, leader) = settled(size, phase);
        cluster.run(ms(phase));
        // It keeps as many followers as a minority can have.
        let cut = &cluster.others(leader)[usize::from(size / 2 - 1)..];
        cut.iter().for_each(|id| cluster.isolate(*id));
        let peers = cluster.status(leader).peers;
        let silent = peers.iter().filter(|it| cut.contains(&it.id)).filter_map(|it| it.silent);
        cluster.run(ms(299) - silent.min().unwrap());
        assert!(cluster.raft(leader).is_leader(), "{size} nodes, phase {phase}: too early");
        cluster.run(ms(1));
        assert!(!cluster.raft(leader).is_leader(), "{size} nodes, phase {phase}: too late");
    }
}

#[test]
fn the_leader_of_a_large_group_waits_longer_for_its_majority() {
    for (size, timeout) in [(8, 300), (9, 600), (32, 1_200)] {
        let (mut cluster, leader) = settled(size, 1);
        cluster.isolate(leader);
        // It has heard the last answers up to two heartbeats ago.
        cluster.run(ms(timeout - 101));
        assert!(cluster.raft(leader).is_leader(), "{size} nodes: too early");
        cluster.run(ms(101));
        assert!(!cluster.raft(leader).is_leader(), "{size} nodes: too late");
    }
}

/// The heartbeats that a leader sends, as the answers to them.
fn answers(raft: &mut RaftNode) -> Vec<(NodeId, Message)> {
    let answer = |output| match output {
        Output::Send { to, message: Message::Heartbeat { term, round, .. } } => {
            Some((to, Message::HeartbeatReply { term, round, is_bound: false }))
        }
        _ => None,
    };
    std::iter::from_fn(|| raft.poll_output()).filter_map(answer).collect()
}

/// After each pause its timer is handled first, and only then the answers that have waited.
#[test]
fn a_leader_that_is_paused_again_and_again_stays_if_it_is_answered() {
    for pause in [101, 290, 310, 5_000] {
        let (mut cluster, leader) = settled(3, pause);
        let mut now = cluster.now;
        let raft = cluster.raft(leader);
        let mut waiting = Vec::new();
        for _ in 0..20 {
            now += ms(pause);
            raft.handle_timeout(now);
            assert!(raft.is_leader(), "pauses of {pause} ms");
            for (from, answer) in std::mem::replace(&mut waiting, answers(raft)) {
                raft.handle_message(from, answer, now);
            }
        }
        // Each late turn counts as at least one heartbeat interval.
        for _ in 0..6 + raft.backoff().as_millis().div_ceil(50) {
            now += ms(pause);
            raft.handle_timeout(now);
        }
        assert!(!raft.is_leader(), "being late is no excuse for ever");
    }
}

#[test]
fn slow_disks_of_all_followers_do_not_depose_a_leader_but_stalled_ones_do() {
    let (mut cluster, leader) = settled(3, 1);
    let term = cluster.raft(leader).term();
    for (stall, stays) in [(320, true), (1_900, true), (2_400, false)] {
        cluster.hung.extend(cluster.others(leader));
        assert!(cluster.propose(leader, b"x"));
        cluster.run(ms(stall));
        if !stays {
            // Answers that come late look like overload.
            let backoff = cluster.raft(leader).backoff();
            cluster.run(backoff);
        }
        assert_eq!(cluster.raft(leader).is_leader(), stays, "{stall} ms");
        assert_eq!(cluster.raft(leader).term(), term);
        cluster.hung.clear();
        cluster.run(ms(200));
    }
}

#[test]
fn a_probe_shows_how_far_a_follower_is_behind_and_whether_it_is_heard() {
    let (mut cluster, leader, follower) = group_of_three(2);
    let probe = |cluster: &mut Cluster| {
        cluster.call(follower, |raft, _| raft.probe_leader());
        cluster.run(ms(10));
        let now = cluster.now;
        cluster.raft(follower).pace(now).probes
    };
    cluster.raft(follower).set_log_room(raft::LogRoom::NONE);
    assert!(cluster.propose(leader, b"x"));
    cluster.run(ms(100));
    assert_eq!(probe(&mut cluster).commit, cluster.raft(follower).commit_index().next());
    assert_eq!(cluster.status(leader).counters.index_reads, 0);
    cluster.blocked.insert((follower, leader));
    assert_eq!(probe(&mut cluster).unanswered, 1);
}
