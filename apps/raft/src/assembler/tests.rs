//! A proposed command comes out once and complete, or not at all, and it is the same for all members.

use proptest::prelude::*;

use super::*;

const PART_BYTES: usize = 4;

/// Appends the entries of a command.
fn append(log: &mut Vec<LogEntry>, term: u64, machine: u16, command: &[u8], part_bytes: usize) {
    let parts = NamedCommand::parts_of(StateMachineId(machine), command, part_bytes);
    parts.for_each(|part| append_payload(log, term, Payload::Named(part)));
}

fn append_payload(log: &mut Vec<LogEntry>, term: u64, payload: Payload) {
    log.push(LogEntry { index: LogIndex(log.len() as u64 + 1), term: Term(term), payload });
}

/// The commands in these entries, each with the index of the entry that completes it.
fn assembled(assembler: &mut Assembler, log: &[LogEntry]) -> Vec<(LogIndex, (u16, Vec<u8>))> {
    let mut commands = Vec::new();
    for entry in log {
        let taken = assembler.take(entry);
        commands.extend(taken.map(|(machine, bytes)| (entry.index, (machine.0, bytes.to_vec()))));
    }
    commands
}

#[test]
fn a_command_that_has_lost_its_end_or_its_beginning_is_dropped() {
    let mut log = Vec::new();
    append(&mut log, 1, 7, b"12345678abcd", PART_BYTES);
    log.pop();
    append_payload(&mut log, 2, Payload::Noop);
    append(&mut log, 2, 7, b"1234abcd", PART_BYTES);
    append(&mut log, 2, 7, b"ab", PART_BYTES);
    let whole = [(LogIndex(5), (7, b"1234abcd".to_vec())), (LogIndex(6), (7, b"ab".to_vec()))];
    assert_eq!(assembled(&mut Assembler::default(), &log), whole);
    assert_eq!(assembled(&mut Assembler::default(), &log[1..]), whole);
    assert_eq!(assembled(&mut Assembler::default(), &log[4..]), whole[1..]);
    log.remove(3);
    log.remove(2);
    let end = &log[2..];
    assert_eq!(assembled(&mut Assembler::default(), end), whole[1..], "it begins in another term");
}

/// No leader appends such a command: but what a member holds does not depend on that.
#[test]
fn a_command_that_is_too_long_is_dropped_whole() {
    const MAX: usize = limits::NAMED_COMMAND_MAX_BYTES;
    for (length, is_taken) in [(MAX, true), (MAX + 1, false), (2 * MAX, false)] {
        let mut log = Vec::new();
        append(&mut log, 1, 7, &vec![1; length], NamedCommand::CONTENT_MAX_BYTES);
        append(&mut log, 1, 7, b"next", PART_BYTES);
        let mut assembler = Assembler::default();
        let mut taken = Vec::new();
        for entry in &log {
            taken.extend(assembler.take(entry).map(|(_, command)| command.len()));
            assert!(assembler.held_bytes() <= MAX);
            assert!(assembler.held_bytes() == 0 || !assembler.is_idle());
        }
        let expected: &[usize] = if is_taken { &[length, 4] } else { &[4] };
        assert_eq!(taken, expected);
        assert!(assembler.is_idle());
    }
}

/// What a leader does: it cuts this many entries of its predecessors, and proposes commands for state
/// machines, where number 0 is the one without a name.
type LeaderTerm = (usize, Vec<(u16, Vec<u8>)>);

fn leader_term() -> impl Strategy<Value = LeaderTerm> {
    let command = (0..4u16, prop::collection::vec(any::<u8>(), 0..5 * PART_BYTES));
    (0..5usize, prop::collection::vec(command, 0..5))
}

proptest! {
    #[test]
    fn what_is_whole_in_the_log_comes_out(leader_terms in prop::collection::vec(leader_term(), 1..8)) {
        let mut log = Vec::new();
        let mut proposed = Vec::new();
        for (term, (cut, commands)) in (1..).zip(leader_terms) {
            log.truncate(log.len().saturating_sub(cut));
            append_payload(&mut log, term, Payload::Noop);
            for (machine, command) in commands {
                if machine == 0 {
                    append_payload(&mut log, term, Payload::Command(command.into()));
                } else {
                    append(&mut log, term, machine, &command, PART_BYTES);
                    proposed.push((log.len() - 1, Term(term), (machine, command)));
                }
            }
        }
        let is_whole = |(last, term, _): &(usize, Term, _)| {
            log.get(*last).is_some_and(|entry| entry.term == *term)
        };
        let expected: Vec<_> = proposed
            .into_iter()
            .filter(is_whole)
            .map(|(last, _, command)| (LogIndex(last as u64 + 1), command))
            .collect();
        let mut assembler = Assembler::default();
        prop_assert_eq!(&assembled(&mut assembler, &log), &expected);
        // A member that starts from a snapshot sees the same commands from there on.
        let mut assembler = Assembler::default();
        for (position, entry) in log.iter().enumerate() {
            if assembler.is_idle() {
                let rest = assembled(&mut Assembler::default(), &log[position..]);
                let behind = expected.partition_point(|(index, _)| *index < entry.index);
                prop_assert_eq!(rest, &expected[behind..]);
            }
            assembler.take(entry);
        }
    }

    /// Whatever the parts are: nothing panics, and no command is made up.
    #[test]
    fn parts_in_disorder_make_no_command(
        parts in prop::collection::vec((0..3u16, 0..4u16, any::<bool>()), 0..30),
    ) {
        let mut log = Vec::new();
        for (machine, number, goes_on) in parts {
            let number = if goes_on { number | 1 << 15 } else { number };
            let mut bytes = machine.to_le_bytes().to_vec();
            bytes.extend(number.to_le_bytes());
            bytes.push(number as u8);
            append_payload(&mut log, 1, Payload::from_parts(3, bytes.into()).unwrap());
        }
        for (_, (_, command)) in assembled(&mut Assembler::default(), &log) {
            prop_assert!(command.iter().copied().eq(0..command.len() as u8), "{:?}", command);
        }
    }
}
