//! The memory of the store, of its history, and of clients.

use etcdapi::Method::*;
use serde_json::json;

use crate::node::Node;
use crate::{MIB, all, key, text};

#[test]
fn an_existing_store_is_ordered_in_steps_if_it_has_room() {
    let mut node = Node::with_version(etcd::VERSION);
    node.fill(0..3_000, 1, 0);
    // Two cells for each key, and a sixteenth for the history.
    node.on_both(|it| it.set_ceiling(6_398 * 64));
    node.check(Range, json!({"key": "a"}), "space exceeded");
    assert!(!node.replica.keyspace().has_order());
    node.on_both(|it| it.set_ceiling(6_399 * 64));
    let call = node.open(Range, all(json!({"limit": 1})));
    while !node.replica.keyspace().has_order() {
        node.step();
    }
    assert_eq!(node.replica.keyspace().unordered(), 3_000 - 513);
    node.commits = false;
    node.redis("DEL k000007 k000008 k000009\nSET k000005 y");
    node.install_snapshot();
    node.commits = true;
    node.gets(call, json!([{"count": 2_997, "kvs": [{"create_revision": 2, "version": 1}]}]));
    node.check(Range, json!({"key": "a", "revision": 2}), "compacted");
}

#[test]
fn a_full_store_can_be_changed_and_watched_while_its_ceiling_shrinks() {
    let mut node = Node::new();
    node.grant(1, 60);
    node.fill(0..14, MIB, 0);
    node.fill(14..14 + node.replica.spare_cells() / 2, 0, 0);
    let watch = node.watch(json!({"key": key(14), "prev_kv": true}));
    for (ceiling, value) in [(u64::MAX, "a"), (MIB as u64, "b"), (0, "c")] {
        node.on_both(|it| it.set_ceiling(ceiling));
        node.check(Put, json!({"key": "a"}), "space exceeded");
        node.check(LeaseGrant, json!({}), "space exceeded");
        node.check(Lock, json!({"name": "a"}), "space exceeded");
        node.check(LeaseKeepAlive, json!({"ID": 1}), json!({"TTL": 60}));
        node.ok(Put, json!({"key": key(0), "ignore_value": true}));
        // Each of these copies its value, and the replica has room for one.
        node.redis("MULTI\nEXPIRE k000001 99\nEXPIRE k000002 99\nEXPIRE k000003 99\nEXEC");
        node.redis("EVAL \"for i=4,9 do redis.call('expire','k00000'..i,99) end\" 0");
        node.put(&key(14), value);
        node.gets(watch, json!([{"events": [{"kv": {"value": value}, "prev_kv": {}}]}]));
    }
    assert_eq!(node.replica.keyspace().history_cells(), 0);
    node.ok(DeleteRange, all(json!({})));
}

#[test]
fn the_history_compacts_itself_by_size_and_by_number() {
    let mut node = Node::new();
    node.on_both(|it| it.set_ceiling(64 * 1024));
    let first = node.put("a", &text(4_900));
    for expected in [json!({}), json!({}), json!({}), json!("compacted")] {
        node.put("a", &text(4_900));
        node.check(Range, json!({"key": "a", "revision": first}), expected);
    }
    node.ok(Compact, json!({"revision": first}));
    node.check(Compact, json!({"revision": first}), "compacted");
    (0..100).for_each(|it| _ = node.put(&key(it), ""));
    node.check(Range, all(json!({"revision": node.revision() - 64})), json!({"count": 36}));
    node.check(Range, all(json!({"revision": node.revision() - 65})), "compacted");
}

#[test]
fn the_history_lasts_while_there_is_room() {
    for (mut node, updates) in [(Node::new(), 7), (Node::wide(), 22)] {
        node.fill(0..1, 500_000, 0);
        let first = json!({"key": key(0), "revision": node.revision(), "keys_only": true});
        (0..updates).for_each(|_| node.fill(0..1, 500_000, 0));
        node.install_snapshot();
        node.check(Range, first.clone(), json!({"count": 1}));
        node.fill(0..1, 500_000, 0);
        node.check(Range, first, "compacted");
        // It gives way to data.
        (1..13).for_each(|it| node.fill(it..it + 1, MIB, 0));
        node.put("a", &text(MIB));
        assert!(node.replica.keyspace().history_cells() * 64 <= 2 * MIB);
    }
}

#[test]
fn clients_take_turns_with_long_responses() {
    let swap = json!({"key": key(0), "ignore_value": true, "prev_kv": true});
    for (method, request) in [
        (Range, json!({"key": key(0)})),
        (Range, all(json!({}))),
        (Txn, json!({"success": [{"request_range": {"key": key(0)}}]})),
        (Put, swap),
        (Watch, json!({"create_request": {"key": key(0), "start_revision": 1}})),
    ] {
        let mut node = Node::new();
        node.fill(0..1, MIB, 0);
        let calls = [0; 12].map(|_| {
            node.connect(false);
            let call = node.open(method, request.clone());
            node.stall(call);
            call
        });
        node.put("short", "requests go on");
        calls.iter().for_each(|call| node.call(*call).is_stalled = false);
        node.wait(1_000);
        assert!(calls.iter().all(|call| node.call(*call).body.len() > MIB), "{request}");
    }
}

#[test]
fn long_replies_of_writes_do_not_pile_up() {
    let mut node = Node::new();
    node.fill(0..1, MIB, 0);
    let request = json!({"key": key(0), "ignore_value": true, "prev_kv": true});
    let calls = [0; 12].map(|_| node.open(Put, request.clone()));
    let before = node.log.len();
    node.commits = false;
    node.open(Put, json!({"key": "short"}));
    node.run();
    assert_eq!(node.log.len(), before + 2);
    node.commits = true;
    node.wait(1_000);
    assert!(calls.iter().all(|call| node.call(*call).body.len() > MIB));
    node.commits = false;
    let calls = [0; 3].map(|_| node.open(Put, request.clone()));
    node.wait(3_000);
    node.gets(calls[2], json!(["too many requests"]));
    node.commits = true;
}

/// Six clients have asked for a long value, and read nothing.
fn node_with_stalled_readers() -> Node {
    let mut node = Node::new();
    node.fill(0..1, MIB, 0);
    for _ in 0..6 {
        let call = node.open(Range, json!({"key": key(0)}));
        node.stall(call);
        node.connect(false);
    }
    node
}

#[test]
fn clients_that_never_read_make_way_for_others() {
    let mut node = node_with_stalled_readers();
    let call = node.open(Range, json!({"key": key(0)}));
    node.wait(13_000);
    assert!(node.clients[0].is_aborted && node.call(call).body.len() > MIB);
}

#[test]
fn clients_that_never_read_do_not_hold_up_long_writes() {
    let mut node = node_with_stalled_readers();
    node.run();
    assert!(node.kv.is_short_of_memory());
    let call = node.open(Put, json!({"key": "a", "value": text(200_000)}));
    node.wait(100);
    node.gets(call, json!([{"header": {}}]));
}

/// Many clients put a long value at once, while the log commits once a second for a minute.
fn put_together(clients: usize, value_bytes: usize, is_json: bool, announces_size: bool) {
    let mut node = Node::wide();
    node.put("a", "");
    node.is_json = is_json;
    node.commits = false;
    let request = json!({"key": "a", "value": text(value_bytes)});
    if announces_size {
        let bytes = r#"{"key":"YQ==","value":""}"#.len() + value_bytes.div_ceil(3) * 4;
        node.field = Some(("content-length", bytes.to_string()));
    }
    let calls = Vec::from_iter((0..clients).map(|_| {
        node.connect(false);
        node.open(Put, request.clone())
    }));
    for _ in 0..60 {
        node.wait(1_000);
        node.commits = true;
        node.step();
        node.commits = false;
    }
    node.commits = true;
    node.wait(1_000);
    assert_eq!(node.kv.evicted(), 0);
    calls.iter().for_each(|call| _ = node.gets(*call, json!([{"header": {}}])));
}

#[test]
fn clients_that_wait_for_their_turn_are_not_idle() {
    put_together(100, 100_000, true, false);
}

#[test]
fn the_longest_requests_take_turns() {
    put_together(10, base::limits::STORED_VALUE_MAX_BYTES, false, false);
    put_together(10, base::limits::STORED_VALUE_MAX_BYTES, true, false);
    put_together(10, base::limits::STORED_VALUE_MAX_BYTES, true, true);
}

#[test]
fn requests_that_wait_for_memory_stay_in_their_sockets() {
    put_together(400, 40_000, false, false);
    put_together(400, 40_000, true, false);
    put_together(400, 40_000, true, true);
    put_together(400, 10_000, true, true);
}
