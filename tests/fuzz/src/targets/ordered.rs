//! An ordered store: its entries, its snapshots, and scripts.

use base::LogIndex;
use bytes::Bytes;
use etcdapi::METHODS;
use etcdapi::Method::{self, *};
use kv::machine::{
    Answer, Decision, Entry, Outcome, PREFIX_BYTES, RESERVE_BYTES, Request, RequestId, Settings,
    SnapshotPart, Stamp,
};
use kv::{Command, KvMachine, Reply};

const LINES_MAX: usize = 64;
/// So small that the history compacts itself.
const STORE_BYTES: usize = 16 << 10;
/// By their numbers in the log.
const LOGGED: [Method; 13] = [
    Range,
    Put,
    DeleteRange,
    Txn,
    Compact,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    Lock,
    Unlock,
    Campaign,
    Proclaim,
    Resign,
];
const SOME_ENTRIES: &[u8] = include_bytes!("../../seeds/ordered/mixed");

fn machine() -> KvMachine {
    let mut machine = KvMachine::with_memory(2 * RESERVE_BYTES).expect("there is memory");
    machine.apply_settings(
        LogIndex(1),
        Settings { version: etcd::VERSION, store_bytes: STORE_BYTES as u64 },
    );
    machine
}

fn apply(machine: &mut KvMachine, command: &[u8], decision: Decision) -> Option<Reply> {
    while machine.can_reclaim() {
        machine.reclaim();
    }
    let (index, mut request) = (machine.applied().next(), Vec::new());
    let id = RequestId { origin: crate::node(1), epoch: index.0, sequence: 1 };
    Request::encode(id, 0, 1, command, &mut request);
    let stamp = Stamp { time_ms: machine.clock_ms().saturating_add(200), offset_ms: None };
    let payload = Entry::request(stamp, &request, [0; PREFIX_BYTES]);
    match machine.apply_named(index, &payload, |_, _, _| decision).outcome {
        Outcome::Executed(Answer::Reply(reply)) => return Some(reply),
        Outcome::Executed(answer) => machine.release(answer),
        _ => {}
    }
    None
}

fn apply_words(machine: &mut KvMachine, words: &[&[u8]]) -> Option<Reply> {
    let words = Vec::from_iter(words.iter().copied().map(Bytes::copy_from_slice));
    let Ok(Command::Write(write)) = Command::parse(&words) else { return None };
    apply(machine, b"", Decision::Write(acl::Caller::SYSTEM.grant, write))
}

/// A line is a command of Redis, or a small letter for a method, followed by JSON or by disguised protobuf.
fn apply_line(machine: &mut KvMachine, line: &[u8]) -> Option<Reply> {
    let [letter @ b'a'..=b'z', text @ ..] = line else {
        return apply_words(machine, &Vec::from_iter(line.split(|it| *it == b' ')));
    };
    let method = LOGGED.get(usize::from(letter - b'a'));
    let message = method.and_then(|it| METHODS[*it as usize].request.parse_json(text).ok());
    let mut command = base::codec::Codec::to_bytes(&acl::Caller::SYSTEM.grant);
    command.push(letter - b'a');
    command.extend(message.unwrap_or_else(|| text.iter().map(|it| it ^ 0x40).collect()));
    apply(machine, &command, Decision::Execute(etcd::execute))
}

fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split(|it| *it == b'\n').take(LINES_MAX)
}

fn save(machine: &mut KvMachine) -> Vec<u8> {
    let mut bytes = Vec::new();
    machine.begin_snapshot(b"", &Default::default());
    while let SnapshotPart::Bytes(part) = machine.snapshot_part(4_096) {
        bytes.extend(part);
    }
    bytes
}

fn restore(machine: &mut KvMachine, bytes: &[u8]) -> bool {
    machine.begin_restore();
    bytes.chunks(100).all(|it| machine.restore(it).is_ok()) && machine.finish_restore().is_ok()
}

/// One node keeps all that is dropped, and the other installs a snapshot at each empty line.
fn replicate(bytes: &[u8]) -> [KvMachine; 2] {
    let (mut one, mut other) = (machine(), machine());
    one.hold(Some(0));
    for line in lines(bytes) {
        if line.is_empty() {
            assert_eq!(one.digest(), other.digest());
            assert!(restore(&mut other, &save(&mut one)));
        }
        assert_eq!(apply_line(&mut one, line), apply_line(&mut other, line));
    }
    [one, other]
}

fn compare(nodes: &[KvMachine; 2]) {
    nodes.iter().for_each(KvMachine::check_invariants);
    assert_eq!(nodes[0].digest(), nodes[1].digest());
}

pub(super) fn entries(bytes: &[u8]) {
    compare(&replicate(bytes));
}

pub(super) fn snapshot(bytes: &[u8]) {
    let mut machine = machine();
    // No log gets near the end of the indexes.
    if !restore(&mut machine, bytes) || machine.applied().0 >> 62 != 0 {
        assert!(restore(&mut machine, include_bytes!("../../seeds/snapshot/ordered")));
    }
    lines(SOME_ENTRIES).for_each(|line| drop(apply_line(&mut machine, line)));
    save(&mut machine);
    machine.check_invariants();
}

pub(super) fn script(source: &[u8]) {
    let [mut one, mut other] = replicate(SOME_ENTRIES);
    let words = [b"EVAL", source, b"2", b"a", b"h", b"1", br#"{"a":[1,2.5,null]}"#];
    // The second time, only one of them has run it before.
    for _ in 0..2 {
        other = machine();
        assert!(restore(&mut other, &save(&mut one)));
        assert_eq!(apply_words(&mut one, &words), apply_words(&mut other, &words));
    }
    compare(&[one, other]);
}
