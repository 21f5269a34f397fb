//! A watch gets every event in order, or is told that it cannot.

use etcdapi::Method::*;
use serde_json::{Value, json};

use crate::node::Node;
use crate::{all, key, list, text};

fn events(responses: &Value) -> Vec<&Value> {
    list(responses).iter().flat_map(|it| list(&it["events"])).collect()
}

#[test]
fn a_huge_revision_is_only_split_into_fragments() {
    let mut node = Node::new();
    node.fill(0..3_000, 10, 0);
    let whole = node.watch(all(json!({"prev_kv": true})));
    let split = node.watch(all(json!({"prev_kv": true, "fragment": true})));
    let filtered = node.watch(all(json!({"filters": ["NODELETE"]})));
    node.is_json = true;
    let gateway = node.watch(all(json!({"prev_kv": true})));
    // The revision is larger than the history.
    node.on_both(|it| it.set_ceiling(500_000));
    node.ok(DeleteRange, all(json!({})));
    let expected = (0..3_000).map(|it| json!({"type": "DELETE", "prev_kv": {"key": key(it)}}));
    let whole = node.gets(whole, json!([{"events": Value::from_iter(expected)}]));
    let more = json!({"fragment": true});
    let split = node.gets(split, json!([more, more, more, more, {"fragment": null}]));
    assert!(events(&split) == events(&whole) && node.take(gateway) == whole);
    node.gets(filtered, json!([]));
}

#[test]
fn watchers_of_long_events_hold_no_copies() {
    let mut node = Node::new();
    node.put("ka", &text(300_001));
    let watches = [(false, false), (true, false), (false, true)].map(|(fragment, is_json)| {
        node.is_json = is_json;
        let watch = node.watch(all(json!({"prev_kv": true, "fragment": fragment})));
        node.connect(false);
        watch
    });
    node.is_json = false;
    watches.iter().for_each(|it| node.stall(*it));
    let put = |key, bytes| json!({"request_put": {"key": key, "value": text(bytes)}});
    node.ok(Txn, json!({"success": [put("kb", 9), put("ka", 200_000), put("kc", 40_000)]}));
    assert!(node.kv.client_bytes() < 500_000);
    for responses in watches.map(|it| node.take(it)) {
        let [b, a, c] = events(&responses)[..] else { panic!() };
        let values = [&b["kv"], &a["kv"], &a["prev_kv"], &c["kv"]].map(|it| &it["value"]);
        assert!(values.iter().zip([9, 200_000, 300_001, 40_000]).all(|(it, n)| **it == text(n)));
    }
}

#[test]
fn a_slow_client_gets_everything_before_progress_and_then_learns_of_a_gap() {
    let mut node = Node::new();
    let call = node.watch(all(json!({})));
    for is_flushed in [false, true] {
        node.stall(call);
        (0..300).for_each(|it| node.fill(it..it + 1, 2_000, 0));
        node.send(call, json!({"progress_request": {}}));
        node.redis(if is_flushed { "GET a\nFLUSHALL" } else { "SET a 1" });
        assert!(node.kv.client_bytes() < 100_000);
        let responses = node.take(call);
        let [.., before, last] = list(&responses) else { panic!() };
        assert!(events(&responses).iter().zip(0..).all(|(it, at)| it["kv"]["key"] == key(at)));
        assert!(last["watch_id"] == -1 && last["header"]["revision"] == node.revision());
        match is_flushed {
            true => assert_eq!(before["compact_revision"], node.revision() + 1),
            false => assert_eq!(events(&responses).len(), 300),
        }
    }
}

#[test]
fn watches_start_in_the_past_or_the_future() {
    let mut node = Node::new();
    let first = node.put("a", "1");
    node.redis("DEL a");
    node.ok(Compact, json!({"revision": first + 1}));
    let from = |start| json!({"create_request": {"key": "a", "start_revision": start}});
    let call = node.open(Watch, from(first));
    node.gets(call, json!([{"created": true}, {"canceled": true, "compact_revision": first + 1}]));
    node.send(call, from(first + 1));
    node.gets(call, json!([{"watch_id": 1}, {"events": [{"type": "DELETE"}]}]));
    let call =
        node.watch(json!({"key": "a", "start_revision": first + 4, "progress_notify": true}));
    node.send(call, json!({"progress_request": {}}));
    node.wait(11_000);
    node.redis("SET a early\nSET a due\nSET b other");
    node.wait(5_000);
    node.gets(call, json!([{"events": [{"kv": {"value": "due"}}]}]));
    node.wait(5_000);
    node.gets(call, json!([{"header": {"revision": first + 5}, "events": null}]));
}

#[test]
fn a_snapshot_continues_a_watch_or_cancels_it() {
    let mut node = Node::new();
    let call = node.watch(all(json!({})));
    node.fill(0..500, 1_000, 0);
    node.stall(call);
    node.applies = false;
    node.redis("SET ka 1\nDEL ka");
    node.call(call).is_stalled = false;
    node.install_snapshot();
    let responses = node.gets(call, json!([{}, {"events": [{"type": null}, {"type": "DELETE"}]}]));
    assert_eq!(events(&responses).len(), 502);
    node.applies = false;
    node.redis("SET ka 1\nSET kb 2");
    let compaction = node.open(Compact, json!({"revision": node.revision()}));
    node.run();
    node.install_snapshot();
    node.gets(compaction, json!([{}]));
    node.gets(call, json!([{"canceled": true, "compact_revision": node.revision()}]));
}

#[test]
fn without_a_leader_only_those_end_that_need_one() {
    let mut node = Node::new();
    let patient = node.watch(json!({"key": "a"}));
    node.field = Some(("hasleader", "true".into()));
    let strict = node.watch(json!({"key": "a"}));
    node.set_leader(false);
    node.wait(899);
    node.gets(strict, json!([]));
    node.wait(1);
    node.gets(strict, json!(["no leader"]));
    node.check(Put, json!({"key": "a"}), "no leader");
    node.field = None;
    node.ok(Range, json!({"key": "a", "serializable": true}));
    let calls = [Range, Put].map(|method| node.open(method, json!({"key": "a"})));
    node.wait(3_000);
    calls.into_iter().for_each(|call| _ = node.gets(call, json!(["no leader"])));
    node.set_leader(true);
    node.put("a", "1");
    node.server.drain();
    node.gets(patient, json!([{"events": [{}]}, "server stopped"]));
}

#[test]
fn a_stream_has_ten_thousand_watches() {
    let mut node = Node::new();
    let call = node.watch(all(json!({})));
    for start in (1..10_000).step_by(99) {
        (start..start + 99)
            .for_each(|it| node.send(call, json!({"create_request": {"key": key(it)}})));
        node.gets(call, json!(vec![json!({"canceled": null}); 99]));
    }
    let create = |id| json!({"create_request": {"key": "a", "watch_id": id}});
    for request in [create(0), json!({"cancel_request": {"watch_id": 7}}), create(8), create(7)] {
        node.send(call, request);
    }
    let refused = json!({"watch_id": -1, "canceled": true});
    node.gets(call, json!([refused, {"canceled": true}, refused, {"watch_id": 7}]));
    node.put(&key(9_999), "");
    node.gets(call, json!([{"watch_id": null}, {"watch_id": 9_999}]));
    // A large revision of other keys must not make each watch read all of it.
    node.fill(10_000..15_000, 0, 0);
    assert!((0..100).any(|_| !node.step()));
    node.gets(call, json!([{"watch_id": null}]));
}

#[test]
fn a_watch_can_start_at_the_first_revision_of_an_existing_store() {
    for has_restarted in [false, true] {
        let mut node = Node::with_version(etcd::VERSION);
        node.redis("SET a 1\nSET b 1\nDEL b");
        node.grant(1, 60);
        let first = node.revision();
        if has_restarted {
            node.install_snapshot();
        }
        let watch = node.watch(json!({"key": "a", "start_revision": first}));
        node.gets(watch, json!([]));
        node.put("a", "2");
        node.gets(watch, json!([{"events": [{"kv": {"version": 2}}]}]));
    }
}

#[test]
fn a_watch_never_skips_a_revision_whose_changes_are_gone() {
    for (command, has_restarted) in
        [("SET a 2", false), ("SET a 2", true), ("DEL a", true), ("FLUSHALL", true)]
    {
        let mut node = Node::new();
        node.put("a", "1");
        node.redis(command);
        let last = node.revision();
        node.on_both(|it| it.forget_history());
        if has_restarted {
            node.install_snapshot();
        }
        let call =
            node.open(Watch, json!({"create_request": {"key": "a", "start_revision": last}}));
        node.gets(call, json!([{}, {"compact_revision": last + 1}]));
    }
}
