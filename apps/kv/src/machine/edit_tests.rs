//! Tests of commands that the comparison with Redis does not cover: those of later versions of Redis, limits,
//! and the version of the cluster.

use super::tests::{Bench, bulk, write};
use super::*;
use crate::command::Read;

const LONG: usize = limits::VALUE_MAX_BYTES;

fn bench(store_bytes: u64) -> Bench {
    Bench::upgraded(KvMachine::new(), store_bytes)
}

#[test]
fn a_lock_is_only_released_by_its_owner() {
    let mut bench = bench(1 << 20);
    bench.check(1, "SET lock mine NX PX 50", Reply::Ok);
    bench.check(1, "DELEX lock IFEQ theirs", Reply::Integer(0));
    bench.check(1, "DELIFEQ lock min", Reply::Integer(0));
    bench.check(1, "SET lock mine IFEQ theirs PX 90", Reply::Nil);
    bench.check(1, "SET lock mine IFEQ mine PX 90", Reply::Ok);
    bench.check(1, "PTTL lock", Reply::Integer(90));
    bench.check(1, "DELEX lock IFNE mine", Reply::Integer(0));
    bench.check(1, "DELIFEQ lock mine", Reply::Integer(1));
    bench.check(1, "DELIFEQ lock mine", Reply::Integer(0));
    bench.check(1, "DELEX lock IFNE mine", Reply::Integer(0));
    bench.check(1, "SET lock a IFEQ a GET", Reply::Nil);
    bench.check(1, "SET lock a IFNE a", Reply::Ok);
    bench.check(1, "SET lock b IFNE a GET", bulk("a"));
    bench.check(1, "GET lock", bulk("a"));
    bench.check(1, "DELEX lock", Reply::Integer(1));
}

/// Members of the first release cannot decode the entry, so it has no effect anywhere.
#[test]
fn a_new_write_waits_for_the_version_of_the_cluster() {
    let mut bench = Bench::new();
    let refusal = bench.at(1, "SETNX k v");
    assert!(matches!(refusal, Reply::Error(_)));
    assert_eq!(bench.machine.refusal_of(&write("SETNX k v")), Some(refusal));
    bench.check(1, "SETEX k 5 v", Reply::Ok);
    let index = bench.machine.applied().next();
    bench.machine.apply_settings(index, Settings { version: 1, store_bytes: 1 << 20 });
    assert_eq!(bench.machine.refusal_of(&write("SETNX k v")), None);
    bench.check(1, "SETNX k v", Reply::Integer(0));
}

#[test]
fn edits_respect_the_limit_of_the_data() {
    let mut bench = bench(20 * CELL_BYTES as u64);
    bench.check(1, &format!("SET a {}", "v".repeat(1_000)), Reply::Ok);
    assert_eq!(bench.machine.memory_bytes(), 18 * CELL_BYTES);
    bench.check(1, "RENAME a b", Reply::Ok);
    bench.check(1, &format!("RENAME b {}", "k".repeat(500)), OUT_OF_MEMORY);
    for line in ["COPY b c", "SETRANGE b 2000 x", "SETBIT b 16000 1", "SETBIT c 1600 1"] {
        bench.check(1, line, OUT_OF_MEMORY);
    }
    for line in ["SETRANGE b 2000 x", "SETBIT b 16000 1", "MSETNX x 1 y 2 z 3"] {
        assert!(bench.machine.lacks_room_for(&write(line)), "{line}");
    }
    bench.check(1, "SETRANGE b 999 x", Reply::Integer(1_000));
    bench.check(1, "STRLEN b", Reply::Integer(1_000));
}

#[test]
fn values_of_maximum_length() {
    let mut bench = bench(8 << 20);
    bench.check(1, &format!("SETRANGE k {} x", LONG - 1), Reply::Integer(LONG as i64));
    bench.check(1, &format!("SETBIT k {} 1", 8 * LONG - 1), Reply::Integer(0));
    bench.check(1, "COPY k copy", Reply::Integer(1));
    bench.check(1, "BITCOUNT copy", Reply::Integer(5));
    bench.check(1, "BITPOS copy 1", Reply::Integer(8 * LONG as i64 - 7));
    bench.check(1, "GETRANGE copy -2 -1", bulk("\0y"));
    bench.check(1, "SET a aaa", Reply::Ok);
    assert!(matches!(bench.at(1, "LCS a copy"), Reply::Error(_)));
}

/// A reply to `GETRANGE` refers to the value, which outlives the key.
#[test]
fn a_part_of_a_value_is_not_copied() {
    let mut bench = bench(1 << 20);
    bench.check(1, &format!("SET k {}tail", "v".repeat(500)), Reply::Ok);
    let range = crate::command::Range { start: 498, end: -2 };
    let answer = bench.machine.read(&Read::GetRange("k".into(), range), 1);
    assert!(answer.size_bytes() < 100);
    bench.check(1, "DEL k", Reply::Integer(1));
    assert_eq!(bench.machine.resolve(answer), bulk("vvtai"));
}

/// `TIME` and absolute deadlines follow the calendar, even if the cluster's clock is ahead of it.
#[test]
fn absolute_times_are_converted() {
    let mut bench = bench(1 << 20);
    bench.machine.sessions.advance_clock(Stamp { time_ms: 70_000, offset_ms: Some(-60_000) });
    assert_eq!(bench.machine.time_of_unix(15_000), 75_000);
    assert_eq!(bench.machine.unix_ms_of(75_000), 15_000);
    assert_eq!(bench.machine.time_of_unix(i64::MIN), 60_000);
    let last = bench.machine.time_of_unix(i64::MAX);
    assert_eq!(bench.machine.unix_ms_of(last), i64::MAX);
    let time = Reply::Array(vec![bulk("12"), bulk("345000")]);
    bench.check(72_345, "TIME", time);
}

#[test]
fn every_key_is_random_at_times() {
    let mut bench = bench(1 << 20);
    bench.check(1, "RANDOMKEY", Reply::Nil);
    bench.check(1, "MSET a 1 b 2 c 3", Reply::Ok);
    bench.check(1, "SET soon v PX 5", Reply::Ok);
    let mut counts = [0; 3];
    for _ in 0..300 {
        match bench.at(1, "RANDOMKEY") {
            Reply::Bulk(key) if &key[..] == b"soon" => {}
            Reply::Bulk(key) => counts[usize::from(key[0] - b'a')] += 1,
            other => panic!("{other:?} is not a key"),
        }
    }
    assert!(counts.iter().all(|count| *count > 40), "{counts:?}");
}
