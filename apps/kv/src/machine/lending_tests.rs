//! Tests of lending: the memory is given up and regained, and the data never notices.

use proptest::prelude::*;

use super::tests::Bench;
use super::*;
use crate::command::Read;

const MIB: usize = 1 << 20;
const MEMORY_BYTES: usize = 6 * MIB;

fn bench() -> Bench {
    Bench::upgraded(KvMachine::with_memory(MEMORY_BYTES).unwrap(), 3 * MIB as u64)
}

fn settle(machine: &mut KvMachine) {
    let steps = (0..100_000).take_while(|_| {
        machine.reclaim();
        machine.can_reclaim()
    });
    assert!(steps.count() < 100_000, "it becomes idle");
}

/// The memory that it has not returned to the heap.
fn held_bytes(machine: &KvMachine) -> usize {
    let cells = machine.keyspace.cells();
    (cells.used() + cells.available()) * CELL_BYTES
}

fn value(number: usize) -> String {
    format!("{number:07}").repeat(1_000)
}

/// Returns the number of keys that fit.
fn fill(bench: &mut Bench) -> usize {
    let stored = (0..).take_while(|number| {
        settle(&mut bench.machine);
        bench.at(0, &format!("SET k{number} {}", value(*number))) == Reply::Ok
    });
    stored.count()
}

/// Leaves every tenth key of a full store, so that all banks are in use.
fn scattered() -> (Bench, usize) {
    let mut bench = bench();
    let count = fill(&mut bench);
    for number in (0..count).filter(|number| number % 10 > 0) {
        bench.check(0, &format!("DEL k{number}"), Reply::Integer(1));
    }
    (bench, count)
}

#[test]
fn scattered_data_moves_out_of_lent_memory_and_gets_it_back() {
    let (mut bench, count) = scattered();
    let digest = bench.machine.digest();
    bench.machine.lend_memory(4 * MIB);
    assert!(bench.machine.owes_memory());
    settle(&mut bench.machine);
    assert!(!bench.machine.owes_memory() && held_bytes(&bench.machine) <= 2 * MIB);
    assert_eq!(bench.machine.digest(), digest);
    bench.machine.check_invariants();
    bench.machine.lend_memory(0);
    assert_eq!(fill(&mut bench), count);
}

#[test]
fn memory_that_the_data_needs_is_owed_until_the_data_shrinks() {
    let mut bench = bench();
    fill(&mut bench);
    bench.machine.lend_memory(4 * MIB);
    settle(&mut bench.machine);
    assert!(bench.machine.owes_memory() && bench.machine.can_apply());
    bench.check(0, "FLUSHALL", Reply::Ok);
    settle(&mut bench.machine);
    assert!(!bench.machine.owes_memory());
}

#[test]
fn a_reply_holds_up_the_loan_but_no_entry() {
    let (mut bench, count) = scattered();
    let last = (count - 1) / 10 * 10;
    let answer = bench.machine.read(&Read::Get(format!("k{last}").into()), 0);
    bench.machine.lend_memory(4 * MIB);
    settle(&mut bench.machine);
    assert!(bench.machine.owes_memory_of_replies());
    bench.machine.lend_memory(0);
    assert_eq!(fill(&mut bench), count);
    assert_eq!(bench.machine.resolve(answer), Reply::Bulk(value(last).into()));
    bench.machine.check_invariants();
}

#[test]
fn the_lower_of_ceiling_and_settings_limits_the_data() {
    let mut bench = bench();
    bench.machine.set_ceiling(2 * CELL_BYTES as u64);
    bench.check(0, "MSET a 1 b 2", Reply::Ok);
    bench.check(0, "SET c 3", OUT_OF_MEMORY);
    assert_eq!(bench.machine.memory_max_bytes(), 2 * CELL_BYTES);
    bench.machine.set_ceiling(u64::MAX);
    bench.check(0, "SET c 3", Reply::Ok);
    assert_eq!(bench.machine.memory_max_bytes(), 3 * MIB);
}

#[derive(Clone, Debug)]
enum Action {
    Write(String),
    Lend(usize),
    Reclaim(usize),
    Pin(u8),
    Unpin,
    Snapshot,
}

fn any_action() -> impl Strategy<Value = Action> {
    let set = |(key, length, ttl): (u8, usize, u32)| {
        Action::Write(format!("SET k{key} {} EX {ttl}", format!("{key:03}").repeat(length)))
    };
    prop_oneof![
        8 => (0..40u8, 1..40_000usize, 1..9u32).prop_map(set),
        5 => (0..40u8).prop_map(|key| Action::Write(format!("DEL k{key}"))),
        2 => (0..=MEMORY_BYTES).prop_map(Action::Lend),
        6 => (1..12usize).prop_map(Action::Reclaim),
        1 => (0..40u8).prop_map(Action::Pin),
        1 => Just(Action::Unpin),
        2 => Just(Action::Snapshot),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// A machine that lends gives the same replies and snapshots as one that does not.
    #[test]
    fn lending_is_not_observable(actions in prop::collection::vec(any_action(), 100..200)) {
        let (mut lender, mut other) = (bench(), bench());
        let (mut pinned, mut is_walking) = (None, false);
        for action in actions {
            match action {
                Action::Write(line) => {
                    if !lender.machine.can_apply() {
                        lender.machine.lend_memory(0);
                        settle(&mut lender.machine);
                    }
                    prop_assert_eq!(lender.at(0, &line), other.at(0, &line));
                }
                Action::Lend(bytes) => lender.machine.lend_memory(bytes),
                Action::Reclaim(steps) => (0..steps).for_each(|_| lender.machine.reclaim()),
                Action::Pin(key) if pinned.is_none() => {
                    let read = Read::Get(format!("k{key}").into());
                    pinned = Some((lender.machine.read(&read, 0), other.machine.read(&read, 0)));
                }
                Action::Pin(_) | Action::Unpin => if let Some((ours, theirs)) = pinned.take() {
                    prop_assert_eq!(lender.machine.resolve(ours), other.machine.resolve(theirs));
                },
                Action::Snapshot => {
                    let [ours, theirs] = [&mut lender, &mut other].map(|it| step(it, is_walking));
                    prop_assert!(ours == theirs);
                    is_walking = !is_walking;
                }
            }
            lender.machine.check_invariants();
        }
        prop_assert_eq!(lender.machine.digest(), other.machine.digest());
    }
}

/// Begins a snapshot, or returns the rest of it.
fn step(bench: &mut Bench, is_walking: bool) -> Vec<Bytes> {
    if !is_walking {
        bench.machine.begin_snapshot(b"members", &States::new());
    }
    let parts = core::iter::from_fn(|| match bench.machine.snapshot_part(64 * 1024) {
        SnapshotPart::Bytes(part) => Some(part),
        _ => None,
    });
    parts.take(usize::from(is_walking) * usize::MAX).collect()
}
