//! Checksums, moving the leader, and the counts of calls.

use base::NodeId;
use etcdapi::Method::*;
use grpc::Code;
use serde_json::{Value, json};

use crate::node::Node;
use crate::{MIB, key};

fn hash(node: &mut Node, revision: u64) -> Value {
    node.ok(HashKv, json!({"revision": revision}))["hash"].take()
}

#[test]
fn the_hash_of_a_revision_never_changes() {
    let mut node = Node::new();
    node.grant(1, 60);
    node.fill(0..5_000, 10, 0);
    let mut seen = Vec::new();
    for (method, request) in [
        (Put, json!({"key": "a", "value": "bc"})),
        (Put, json!({"key": "a", "value": "bc"})),
        (Put, json!({"key": "a", "value": "bc", "lease": 1})),
        (DeleteRange, json!({"key": key(4_999)})),
        (LeaseRevoke, json!({"ID": 1})),
    ] {
        node.ok(method, request);
        let hash = hash(&mut node, 0);
        assert!(seen.iter().all(|(_, earlier)| *earlier != hash));
        seen.push((node.revision(), hash));
    }
    // The node then has the replica's data, in other cells.
    node.install_snapshot();
    for (revision, expected) in &seen {
        assert_eq!(hash(&mut node, *revision), *expected);
    }
    let (revision, hash) = &seen[2];
    node.ok(Compact, json!({"revision": revision}));
    let expected = json!({"hash": hash, "compact_revision": revision, "hash_revision": revision});
    node.check(HashKv, json!({"revision": revision}), expected);
    node.check(HashKv, json!({"revision": seen[1].0}), "compacted");
    node.check(HashKv, json!({"revision": i64::MAX}), "future");
}

#[test]
fn a_hash_takes_bounded_steps_and_ignores_later_writes() {
    let mut node = Node::new();
    (0..32).for_each(|it| node.fill(it..it + 1, MIB / 4, 0));
    let expected = hash(&mut node, 0);
    let call = node.open(HashKv, json!({}));
    for _ in 0..16 {
        node.step();
    }
    assert_eq!(node.server.counts().open_calls, 1);
    node.fill(31..40, 1, 0);
    node.ok(Compact, json!({"revision": node.revision()}));
    node.gets(call, json!([{"hash": expected}]));
}

#[test]
fn the_leader_moves_to_another_voter() {
    let mut node = Node::new();
    for target in [0, 3, 4, 65_538, u64::MAX] {
        node.check(MoveLeader, json!({"targetID": target.to_string()}), "bad leader transferee");
    }
    node.ok(MoveLeader, json!({"targetID": 1}));
    assert_eq!(node.server.poll_transfer(), None);

    let call = node.open(MoveLeader, json!({"targetID": 2}));
    node.wait(1_000);
    assert_eq!(node.server.poll_transfer(), NodeId::new(2));
    node.wait(5_000);
    node.gets(call, json!(["leader transfer took too long"]));
    assert_eq!(node.server.poll_transfer(), None, "the node is asked once");

    let call = node.open(MoveLeader, json!({"targetID": 2}));
    node.gets(call, json!([]));
    node.host.facts.leader = node.server.poll_transfer();
    node.wait(20);
    node.gets(call, json!([{}]));
    node.check(MoveLeader, json!({"targetID": 1}), "not leader");
}

#[test]
fn a_request_for_a_snapshot_is_told_the_alternative() {
    Node::new().check(Snapshot, json!({}), "coterie backup");
}

#[test]
fn every_call_is_counted_once() {
    let mut node = Node::new();
    node.put("a", "b");
    node.check(Put, json!({}), "key is not provided");
    let watch = node.watch(json!({"key": "a"}));
    node.cancel(watch);
    node.grant(1, 60);
    node.commits = false;
    let lock = node.open(Lock, json!({"name": "l", "lease": 1}));
    node.wait(100);
    node.cancel(lock);
    node.commits = true;
    node.wait(100);
    node.field = Some(("token", "wrong".into()));
    node.check(Put, json!({"key": "a"}), "invalid auth token");

    let ended = |method: etcdapi::Method| {
        let counts = node.server.method_counts()[method as usize];
        assert_eq!(counts.started, counts.durations.count());
        let codes = Code::NAMES.into_iter().zip(counts.handled);
        Vec::from_iter(codes.filter(|(_, count)| *count > 0))
    };
    assert_eq!(ended(Put), [("OK", 1), ("InvalidArgument", 1), ("Unauthenticated", 1)]);
    assert_eq!([ended(Watch), ended(Lock)], [[("Canceled", 1)]; 2]);
    assert_eq!(node.server.method_counts()[Lock as usize].durations.sum_ns(), 100_000_000);
}
