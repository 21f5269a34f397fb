//! Users, their tokens and their rights.

use etcdapi::Method::*;
use serde_json::json;

use crate::node::Node;
use crate::{all, text};

const DENIED: &str = "permission denied";

fn change(node: &mut Node, change: impl FnOnce(&mut acl::Policy) -> bool) {
    let mut policy = acl::Policy::clone(node.replica.policy());
    assert!(change(&mut policy));
    node.replica.set_policy(policy.clone().into());
    node.kv.set_policy(policy.into(), node.now);
}

fn set_rules(node: &mut Node, rules: &str) {
    let rules = rules.split(' ').map(|it| acl::Rule::parse(it.as_bytes(), &|_| true).unwrap());
    change(node, |policy| policy.set_user("an:n", &Vec::from_iter(rules)).unwrap());
}

fn log_in(node: &mut Node, password: &str) {
    set_rules(node, &format!("on >{password} ~k* %R~r* %W~w* +@all"));
    let response = node.ok(Authenticate, json!({"name": "an:n", "password": password}));
    node.field = Some(("token", response["token"].as_str().unwrap().into()));
}

#[test]
fn a_user_stays_within_the_prefixes() {
    let mut node = Node::new();
    node.grant(1, 60);
    let leader = &node.ok(Campaign, json!({"name": "a", "lease": 1}))["leader"];
    log_in(&mut node, "pass:word");
    let nested = json!({"request_txn": {"failure": [{"request_put": {"key": "r"}}]}});
    for (method, request) in [
        (Range, json!({"key": "k", "range_end": "l\0"})),
        (Range, json!({"key": "k", "range_end": "\0", "count_only": true})),
        (Put, json!({"key": "w", "prev_kv": true})),
        (DeleteRange, json!({"key": "w", "prev_kv": true})),
        (DeleteRange, json!({"key": "j", "range_end": "l"})),
        (Txn, json!({"compare": [{"key": "w"}]})),
        (Txn, json!({"failure": [nested]})),
        (Compact, json!({"revision": 1})),
        (Put, json!({"key": "k", "lease": 1})),
        (Lock, json!({"name": "k", "lease": 1})),
        (LeaseRevoke, json!({"ID": 1})),
        (LeaseKeepAlive, json!({"ID": 1})),
        (LeaseTimeToLive, json!({"ID": 1, "keys": true})),
        (LeaseLeases, json!({})),
        (HashKv, json!({})),
        (Lock, json!({"name": "r"})),
        (Observe, json!({"name": "a"})),
        (Unlock, json!({"key": "a/1"})),
        (Proclaim, json!({"leader": leader})),
        (Resign, json!({"leader": leader})),
    ] {
        node.check(method, request, DENIED);
    }
    assert!(node.host.refusals > 0);
    node.put("w", "");
    node.ok(Lock, json!({"name": "k"}));
    node.check(DeleteRange, all(json!({"prev_kv": true})), json!({"deleted": 1}));
    set_rules(&mut node, "-scan");
    node.check(Range, all(json!({})), DENIED);
}

#[test]
fn the_keys_of_a_large_lease_must_share_a_prefix_of_the_user() {
    let mut node = Node::wide();
    node.grant(1, 60);
    node.fill(0..10_000, 0, 1);
    log_in(&mut node, "password");
    node.check(Put, json!({"key": "w", "lease": 1}), "at most 10000");
    node.ok(Put, json!({"key": "k", "lease": 1}));
    node.check(LeaseKeepAlive, json!({"ID": 1}), json!({"TTL": 60}));
    node.entry(|machine| machine.put_leased(b"z", keyspace::Part::Zeros(0), 1));
    node.check(LeaseRevoke, json!({"ID": 1}), DENIED);
    node.entry(|machine| machine.put_leased(b"z", keyspace::Part::Zeros(0), 0));
    node.ok(LeaseRevoke, json!({"ID": 1}));
    assert_eq!(node.replica.len(), 1);
}

#[test]
fn open_calls_gain_and_lose_rights() {
    let mut node = Node::new();
    log_in(&mut node, "password");
    let watch = node.watch(json!({"key": "k"}));
    let other = json!({"create_request": {"key": "a"}});
    node.send(watch, other.clone());
    node.gets(watch, json!([{"canceled": true}]));
    set_rules(&mut node, "~a*");
    node.send(watch, other);
    node.gets(watch, json!([{"created": true, "canceled": null}]));
    let [_, waiter] = [0; 2].map(|_| node.open(Lock, json!({"name": "k"})));
    node.run();
    node.commits = false;
    node.confirms = false;
    let [put, range] = [Put, Range].map(|method| node.open(method, json!({"key": "k"})));
    node.run();
    set_rules(&mut node, "resetkeys");
    node.commits = true;
    node.confirms = true;
    node.gets(watch, json!(["permissions of this user have changed"]));
    for call in [put, range, waiter] {
        node.gets(call, json!(["auth store is old"]));
    }
    assert_eq!(node.replica.len(), 1, "only the holder of the lock is left");
}

#[test]
fn a_token_ends_with_its_password() {
    let mut node = Node::new();
    let login = |bytes| json!({"name": "an:n", "password": text(bytes)});
    node.check(Authenticate, login(1), "not enabled");
    log_in(&mut node, &text(763));
    node.put("k", "");
    for (bytes, error) in [(1, "authentication failed"), (764, "too large"), (99_999, "too large")]
    {
        node.check(Authenticate, login(bytes), error);
    }
    let token = node.field.take().unwrap().1;
    node.field = Some(("authorization", format!("Bearer {token}")));
    node.put("k", "");
    set_rules(&mut node, "resetpass >other");
    node.check(Put, json!({"key": "k"}), "invalid auth token");
}

#[test]
fn a_locked_cluster_needs_tls_and_a_user() {
    let mut node = Node::new();
    log_in(&mut node, "password");
    let watch = node.watch(json!({"key": "k"}));
    change(&mut node, |policy| policy.set_lock(true));
    node.gets(watch, json!(["have changed"]));
    node.check(MemberList, json!({}), "connect with TLS");
    node.connect(true);
    node.put("k", "");
    node.host.facts.sole_login = Some(acl::Login::OWNER);
    node.check(Range, json!({"key": "k", "serializable": true}), "no leader");
    node.field = None;
    node.host.facts.sole_login = None;
    node.check(Status, json!({}), "user name is empty");
}

#[test]
fn web_pages_are_refused() {
    let mut node = Node::new();
    node.field = Some(("origin", "null".into()));
    for (is_json, is_encrypted) in [(true, false), (true, true), (false, true)] {
        node.is_json = is_json;
        node.connect(is_encrypted);
        node.check(Put, json!({"key": "a"}), "web pages");
    }
}

#[test]
fn only_a_user_who_may_change_members_moves_the_leader() {
    let mut node = Node::new();
    log_in(&mut node, "password");
    node.ok(MoveLeader, json!({"targetID": 1}));
    set_rules(&mut node, "-@members");
    node.check(MoveLeader, json!({"targetID": 2}), format!("error etcdserver: {DENIED}"));
    assert_eq!(node.server.poll_transfer(), None);
}

#[test]
fn a_locked_cluster_tells_its_health_to_anybody() {
    let mut node = Node::new();
    let watch = node.open(HealthWatch, json!({}));
    node.gets(watch, json!([{"status": "SERVING"}]));
    change(&mut node, |policy| policy.set_lock(true));
    node.check(Status, json!({}), "locked");
    node.check(HealthCheck, json!({}), json!({"status": "SERVING"}));
    node.gets(watch, json!([]));
}
