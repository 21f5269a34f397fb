//! Snapshots of an ordered store.

use base::LogIndex;
use etcdapi::Method::*;
use keyspace::Keys;
use kv::KvMachine;
use kv::machine::{RestoreError, SnapshotPart};
use serde_json::json;

use crate::node::{Node, apply};
use crate::{MIB, all, key};

fn write(node: &mut Node, round: usize) {
    let lease = round as i64 + 1;
    node.grant(lease, 2);
    node.ok(Put, json!({"key": key(round % 3), "lease": lease}));
    node.ok(LeaseKeepAlive, json!({"ID": lease - 1}));
    node.redis(
        ["HSET kh a 1\nZADD kz 1 a", "DEL kh\nSET ka 1 EX 1", "INCR ka\nZINCRBY kz 1 a"][round % 3],
    );
    node.ok(Compact, json!({"revision": node.revision().saturating_sub(7).max(lease as u64)}));
    node.wait(700);
}

fn restore(machine: &mut KvMachine, bytes: &[u8], piece: usize) -> Result<(), RestoreError> {
    machine.begin_restore();
    bytes.chunks(piece).try_for_each(|it| machine.restore(it))?;
    machine.finish_restore().map(drop)
}

/// Returns a snapshot that was read while the node went on, and the length of the log at its start.
fn snapshot(node: &mut Node, piece: usize) -> (Vec<u8>, usize) {
    (0..3).for_each(|round| write(node, round));
    let mut bytes = Vec::new();
    let start = node.log.len();
    node.kv.machine_mut().begin_snapshot(b"", &Default::default());
    for round in 3.. {
        let SnapshotPart::Bytes(part) = node.kv.machine_mut().snapshot_part(piece) else { break };
        bytes.extend(part);
        write(node, round);
    }
    (bytes, start)
}

#[test]
fn a_snapshot_has_the_state_of_its_start() {
    for (written, read) in [(40, 1), (300, 77), (MIB, MIB)] {
        let mut node = Node::new();
        let mut machine = KvMachine::new();
        let (bytes, start) = snapshot(&mut node, written);
        restore(&mut machine, &bytes, read).unwrap();
        node.log[start..].iter().for_each(|entry| apply(&mut machine, entry));
        assert_eq!(machine.digest(), node.replica.digest());
    }
}

#[test]
fn a_damaged_snapshot_is_refused_or_safe_to_use() {
    let mut node = Node::new();
    let mut machine = KvMachine::with_memory(2 * MIB).unwrap();
    let (bytes, start) = snapshot(&mut node, 400);
    node.ok(DeleteRange, all(json!({"prev_kv": true})));
    let mut accepted = 0;
    for at in 0..bytes.len() {
        assert!(restore(&mut machine, &bytes[..at], MIB).is_err());
        for byte in [bytes[at].wrapping_add(1), bytes[at].wrapping_sub(1)] {
            let damaged = [&bytes[..at], &[byte], &bytes[at + 1..]].concat();
            if restore(&mut machine, &damaged, MIB).is_ok() {
                let keyspace = machine.keyspace();
                assert!(keyspace.scan(Keys::ALL, keyspace.oldest_in_memory(), true).count() < 10);
                node.log[start..].iter().for_each(|entry| apply(&mut machine, entry));
                machine.check_invariants();
                accepted += 1;
            }
        }
    }
    assert!((100..2 * bytes.len() - 100).contains(&accepted));
}

#[test]
fn clients_of_a_restored_backup_must_read_again() {
    const JUMP: u64 = 1_000_000_000_000;
    let mut node = Node::new();
    node.grant(1, 60);
    node.put("a", "old");
    node.ok(Put, json!({"key": "a", "lease": 1}));
    let last = node.revision();
    node.replica.skip(LogIndex(JUMP));
    node.replica.forget_history();
    node.install_snapshot();
    let kvs = json!([{"mod_revision": last, "version": 2, "lease": 1}]);
    node.check(Range, json!({"key": "a"}), json!({"header": {"revision": JUMP}, "kvs": kvs}));
    node.check(Range, json!({"key": "a", "revision": last + 5}), "compacted");
    let old = node.open(Watch, json!({"create_request": {"key": "a", "start_revision": last + 5}}));
    node.gets(old, json!([{}, {"compact_revision": JUMP + 1}]));
    let new = node.watch(json!({"key": "a", "start_revision": JUMP}));
    node.ok(LeaseRevoke, json!({"ID": 1}));
    node.gets(new, json!([{"events": [{"kv": {"mod_revision": JUMP + 1}}]}]));
}

#[test]
fn skipped_revisions_are_compacted_and_stay_skipped() {
    const TO: u64 = 1 << 52;
    let mut node = Node::new();
    node.put("a", "old");
    let present = node.watch(json!({"key": "a"}));
    let skip = |revision| json!({"revision": revision, "coterie_skip": true});
    for revision in [TO + 1, u64::MAX / 2] {
        node.check(Compact, skip(revision), "future");
    }
    node.check(Compact, skip(TO), json!({"header": {"revision": TO}}));
    node.check(Compact, skip(TO), "compacted");
    let moved = node.open(Watch, json!({"create_request": {"key": "a", "start_revision": 5_000}}));
    node.gets(moved, json!([{}, {"compact_revision": TO}]));
    for revision in [TO + 2, TO + 3] {
        node.put("a", "new");
        node.gets(present, json!([{"events": [{"kv": {"mod_revision": revision}}]}]));
        node.install_snapshot();
        node.on_both(|machine| assert_eq!(machine.version(b"a").0, revision));
    }
    node.check(Campaign, json!({"name": "e"}), json!({"leader": {"rev": TO + 4}}));
}
