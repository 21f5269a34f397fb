//! Tests of versions: conditional writes, and clients that wait for changes.

use crate::harness::{Cluster, led, text, upgraded};
use base::{LogIndex, limits};
use bytes::Bytes;
use kv::command::versions;
use kv::command::{Expiry, SetCondition};
use kv::service::ClientId;
use kv::{Command, Reply};

const KEY: Bytes = Bytes::from_static(b"k");

/// Sends a command to node 2. Returns its reply, unless it waits.
fn ask(cluster: &mut Cluster, command: Command) -> Option<Reply> {
    let now = cluster.now;
    cluster.node(2).service.submit(ClientId(1), command, now).unwrap();
    cluster.run(10);
    cluster.reply(2, 1)
}

fn set(cluster: &mut Cluster, condition: SetCondition) -> Option<LogIndex> {
    match ask(cluster, versions::set(KEY, "value".into(), condition, Expiry::Never)) {
        Some(Reply::Integer(version)) => Some(LogIndex(version as u64)),
        Some(Reply::Nil) => None,
        other => panic!("{other:?}"),
    }
}

fn version(cluster: &mut Cluster, node: u16) -> LogIndex {
    cluster.node(node).service.machine().version(&KEY)
}

#[test]
fn a_lent_value_outlives_its_key() {
    let cluster = &mut upgraded();
    let value = "0123456789".repeat(100);
    cluster.ask(2, 1, &format!("SET k {value}"));
    let (client, now) = (ClientId(2), cluster.now);
    let service = &mut cluster.node(2).service;
    service.open(client, "10.0.0.1:1".parse().unwrap(), now);
    assert_eq!(service.machine().value_length(b"k"), Some(1000));
    assert!(!service.lend(client, b"other", 0..0) && !service.lend(client, b"k", 0..1001));
    assert!(service.lend(client, b"k", 3..998));
    assert!(text(&cluster.ask(2, 1, "INFO clients")).contains("connected_clients:0"));
    assert!(!text(&cluster.ask(2, 1, "CLIENT LIST")).contains("id=2"));
    cluster.ask(2, 1, "DEL k");
    let (service, mut bytes) = (&mut cluster.node(2).service, Vec::new());
    assert!(service.client_bytes() > 1000);
    while service.has_replies(client) {
        let length = bytes.len() + 7;
        service.write_replies(client, length, &mut bytes, now);
        assert_eq!(bytes.len(), length.min(995));
    }
    assert_eq!((&bytes[..], service.client_bytes()), (&value.as_bytes()[3..998], 0));
}

#[test]
fn pages_list_each_key_once_on_any_node() {
    let cluster = &mut upgraded();
    let pairs: String = (0..200).map(|n| format!(" a{n:03} 1 b{n} 1")).collect();
    cluster.ask(1, 1, &format!("MSET{pairs}"));
    let (mut keys, mut cursor) = (Vec::new(), 0);
    for node in (1..=3).cycle() {
        let (machine, before) = (cluster.node(node).service.machine(), keys.len());
        cursor = machine.keys_with_prefix(b"a", cursor, &mut |key| {
            keys.push(key.to_vec());
            keys.len() >= before + 10
        });
        assert!(cursor < 1 << 53 && keys.len() < before + 15);
        if cursor == 0 {
            break;
        }
    }
    keys.sort();
    assert!(keys.into_iter().eq((0..200).map(|n| format!("a{n:03}").into_bytes())));
}

#[test]
fn writes_depend_on_the_version() {
    let cluster = &mut upgraded();
    assert_eq!(set(cluster, SetCondition::Present), None);
    let first = set(cluster, SetCondition::Version(LogIndex(0))).unwrap();
    assert_eq!(set(cluster, SetCondition::Absent), None);
    let second = set(cluster, SetCondition::Version(first)).unwrap();
    assert_eq!(set(cluster, SetCondition::Version(first)), None);
    for (version, deleted) in [(first, 0), (second, 1), (second, 0)] {
        let delete = versions::delete(KEY, SetCondition::Version(version));
        assert_eq!(ask(cluster, delete), Some(Reply::Integer(deleted)));
    }
}

#[test]
fn nodes_agree_on_versions_after_a_snapshot_of_the_first_release() {
    let cluster = &mut led(3);
    let early = versions::set(KEY, KEY, SetCondition::Always, Expiry::Never);
    assert!(text(&ask(cluster, early).unwrap()).contains("upgrade"));
    cluster.ask(1, 1, "SET k 1");
    cluster.ask(1, 1, "SET other 1");
    cluster.restart(3);
    cluster.catch_up(3);
    cluster.enable_formats();
    cluster.ask(1, 1, "DEL other");
    cluster.restart(2);
    cluster.catch_up(2);
    let seen = [1, 2, 3].map(|node| {
        (version(cluster, node), cluster.node(node).service.machine().watch_mark(0, b"other"))
    });
    assert_eq!(seen, [seen[0]; 3]);
}

#[test]
fn every_change_ends_the_wait() {
    for change in
        ["SET k 1", "APPEND k 1", "DEL k", "EXPIRE k 9", "RENAME k l", "RENAME other k", "FLUSHALL"]
    {
        let cluster = &mut upgraded();
        let before = set(cluster, SetCondition::Always).unwrap();
        assert_eq!(ask(cluster, versions::wait(KEY, before)), None);
        cluster.ask(3, 1, "SET other 1");
        cluster.run(limits::KV_ANSWER_WITHIN_MS);
        assert_eq!(cluster.reply(2, 1), None, "there is no deadline");
        cluster.ask(3, 1, change);
        let after = Some(Reply::Integer(version(cluster, 1).0 as i64));
        assert_eq!(cluster.reply(2, 1), after, "{change}");
        assert_eq!(ask(cluster, versions::wait(KEY, before)), after, "it differs already");
    }
}

#[test]
fn expiry_and_snapshots_end_the_wait() {
    let cluster = &mut upgraded();
    cluster.ask(1, 1, "SET k 1 PX 100");
    let before = version(cluster, 1);
    assert_eq!(ask(cluster, versions::wait(KEY, before)), None);
    cluster.run(200);
    assert_eq!(cluster.reply(2, 1), Some(Reply::Integer(0)));
    assert_eq!(ask(cluster, versions::wait(KEY, LogIndex(0))), None);
    cluster.connect(2, false);
    cluster.ask(1, 1, "SET k 1");
    cluster.connect(2, true);
    cluster.catch_up(2);
    assert_eq!(cluster.reply(2, 1), Some(Reply::Integer(version(cluster, 1).0 as i64)));
}

#[test]
fn thousands_wait_and_some_leave() {
    let cluster = &mut upgraded();
    let (clients, now) = (2..12_002, cluster.now);
    for client in clients.clone() {
        cluster.open(2, client);
        let wait = versions::wait(KEY, LogIndex(0));
        cluster.node(2).service.submit(ClientId(client), wait, now).unwrap();
    }
    cluster.run(5);
    (2..100).for_each(|client| cluster.node(2).service.close(ClientId(client), now));
    set(cluster, SetCondition::Always);
    for client in clients {
        assert_eq!(cluster.reply(2, client).is_some(), client >= 100);
    }
}

#[test]
fn the_setting_for_notifications_is_in_snapshots() {
    let cluster = &mut upgraded();
    assert_eq!(cluster.ask(2, 1, "CONFIG SET notify-keyspace-events KEA"), Reply::Ok);
    cluster.restart(3);
    cluster.catch_up(3);
    assert_eq!(cluster.node(3).service.machine().notifications().letters(), b"AKE");
}
