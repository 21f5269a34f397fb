//! gRPC's health service, and the alarm.

use etcdapi::Method::*;
use serde_json::json;

use crate::node::Node;
use crate::{MIB, all, text};

#[test]
fn a_watcher_of_health_sits_out_an_election_but_not_a_partition() {
    let mut node = Node::new();
    let watch = node.open(HealthWatch, json!({}));
    node.gets(watch, json!([{"status": "SERVING"}]));
    node.set_leader(false);
    node.wait(300);
    node.check(HealthCheck, json!({}), json!({"status": "NOT_SERVING"}));
    let late = node.open(HealthWatch, json!({}));
    node.gets(late, json!([{"status": "NOT_SERVING"}]));
    node.set_leader(true);
    node.gets(watch, json!([]));
    node.gets(late, json!([{"status": "SERVING"}]));

    node.set_leader(false);
    node.wait(2_000);
    node.set_leader(true);
    node.gets(watch, json!([{"status": "NOT_SERVING"}, {"status": "SERVING"}]));
    node.install_snapshot();
    node.gets(watch, json!([{"status": "NOT_SERVING"}, {"status": "SERVING"}]));
}

#[test]
fn single_services_have_no_health() {
    let mut node = Node::new();
    node.check(HealthCheck, json!({"service": "etcdserverpb.KV"}), "unknown service");
    let watch = node.open(HealthWatch, json!({"service": text(100_000)}));
    node.gets(watch, json!([{"status": "SERVICE_UNKNOWN"}]));
}

#[test]
fn the_alarm_lasts_while_the_store_is_full() {
    let mut node = Node::new();
    let is_calm = |node: &mut Node| {
        node.check(Alarm, json!({}), json!({"alarms": null}));
        node.check(Alarm, json!({"action": "DEACTIVATE"}), json!({"alarms": null}));
        node.check(Status, json!({}), json!({"errors": null}));
    };
    let mut keys = 0;
    let mut fill_to = |node: &mut Node, percent: usize| {
        while node.replica.memory_bytes() < node.replica.memory_max_bytes() / 100 * percent {
            node.fill(keys..keys + 1, MIB / 16, 0);
            keys += 1;
        }
    };
    fill_to(&mut node, 94);
    is_calm(&mut node);
    fill_to(&mut node, 99);
    node.check(Put, json!({"key": "a", "value": text(MIB / 4)}), "database space exceeded");
    let alarms = [1, 2, 3].map(|id| json!({"memberID": id, "alarm": "NOSPACE"}));
    node.check(Alarm, json!({}), json!({"alarms": alarms}));
    node.check(Alarm, json!({"alarm": "CORRUPT"}), json!({"alarms": null}));
    node.check(Alarm, json!({"action": "DEACTIVATE", "alarm": "NOSPACE"}), "delete keys");
    node.check(Status, json!({}), json!({"errors": ["memberID:1 alarm:NOSPACE "]}));
    node.check(HealthCheck, json!({}), json!({"status": "SERVING"}));
    node.put("small", "fits");
    node.ok(DeleteRange, all(json!({})));
    is_calm(&mut node);
}
