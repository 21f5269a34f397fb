//! Ranges, above all those that take many turns.

use etcdapi::Method::*;
use serde_json::{Value, json};

use crate::node::Node;
use crate::{MIB, all, key, list};

#[test]
fn a_transaction_compares_the_old_state_and_reads_the_new_one() {
    let mut node = Node::new();
    let old = node.put("ka", "1");
    let ranges = [0, old].map(|it| json!({"request_range": all(json!({"revision": it}))}));
    let inner = json!({"compare": [{"key": "kb", "version": 0}], "success": ranges});
    let request = json!({"success": [{"request_put": {"key": "kb"}}, {"request_txn": inner}]});
    let counts = [2, 1].map(|count| json!({"response_range": {"count": count}}));
    node.check(Txn, request, json!({"responses": [{}, {"response_txn": {"responses": counts}}]}));
    let sorted = json!({"kvs": [{"key": "kb"}], "more": true, "count": 2});
    node.check(Range, all(json!({"sort_target": "VALUE", "limit": 1})), sorted);
}

#[test]
fn a_long_range_has_one_revision_whatever_is_written_meanwhile() {
    for (is_json, order, limit, is_old) in [
        (false, "ASCEND", 0, false),
        (false, "DESCEND", 2_499, true),
        (false, "ASCEND", 1, true),
        (true, "DESCEND", 2_500, false),
        (true, "ASCEND", 2_048, true),
        (true, "DESCEND", 2_049, false),
    ] {
        let mut node = Node::new();
        node.fill(0..2_500, 100, 0);
        let revision = node.revision();
        if is_old {
            node.ok(DeleteRange, json!({"key": key(100), "range_end": key(2_400)}));
        }
        node.is_json = is_json;
        let wanted = if is_old { revision } else { 0 };
        let call =
            node.open(Range, all(json!({"sort_order": order, "limit": limit, "revision": wanted})));
        node.stall(call);
        assert!(node.kv.client_bytes() < 150_000);
        assert_eq!(node.server.counts().open_calls, usize::from(limit != 1));
        node.fill(1_000..3_000, 1, 0);
        node.ok(DeleteRange, all(json!({})));
        node.ok(Compact, json!({"revision": node.revision()}));
        let count = if limit == 0 { 2_500 } else { limit };
        let numbers = (0..count).map(|it| if order == "ASCEND" { it } else { 2_499 - it });
        let kvs =
            Value::from_iter(numbers.map(|it| json!({"key": key(it), "mod_revision": revision})));
        node.gets(
            call,
            json!([{"kvs": kvs, "count": 2_500, "more": (count < 2_500).then_some(true)}]),
        );
    }
}

#[test]
fn long_ranges_filter_and_count() {
    let mut node = Node::new();
    node.fill(0..5_000, 1, 0);
    let last = node.put(&key(4_500), "new");
    let request = all(json!({"min_mod_revision": last, "keys_only": true, "limit": i64::MAX}));
    node.check(
        Range,
        request,
        json!({"kvs": [{"key": key(4_500), "value": null}], "count": 5_000}),
    );
    for request in
        [json!({"count_only": true, "revision": last - 1}), json!({"max_mod_revision": 1})]
    {
        node.check(Range, all(request), json!({"kvs": null, "more": null, "count": 5_000}));
    }
}

#[test]
fn a_slow_reader_outlasts_a_snapshot_but_not_its_revision() {
    let mut node = Node::new();
    node.fill(0..100, 5_000, 0);
    let calls = [0; 2].map(|_| node.open(Range, all(json!({}))));
    node.call(calls[0]).is_stalled = true;
    node.stall(calls[1]);
    node.put(&key(99), "");
    node.call(calls[0]).is_stalled = false;
    node.install_snapshot();
    assert_eq!(list(&node.take(calls[0])[0]["kvs"])[99]["version"], 1);
    node.fill(0..1, MIB, 0);
    (0..32).for_each(|_| _ = node.ok(Put, json!({"key": key(0), "ignore_value": true})));
    node.gets(calls[1], json!(["compacted before the client had read"]));
}
