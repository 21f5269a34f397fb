//! Tests of snapshots: they restore the state at their start, and invalid ones are rejected.

use super::tests::{Bench, origin, write};
use super::*;
use proptest::prelude::*;

/// Reads the rest of the snapshot in progress, in parts of at most `part_bytes`.
fn rest_of(machine: &mut KvMachine, part_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    loop {
        match machine.snapshot_part(part_bytes) {
            SnapshotPart::Bytes(part) => {
                assert!(!part.is_empty() && part.len() <= part_bytes);
                bytes.extend_from_slice(&part);
            }
            SnapshotPart::End => return bytes,
            SnapshotPart::Lost => panic!("the snapshot was given up"),
        }
    }
}

fn restore(bytes: &[u8], part_bytes: usize) -> Result<KvMachine, RestoreError> {
    let mut machine = KvMachine::new();
    machine.begin_restore();
    let mut check = Restore::default();
    for part in bytes.chunks(part_bytes) {
        let result = machine.restore(part);
        assert_eq!(check.check(part), result, "who only looks sees the same");
        result?;
    }
    let result = machine.finish_restore();
    assert_eq!(check.finish().map(|(applied, _)| applied), result.clone().map(|it| it.applied));
    result?;
    machine.check_invariants();
    Ok(machine)
}

const MEMBERS: &[u8] = b"who they are";

/// The states of other state machines. There are none in version 0, which has no format for them.
fn others_of(version: u32) -> States {
    let long = vec![7; 40_000];
    let states = [(3, Bytes::from_static(b"some state")), (9, long.into())];
    states.into_iter().filter(|_| version > 0).collect()
}

fn others(bench: &Bench) -> States {
    others_of(bench.machine.settings().version)
}

/// A whole snapshot, read in parts of at most `part_bytes`.
fn snapshot(bench: &mut Bench, part_bytes: usize) -> Vec<u8> {
    bench.machine.begin_snapshot(MEMBERS, &others(bench));
    rest_of(&mut bench.machine, part_bytes)
}

fn reclaim_all(machine: &mut KvMachine) {
    while machine.can_reclaim() {
        machine.reclaim();
        machine.check_invariants();
    }
}

/// A state machine with the formats of this version. Version 0 is that of the first release.
fn bench(version: u32) -> Bench {
    let mut bench = Bench::new();
    if version > 0 {
        bench.machine.apply_settings(LogIndex(1), Settings { version, store_bytes: 16 << 20 });
    }
    bench
}

/// A random write to one of a few keys.
fn any_write() -> impl Strategy<Value = String> {
    let key = 0..24u8;
    prop_oneof![
        6 => (key.clone(), 0..200usize).prop_map(|(key, n)| format!("SET k{key} {}x", "v".repeat(n))),
        2 => (key.clone(), 1..50u64).prop_map(|(key, ms)| format!("SET k{key} soon PX {ms}")),
        3 => key.clone().prop_map(|key| format!("DEL k{key}")),
        2 => key.clone().prop_map(|key| format!("APPEND k{key} tail")),
        1 => (key.clone(), 1..50u64).prop_map(|(key, ms)| format!("PEXPIRE k{key} {ms}")),
        1 => (key.clone(), key.clone()).prop_map(|(one, other)| format!("RENAME k{one} k{other}")),
        1 => (key.clone(), key.clone()).prop_map(|(one, other)| format!("COPY k{one} copy{other}")),
        1 => (key.clone(), 0..300u32).prop_map(|(key, at)| format!("SETRANGE k{key} {at} part")),
        1 => key.prop_map(|key| format!("GETEX k{key} PERSIST")),
        1 => Just("FLUSHALL".to_string()),
    ]
}

proptest! {
    /// A snapshot contains the state at its start, whatever is written while it is in progress. The restored
    /// state machine is equal to the original, and continues in the same way.
    #[test]
    fn a_snapshot_is_the_state_at_its_beginning(
        before in prop::collection::vec(any_write(), 0..60),
        during in prop::collection::vec((any_write(), 0..300usize), 0..60),
        after in prop::collection::vec(any_write(), 0..10),
        read_bytes in 1..500usize,
        version in 0..=VERSION,
    ) {
        let mut bench = bench(version);
        let mut time_ms = 0;
        for line in &before {
            time_ms += 3;
            bench.write_at(time_ms, &write(line));
        }
        let (digest, applied) = (bench.machine.digest(), bench.machine.applied());
        prop_assert_eq!(bench.machine.begin_snapshot(MEMBERS, &others(&bench)), applied);
        let mut bytes = Vec::new();
        for (line, part_bytes) in &during {
            time_ms += 3;
            bench.write_at(time_ms, &write(line));
            if let SnapshotPart::Bytes(part) = bench.machine.snapshot_part(*part_bytes + 1) {
                bytes.extend_from_slice(&part);
            } else {
                // The snapshot is complete.
                bench.machine = restore(&bytes, read_bytes).expect("a whole snapshot");
                prop_assert_eq!(bench.machine.digest(), digest);
                return Ok(());
            }
        }
        bytes.extend(rest_of(&mut bench.machine, 100));
        let mut restored = Bench { machine: restore(&bytes, read_bytes).expect("whole"), sequence: 1 << 32 };
        prop_assert_eq!(restored.machine.digest(), digest);
        prop_assert_eq!(restored.machine.applied(), applied);

        // Equal states produce equal snapshots.
        prop_assert_eq!(&snapshot(&mut restored, 1 << 20), &bytes);

        let mut original = Bench { machine: restore(&bytes, 77).expect("whole"), sequence: 1 << 32 };
        for line in &after {
            let replies = (original.write_at(9, &write(line)), restored.write_at(9, &write(line)));
            prop_assert_eq!(replies.0, replies.1);
        }
    }

    /// Snapshots that are corrupted, truncated or random are rejected, or are valid snapshots of another
    /// state.
    #[test]
    fn damage_is_noticed(
        lines in prop::collection::vec(any_write(), 1..20),
        index in any::<prop::sample::Index>(),
        bit in 0..8u8,
        cut in any::<prop::sample::Index>(),
        nonsense in prop::collection::vec(any::<u8>(), 0..200),
        version in 0..=VERSION,
    ) {
        let mut bench = bench(version);
        lines.iter().for_each(|line| drop(bench.write_at(1, &write(line))));
        let digest = bench.machine.digest();
        let bytes = snapshot(&mut bench, 1000);
        let mut changed = bytes.clone();
        changed[index.index(bytes.len())] ^= 1 << bit;
        // The fingerprint does not cover replies and the index, and later formats have no fingerprint,
        // because the disk has checksums.
        if let Ok(machine) = restore(&changed, 64) {
            prop_assert!(version > 0 || machine.digest() == digest);
        }
        prop_assert!(restore(&bytes[..cut.index(bytes.len())], 64).is_err());
        prop_assert!(restore(&nonsense, 7).is_err());
    }
}

#[test]
fn a_session_goes_with_the_snapshot() {
    let mut bench = Bench::new();
    assert_eq!(bench.at(1, "INCR n"), Reply::Integer(1));
    let bytes = snapshot(&mut bench, 64);
    let mut restored = restore(&bytes, 5).unwrap();
    let again = tests::payload(1, 0, 1, 2, &write("INCR n"));
    let applied = restored.apply(restored.applied().next(), &again);
    assert_eq!(applied.outcome, Outcome::Repeated(Reply::Integer(1)));
    assert_eq!(applied.request.map(|request| request.origin), Some(origin()));
}

#[test]
fn a_snapshot_has_the_states_of_other_state_machines() {
    for version in 0..=VERSION {
        let mut bench = bench(version);
        bench.at(1, "SET k v");
        let bytes = snapshot(&mut bench, 1000);
        let mut machine = KvMachine::new();
        machine.begin_restore();
        bytes.chunks(999).for_each(|part| machine.restore(part).expect("it is whole"));
        let restored = machine.finish_restore().expect("it is whole");
        assert_eq!(restored.states, others_of(version));
        assert_eq!(restored.states.is_empty(), version == 0);
    }
}

#[test]
fn states_that_are_too_long_are_refused() {
    const MOST: usize = limits::SERVICES_MAX * limits::SERVICE_STATE_MAX_BYTES;
    let restored = |bytes: usize| {
        let mut bench = bench(VERSION);
        let states = vec![(3, vec![0; bytes - 1].into()), (4, vec![0; 1].into())];
        bench.machine.begin_snapshot(MEMBERS, &states);
        restore(&rest_of(&mut bench.machine, 100_000), 65_536).map(drop)
    };
    assert_eq!(restored(MOST), Ok(()));
    assert_eq!([MOST + 1, 2 * MOST].map(restored), [Err(RestoreError::Malformed); 2]);
}

/// `FLUSHALL` and later writes do not wait for the snapshot, which still contains all old data.
#[test]
fn a_snapshot_outlives_the_data() {
    for version in 0..=VERSION {
        let mut bench = bench(version);
        let value = "v".repeat(512 * 1024);
        for key in 0..20 {
            assert_eq!(bench.at(1, &format!("SET k{key} {value}")), Reply::Ok);
        }
        let digest = bench.machine.digest();
        bench.machine.begin_snapshot(MEMBERS, &others(&bench));
        let SnapshotPart::Bytes(mut bytes) = bench.machine.snapshot_part(1 << 20) else { panic!() };
        bench.at(1, "FLUSHALL");
        assert_eq!(bench.machine.len(), 0);
        bench.at(1, "SET new value");
        bench.machine.reclaim();
        bytes = [&bytes[..], &rest_of(&mut bench.machine, 100_000)].concat().into();
        let restored = restore(&bytes, 65_536).expect("a whole snapshot");
        assert_eq!((restored.len(), restored.digest()), (20, digest));
        while bench.machine.can_reclaim() {
            bench.machine.reclaim();
        }
        assert_eq!(bench.machine.memory_used_bytes(), bench.machine.memory_bytes());
    }
}

#[test]
fn a_snapshot_that_is_given_up_leaves_nothing_behind() {
    let mut bench = bench(VERSION);
    (0..500).for_each(|key| drop(bench.at(1, &format!("SET k{key} v"))));
    bench.machine.begin_snapshot(MEMBERS, &others(&bench));
    assert!(matches!(bench.machine.snapshot_part(2_000), SnapshotPart::Bytes(_)));
    (0..400).for_each(|key| drop(bench.at(1, &format!("DEL k{key}"))));
    assert!(bench.machine.memory_used_bytes() > bench.machine.memory_bytes(), "it was needed");
    bench.machine.abandon_snapshot();
    assert_eq!(bench.machine.snapshot_part(100), SnapshotPart::Lost);
    reclaim_all(&mut bench.machine);
    assert_eq!(bench.machine.memory_used_bytes(), bench.machine.memory_bytes());
}

/// The beginning of a value is not in the table yet, but it uses memory.
#[test]
fn a_restore_that_ends_within_a_value_leaves_nothing_behind() {
    let mut bench = bench(VERSION);
    bench.at(1, &format!("SET key {}", "v".repeat(1 << 20)));
    let bytes = snapshot(&mut bench, 1 << 20);
    let mut machine = KvMachine::with_memory(4 << 20).unwrap();
    for _ in 0..20 {
        machine.begin_restore();
        machine.restore(&bytes[..bytes.len() / 2]).expect("it is valid so far");
        assert!(machine.memory_used_bytes() > 1 << 19);
        machine.check_invariants();
    }
    machine.abandon_restore();
    reclaim_all(&mut machine);
    assert_eq!(machine.memory_used_bytes(), 0);
}

#[test]
fn more_data_than_there_is_memory_for_is_refused() {
    let mut bench = bench(VERSION);
    for key in 0..8 {
        bench.at(1, &format!("SET k{key} {}", "v".repeat(1 << 20)));
    }
    let bytes = snapshot(&mut bench, 1 << 20);
    let mut small = KvMachine::with_memory(4 << 20).unwrap();
    small.begin_restore();
    let error = bytes.chunks(65_536).find_map(|part| small.restore(part).err());
    assert_eq!(error, Some(RestoreError::TooLarge { bytes_max: 4 << 20 }));
}

/// Commands that leave trees of every kind, a second database, and an element that is longer than a part.
fn fill_trees(bench: &mut Bench, round: usize) {
    let words = |each: &dyn Fn(usize) -> String| {
        String::from_iter((round * 150..round * 150 + 200).map(each))
    };
    for line in [
        format!("HSET h{}", words(&|n| format!(" f{} {n}", n * 7 % 500))),
        format!("ZADD z{}", words(&|n| format!(" {} m{n}", n % 9))),
        format!("SADD s{}", words(&|n| format!(" {n}"))),
        format!("RPUSH l {}{}", "x".repeat(5_000), words(&|n| format!(" {n}"))),
        format!("COPY s s{round} DB 3"),
        "LTRIM l 0 -20".into(),
        "BLPOP nothing 0".into(),
    ] {
        assert!(!matches!(bench.at(1, &line), Reply::Error(_)), "{line:.20}");
    }
}

#[test]
fn trees_and_databases_are_saved_as_they_were_at_the_start() {
    for (part_bytes, is_ordered) in [(1, false), (97, true), (4_096, true), (1 << 20, false)] {
        let mut bench = bench(APPLICATIONS_VERSION);
        if is_ordered {
            bench.machine.order_more();
        }
        (0..2).for_each(|round| fill_trees(&mut bench, round));
        let digest = bench.machine.digest();
        let cells = bench.machine.keyspace.data_cells();
        bench.machine.begin_snapshot(MEMBERS, &others(&bench));
        let SnapshotPart::Bytes(first) = bench.machine.snapshot_part(50_000) else { panic!() };
        fill_trees(&mut bench, 2);
        bench.at(1, if part_bytes > 100 { "FLUSHALL" } else { "FLUSHDB" });
        reclaim_all(&mut bench.machine);
        let bytes = [&first[..], &rest_of(&mut bench.machine, part_bytes)].concat();
        let restored = restore(&bytes, part_bytes.max(13)).unwrap();
        assert_eq!((restored.digest(), restored.keyspace.data_cells()), (digest, cells));
        reclaim_all(&mut bench.machine);
        bench.machine.check_invariants();
    }
}

#[test]
fn the_history_has_no_elements_of_an_oversized_collection() {
    let mut bench = bench(APPLICATIONS_VERSION);
    bench.machine.order_more();
    for _ in 0..5 {
        bench.at(1, &format!("RPUSH l {}", "x".repeat(600_000)));
    }
    assert!(bench.machine.keyspace.history_cells() < 11_000, "only the first version can be read");
    let restored = restore(&snapshot(&mut bench, 1 << 16), 1 << 16).unwrap();
    assert_eq!(restored.digest(), bench.machine.digest());
    assert_eq!(restored.keyspace.history_cells(), bench.machine.keyspace.history_cells());
}

#[test]
fn damaged_elements_cause_no_panic() {
    let mut bench = bench(APPLICATIONS_VERSION);
    fill_trees(&mut bench, 0);
    bench.machine.begin_snapshot(MEMBERS, &States::new());
    let whole = rest_of(&mut bench.machine, 1 << 20);
    let mut random = base::Prng::new(1);
    for _ in 0..60 {
        let mut bytes = whole.clone();
        bytes[random.next_u64() as usize % whole.len()] ^= 1 << (random.next_u64() % 8);
        let mut machine = KvMachine::new();
        machine.begin_restore();
        if machine.restore(&bytes).is_err() || machine.finish_restore().is_err() {
            machine.abandon_restore();
            while machine.can_reclaim() {
                machine.reclaim();
            }
        }
        machine.check_invariants();
    }
}
