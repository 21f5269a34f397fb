//! Random commands for large collections in a nearly full store. One node has just enough memory, keeps old
//! versions for a snapshot, and often loads its own snapshot, which gives its trees another shape.

use base::Prng;

use super::tests::{payload, write};
use super::*;
use crate::command::Transaction;

const STORE_BYTES: usize = 600 * 1024;

fn node(memory_bytes: usize, is_ordered: bool) -> KvMachine {
    let mut machine = KvMachine::with_memory(memory_bytes).unwrap();
    let settings = Settings { version: APPLICATIONS_VERSION, store_bytes: STORE_BYTES as u64 };
    machine.apply_settings(LogIndex(1), settings);
    if is_ordered {
        machine.order_more();
    }
    machine
}

fn line(random: &mut Prng) -> String {
    let mut below = |end: u64| random.next_u64() % end;
    let [one, other] = [below(2), below(2)];
    let count = [1, 3, 400][below(3) as usize];
    let start = below(900);
    let mut many =
        |each: &dyn Fn(u64) -> String| String::from_iter((0..count).map(|_| each(below(1_500))));
    let names = many(&|n| format!(" {n:0width$}", width = n as usize % 80));
    let pairs = many(&|n| format!(" {} {n}", n % 97));
    match below(24) {
        0..3 => format!("HSET h{one}{}", pairs.replace(' ', " 1")),
        3..6 => format!("ZADD z{one}{pairs}"),
        6..9 => format!("SADD s{one}{names}"),
        9..12 => format!("LPUSH l{one}{names}"),
        12 => format!("SREM s{one}{names}"),
        13 => format!("SPOP s{one} {count}"),
        14 => format!("ZREMRANGEBYRANK z{one} {start} {}", start + count),
        15 => format!("LTRIM l{one} {count} {start}"),
        16 => format!("BLMOVE l{one} l{other} LEFT RIGHT 0.004"),
        17 => format!("BZMPOP 0.009 2 z{one} z{other} MAX COUNT {start}1"),
        18 => format!("COPY {0}0 {0}1 REPLACE", ["h", "z", "s", "l"][below(4) as usize]),
        19 => format!("MOVE s{one} {}", 1 + other),
        20 => format!("ZUNIONSTORE z{one} 2 z{other} s{one}"),
        21 => format!("PEXPIRE {}{one} 9", ["h", "z", "s", "l"][below(4) as usize]),
        22 => format!("EVAL for\ti=1,{count}\tdo\tredis.call('zadd','z{one}',i%7,i*{start})end 0"),
        _ if below(4) == 0 => "FLUSHDB".into(),
        _ => format!("DEL h{one}"),
    }
}

fn entry(random: &mut Prng) -> Write {
    if !random.next_u64().is_multiple_of(4) {
        return write(&line(random));
    }
    let mut commands = Vec::new();
    let selection = format!("SELECT {}", random.next_u64() % 2);
    for line in [line(random), line(random), selection, line(random)] {
        let words = Vec::from_iter(line.split(' ').map(|word| Bytes::from(word.to_string())));
        Transaction::add_command(&mut commands, &words);
    }
    Write::Transaction(Transaction { watched: Bytes::new(), commands: commands.into() })
}

/// Reads a part of the snapshot in progress. Returns whether there is more.
fn save_more(machine: &mut KvMachine, saved: &mut Vec<u8>) -> bool {
    let SnapshotPart::Bytes(part) = machine.snapshot_part(2_000) else { return false };
    saved.extend_from_slice(&part);
    true
}

fn reload(machine: &mut KvMachine) {
    let mut saved = Vec::new();
    machine.begin_snapshot(&[], &States::new());
    while save_more(machine, &mut saved) {}
    machine.begin_restore();
    machine.restore(&saved).unwrap();
    machine.finish_restore().unwrap();
}

fn apply(machine: &mut KvMachine, payload: &Bytes) -> Reply {
    while !machine.can_apply() {
        assert!(
            machine.can_reclaim() || save_more(machine, &mut Vec::new()) || machine.can_apply()
        );
        machine.reclaim();
    }
    let Outcome::Executed(answer) = machine.apply(machine.applied().next(), payload).outcome else {
        panic!("every write is new");
    };
    machine.resolve(answer)
}

#[test]
fn nodes_agree_and_never_lack_cells() {
    let mut refusals = 0;
    for seed in 0..6 {
        let mut random = Prng::new(seed);
        let mut roomy = node(8 << 20, seed % 2 == 0);
        let mut tight = node(STORE_BYTES + RESERVE_BYTES + 16 * 1024, seed % 2 == 0);
        for sequence in 1..=250 {
            let payload = payload(sequence, 0, sequence, sequence, &entry(&mut random));
            let reply = apply(&mut roomy, &payload);
            assert_eq!(apply(&mut tight, &payload), reply, "{seed}, {sequence}");
            refusals += usize::from(reply == OUT_OF_MEMORY);
            match sequence % 25 {
                0 => reload(&mut tight),
                5 => _ = tight.begin_snapshot(&[], &States::new()),
                20 => {
                    assert_eq!(tight.digest(), roomy.digest(), "{seed}, {sequence}");
                    assert_eq!(tight.memory_bytes(), roomy.memory_bytes());
                    assert!(tight.memory_bytes() <= STORE_BYTES);
                    tight.check_invariants();
                }
                _ => {}
            }
        }
    }
    assert!(refusals > 10, "the store is often full: {refusals}");
}
