//! A slow or dead follower does not delay the others, and messages for many followers are created once.

use base::{Duration, NodeId, limits};
use raft::{Encoder, Message, Output, ProgressState};

use crate::cluster::Cluster;
use crate::steps::{SECOND, settled, settled_with};

/// The longest time between a proposal and its commitment.
fn slowest_commit(cluster: &mut Cluster, leader: NodeId) -> Duration {
    let step = Duration::from_micros(100);
    let mut slowest = Duration::ZERO;
    for number in 0..200u32 {
        let start = cluster.now;
        assert!(cluster.propose(leader, &[number as u8; 4_000]));
        let last = cluster.raft(leader).last_index();
        while cluster.raft(leader).commit_index() < last {
            cluster.run(step);
        }
        slowest = slowest.max(cluster.now.since(start));
    }
    slowest
}

#[test]
fn a_dead_and_a_slow_node_of_32_slow_nobody_down() {
    let (mut cluster, leader) = settled(32, 1);
    let (dead, slow) = (cluster.others(leader)[3], cluster.others(leader)[20]);
    let healthy = slowest_commit(&mut cluster, leader);
    cluster.crash(dead);
    cluster.slow.insert(slow, Duration::from_millis(250));
    cluster.run(SECOND);
    cluster.traffic.clear();
    let began = cluster.now;
    let hindered = slowest_commit(&mut cluster, leader);
    let bound = Duration::from_millis(7);
    assert!(healthy < bound && hindered < bound, "{healthy}, then {hindered}");
    let took = cluster.now.since(began).as_millis();
    let (messages, bytes) = cluster.traffic[&dead];
    assert!(messages <= took / 50 + 2, "heartbeats and nothing else: {messages} in {took} ms");
    assert!(bytes < 100 * messages);
    assert_eq!(cluster.peer(leader, dead).state, ProgressState::Probe);
    assert!(cluster.peer(leader, slow).in_flight <= limits::APPEND_IN_FLIGHT_MAX);
    cluster.slow.clear();
    cluster.start(dead);
    cluster.run(Duration::from_secs(3));
    assert!(cluster.have_all_caught_up());
}

#[test]
fn what_is_on_its_way_to_a_follower_is_bounded_in_bytes() {
    let (mut cluster, leader) =
        settled_with(3, 2, |config| config.append_in_flight_max_bytes = 300_000);
    let slow = cluster.others(leader)[0];
    cluster.slow.insert(slow, Duration::from_millis(40));
    for _ in 0..50 {
        assert!(cluster.propose(leader, &[1; 60_000]));
        let peer = cluster.peer(leader, slow);
        // The last message that fits may exceed the limit by its own size.
        assert!(peer.in_flight_bytes <= 300_000 + limits::APPEND_BATCH_MAX_BYTES, "{peer:?}");
        cluster.run(Duration::from_millis(1));
    }
    cluster.run(Duration::from_secs(3));
    assert_eq!(cluster.members[&slow].applied.len(), 51);
}

#[test]
fn what_31_followers_are_sent_is_encoded_once() {
    let (mut cluster, leader) = settled(32, 3);
    let raft = cluster.raft(leader);
    raft.propose(vec![7; 50_000].into()).unwrap();
    raft.propose(vec![8; 50_000].into()).unwrap();
    let mut encoder = Encoder::default();
    let mut sent = Vec::new();
    while let Some(output) = raft.poll_output() {
        if let Output::Send { message: message @ Message::Append { .. }, .. } = output {
            sent.push(encoder.encode(&message));
        }
    }
    assert_eq!(sent.len(), 2 * 31, "each entry fills a message");
    let mut addresses: Vec<*const u8> = sent.iter().map(|bytes| bytes.as_ptr()).collect();
    addresses.dedup();
    assert_eq!(addresses.len(), 2);
}
