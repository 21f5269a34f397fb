//! Deletions that take many steps, and yet are one revision.

use etcdapi::Method::*;
use serde_json::{Value, json};

use crate::node::Node;
use crate::{all, key, list};

/// Checks that a watch has got one response, which deletes so many keys in one revision. Returns that.
#[track_caller]
fn deleted_at(responses: &Value, count: usize) -> u64 {
    let [response] = list(responses) else { panic!("{} responses", list(responses).len()) };
    let (events, revision) = (list(&response["events"]), &response["header"]["revision"]);
    assert_eq!(events.len(), count);
    assert!(
        events.iter().all(|it| it["type"] == "DELETE" && it["kv"]["mod_revision"] == *revision)
    );
    revision.as_u64().unwrap()
}

fn delete(start: usize, end: usize) -> Value {
    json!({"request_delete_range": {"key": key(start), "range_end": key(end)}})
}

#[test]
fn nobody_sees_a_part_of_a_deletion() {
    let mut node = Node::wide();
    node.fill(0..40_000, 0, 0);
    let before = node.revision();
    let watch = node.watch(all(json!({})));
    let last = node.watch(json!({"key": key(39_999)}));
    node.reclaims = false;
    let deleted = node.check(DeleteRange, all(json!({})), json!({"deleted": 40_000}));
    let count = node.open(Range, all(json!({"count_only": true, "serializable": true})));
    let put = node.open(Put, json!({"key": "a"}));
    let mut left = node.kv.machine().len();
    assert_eq!(node.redis("EXISTS k039999"), "");
    while node.kv.machine().is_deleting() {
        for call in [watch, last, count, put] {
            node.gets(call, json!([]));
        }
        node.kv.reclaim();
        assert!(left - node.kv.machine().len() <= 512, "a step is short");
        left = node.kv.machine().len();
    }
    node.reclaims = true;
    node.gets(count, json!([{"count": null}]));
    node.gets(put, json!([{"header": {}}]));
    assert_eq!(node.redis(""), ":0");
    assert_eq!(deleted_at(&node.take(watch), 40_000), deleted["header"]["revision"]);
    deleted_at(&node.take(last), 1);
    node.check(Range, all(json!({"revision": before, "limit": 1})), json!({"count": 40_000}));
}

#[test]
fn more_keys_than_the_history_holds_cancel_watches() {
    let mut node = Node::wide();
    node.fill(0..110_000, 0, 0);
    let watch = node.watch(all(json!({})));
    node.check(DeleteRange, all(json!({})), json!({"deleted": 110_000}));
    node.gets(watch, json!([{"canceled": true, "compact_revision": node.revision() + 1}]));
    assert_eq!(node.replica.len(), 0);
}

#[test]
fn a_transaction_reads_what_it_has_deleted() {
    let mut node = Node::wide();
    node.fill(0..50_000, 0, 0);
    let count = json!({"request_range": all(json!({"count_only": true}))});
    let deleted = |count: usize| json!({"response_delete_range": {"deleted": count}});
    node.check(Txn, json!({"success": [delete(0, 30_001), count]}), "at most 30000");
    node.check(
        Txn,
        json!({"success": [delete(0, 2_000), delete(1_000, 4_000), count]}),
        json!({"responses": [deleted(2_000), deleted(2_000), {"response_range": {"count": 46_000}}]}),
    );
    let previous = json!({"key": key(0), "range_end": key(6_000), "prev_kv": true});
    assert_eq!(list(&node.ok(DeleteRange, previous)["prev_kvs"]).len(), 2_000);
    let put = json!({"request_put": {"key": "a"}});
    let response = node.check(
        Txn,
        json!({"success": [delete(10_000, 50_000), put, delete(0, 9_999)]}),
        json!({"responses": [deleted(40_000), {}, deleted(3_999)]}),
    );
    let first = &response["responses"][0]["response_delete_range"];
    assert_eq!(first["header"]["revision"], node.revision());
    node.check(Range, all(json!({})), json!({"kvs": [{"key": key(9_999)}]}));
}

#[test]
fn a_large_lease_is_revoked_in_one_revision() {
    let mut node = Node::wide();
    node.grant(1, 60);
    node.fill(0..35_000, 0, 1);
    node.ok(Put, json!({"key": "k", "lease": 1}));
    node.install_snapshot();
    node.is_json = true;
    let watch = node.watch(all(json!({})));
    let revoked = node.ok(LeaseRevoke, json!({"ID": 1}));
    assert_eq!(deleted_at(&node.take(watch), 35_001), revoked["header"]["revision"]);
    node.check(LeaseTimeToLive, json!({"ID": 1}), json!({"TTL": -1}));
}

#[test]
fn a_large_lease_expires_after_the_request_that_finds_it_expired() {
    for renews in [false, true] {
        let mut node = Node::wide();
        node.grant(1, 2);
        node.fill(0..12_000, 0, 1);
        let watch = node.watch(all(json!({})));
        let read = json!([{"request_put": {"key": "a"}}, {"request_range": {"key": key(0)}}]);
        // The request is stamped after the deadline, and no tick comes before it.
        node.commits = false;
        node.wait(2_100);
        let ticks = node.log.len();
        let call = match renews {
            true => node.open(LeaseKeepAlive, json!({"ID": 1})),
            false => node.open(Txn, json!({"success": read})),
        };
        node.run();
        node.drop_proposals(ticks);
        node.commits = true;
        if renews {
            node.gets(call, json!([{"TTL": 2}]));
            assert_eq!(node.replica.len(), 12_000);
            node.wait(2_100);
        } else {
            let seen =
                node.gets(call, json!([{"responses": [{}, {"response_range": {"count": 1}}]}]));
            assert_eq!(seen[0]["header"]["revision"], node.revision() - 1);
        }
        let expired = deleted_at(&node.take(watch), 12_000);
        node.install_snapshot();
        assert!(node.put("b", "") > expired);
    }
}

#[test]
fn a_snapshot_in_progress_keeps_what_is_deleted() {
    let mut node = Node::wide();
    node.fill(0..5_000, 0, 0);
    let digest = node.replica.digest();
    node.replica.begin_snapshot(b"", &Default::default());
    node.ok(DeleteRange, all(json!({})));
    let mut restored = kv::KvMachine::new();
    restored.begin_restore();
    while let kv::machine::SnapshotPart::Bytes(part) = node.replica.snapshot_part(4_000) {
        restored.restore(&part).unwrap();
    }
    restored.finish_restore().unwrap();
    assert_eq!(restored.digest(), digest);
}

#[test]
fn a_snapshot_of_the_leader_ends_a_deletion() {
    let mut node = Node::wide();
    node.fill(0..5_000, 0, 0);
    let watch = node.watch(all(json!({})));
    node.reclaims = false;
    node.ok(DeleteRange, all(json!({})));
    node.kv.reclaim();
    node.install_snapshot();
    node.reclaims = true;
    deleted_at(&node.take(watch), 5_000);
}

#[test]
fn redis_hears_of_every_key() {
    let mut node = Node::wide();
    node.fill(0..3_000, 0, 0);
    node.redis("CONFIG SET notify-keyspace-events EA\nSUBSCRIBE __keyevent@0__:del");
    node.ok(DeleteRange, all(json!({})));
    assert_eq!(node.redis("").matches("message").count(), 3_000);
}
