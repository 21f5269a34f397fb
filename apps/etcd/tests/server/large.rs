//! The longer keys and values of version 12.

use base::limits::{STORED_KEY_MAX_BYTES, STORED_VALUE_MAX_BYTES};
use etcdapi::Method::*;
use keyspace::Part;
use serde_json::json;

use crate::node::Node;
use crate::{MIB, key, list, text};

#[test]
fn long_keys_are_ordered_leased_and_saved() {
    let mut node = Node::wide();
    node.grant(1, 60);
    let watch = node.watch(json!({"key": text(3_000), "range_end": "y"}));
    let lengths = [1_024, 1_025, 2_046, 2_047, 2_048, 4_096, STORED_KEY_MAX_BYTES];
    for length in lengths.into_iter().rev().chain(lengths) {
        node.ok(Put, json!({"key": text(length), "value": format!("v{length}"), "lease": 1}));
    }
    for length in [STORED_KEY_MAX_BYTES + 1, 500_000] {
        node.check(Put, json!({"key": text(length)}), "a key has at most");
        node.check(Range, json!({"key": text(length)}), json!({"count": null}));
    }
    let events = node.take(watch);
    assert_eq!(list(&events).iter().map(|it| list(&it["events"]).len()).sum::<usize>(), 4);
    node.install_snapshot();
    let pairs = lengths.map(|it| json!({"key": text(it), "value": format!("v{it}"), "version": 2}));
    node.check(Range, json!({"key": "x", "range_end": "y"}), json!({"kvs": pairs}));
    node.check(LeaseTimeToLive, json!({"ID": 1, "keys": true}), json!({"keys": lengths.map(text)}));
    assert_eq!(node.redis("KEYS *"), format!("*1 $1024 {}", text(1_024)));
    assert_eq!(node.replica.items().count(), lengths.len());
    node.ok(LeaseRevoke, json!({"ID": 1}));
    assert_eq!(node.replica.memory_bytes(), 0);
}

#[test]
fn long_keys_and_values_move_out_of_lent_memory() {
    let mut node = Node::wide();
    node.fill(0..8, MIB, 0);
    node.fill(9..10, STORED_VALUE_MAX_BYTES, 0);
    node.put(&text(5_000), "a");
    node.entry(|machine| _ = machine.put_parcel(b"tail", 1));
    node.ok(DeleteRange, json!({"key": key(0), "range_end": key(8)}));
    node.on_both(|it| it.set_ceiling(2 * MIB as u64));
    node.replica.lend_memory(13 * MIB);
    while node.replica.can_reclaim() {
        node.replica.reclaim();
    }
    assert!(!node.replica.owes_memory());
    node.replica.check_invariants();
    assert_eq!(node.replica.digest(), node.kv.machine().digest());
}

#[test]
fn redis_copies_a_long_value_only_if_there_is_room() {
    let mut node = Node::wide();
    node.fill(0..1, STORED_VALUE_MAX_BYTES, 0);
    assert_eq!(node.redis("GET k000000"), format!("$1572864 {}", text(STORED_VALUE_MAX_BYTES)));
    assert_eq!(node.redis("EXPIRE k000000 99\nSETRANGE k000000 0 y"), ":1 :1572864");
    assert!(node.redis("APPEND k000000 y").starts_with("-ERR"));
    (1..13).for_each(|it| node.fill(it..it + 1, MIB, 0));
    node.fill(13..13 + node.replica.spare_cells() / 2, 0, 0);
    for command in ["EXPIRE _ 9", "PERSIST _", "GETEX _ EX 9", "SETBIT _ 0 1", "RENAME _ a"] {
        assert!(node.redis(&command.replace('_', &key(0))).starts_with("-OOM"), "{command}");
    }
    assert!(node.redis("MULTI\nEXPIRE k000000 9\nEXEC").contains("too much data"));
    node.check(Put, json!({"key": key(0), "ignore_value": true}), "space exceeded");
    assert_eq!(node.redis("EXPIRE k000000 0"), ":1");
}

#[test]
fn a_parcel_is_hidden_and_expires() {
    let mut node = Node::wide();
    node.entry(|machine| {
        machine.put_parcel(b"tail", 1);
        machine.put_leased(b"k", Part::Zeros(0), 0);
    });
    node.install_snapshot();
    node.check(LeaseLeases, json!({}), json!({"leases": null}));
    node.check(LeaseRevoke, json!({"ID": 0}), "lease not found");
    node.check(Range, json!({"key": "\0", "range_end": "\0"}), json!({"count": 1}));
    assert_eq!(node.redis("DBSIZE\nDEL k"), ":1 :1");
    node.wait(1_100);
    assert_eq!(node.replica.memory_bytes(), 0);
}

#[test]
fn the_longest_value_takes_two_entries() {
    for is_json in [false, true] {
        let mut node = Node::wide();
        node.is_json = is_json;
        let value =
            String::from_iter((0..STORED_VALUE_MAX_BYTES / 8).map(|it| format!("v{it:07}")));
        let key = text(STORED_KEY_MAX_BYTES);
        let watch = node.watch(json!({"key": key}));
        let guarded = json!({
            "compare": [{"key": key, "target": "MOD"}],
            "success": [{"request_put": {"key": key, "value": value}}],
            "failure": [{"request_range": {"key": key}}],
        });
        let before = node.log.len();
        node.check(Txn, guarded.clone(), json!({"succeeded": true}));
        assert_eq!(node.log.len(), before + 2);
        assert!(node.log.iter().all(|it| it.len() <= base::limits::ENTRY_PAYLOAD_MAX_BYTES));
        node.gets(watch, json!([{"events": [{"kv": {"value": value}}]}]));
        node.install_snapshot();
        let found = json!({"response_range": {"kvs": [{"value": value}]}});
        node.check(Txn, guarded, json!({"responses": [found]}));
        for length in [STORED_VALUE_MAX_BYTES + 1, 2 * MIB, 5 * MIB] {
            node.check(Put, json!({"key": "a", "value": text(length)}), "request is too large");
        }
        assert_eq!(node.replica.keyspace().lease_count(), 0, "no parcel is left");
    }
}

#[test]
fn a_long_request_fails_as_a_whole() {
    let put = json!({"key": "a", "value": text(1_400_000)});
    let mut old = Node::new();
    let before = old.log.len();
    old.check(Put, put.clone(), "request is too large");
    assert_eq!(old.log.len(), before);

    let mut node = Node::wide();
    for ceiling in [MIB, 0] {
        node.on_both(|it| it.set_ceiling(ceiling as u64));
        node.check(Put, put.clone(), "space exceeded");
    }
    node.on_both(|it| it.set_ceiling(u64::MAX));
    // The parcel is flushed, or its client leaves.
    for leaves in [false, true] {
        node.commits = false;
        let call = node.open(Put, put.clone());
        node.run();
        if leaves {
            node.close(call.0);
            node.connect(false);
            node.commits = true;
            node.wait(31_000);
        } else {
            node.redis("FLUSHALL");
            node.commits = true;
            node.gets(call, json!(["timed out"]));
        }
        assert_eq!(node.replica.memory_bytes(), 0);
    }
    (0..13).for_each(|it| node.fill(it..it + 1, MIB, 0));
    node.check(Put, put, "space exceeded");
    assert_eq!(node.replica.keyspace().lease_count(), 0);
}
