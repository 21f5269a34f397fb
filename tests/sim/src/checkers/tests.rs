//! A checker that never fails is worthless, so each of them must reject an invalid history.

use super::*;
use crate::plan::node;

/// The state of a node whose log has entries of these terms.
#[derive(Default)]
struct Sample {
    id: u16,
    boot: u64,
    term: u64,
    is_leader: bool,
    terms: Vec<u64>,
    durable: u64,
    commit: u64,
    applied: u64,
    state: u64,
    contents: u64,
}

fn follower(id: u16, term: u64, terms: &[u64]) -> Sample {
    let (terms, durable) = (terms.to_vec(), terms.len() as u64);
    Sample { id, boot: 1, term, terms, durable, ..Sample::default() }
}

fn leader(id: u16, term: u64, terms: &[u64]) -> Sample {
    Sample { is_leader: true, ..follower(id, term, terms) }
}

fn show(checkers: &mut Checkers, sample: &Sample) -> Transitions {
    let mut runs: Vec<(LogIndex, Term)> = Vec::new();
    for (index, &term) in (1..).zip(&sample.terms) {
        if runs.last().is_none_or(|(_, last)| *last != Term(term)) {
            runs.push((LogIndex(index), Term(term)));
        }
    }
    let look = Observation {
        id: node(sample.id),
        boot: sample.boot,
        term: Term(sample.term),
        vote: sample.is_leader.then(|| node(sample.id)),
        is_leader: sample.is_leader,
        base: LogIndex(0),
        terms: &runs,
        last: LogIndex(sample.terms.len() as u64),
        durable: LogIndex(sample.durable),
        commit: LogIndex(sample.commit),
        applied: LogIndex(sample.applied),
    };
    let content = |index: LogIndex| Some(index.0 + sample.contents);
    checkers.look(&look, content, || sample.state, |holders| holders.len() >= 2)
}

/// The violation that the checkers find in these states, if any.
fn verdict(samples: &[Sample]) -> Option<String> {
    let mut checkers = Checkers::default();
    simkit::seeds::caught(|| samples.iter().for_each(|sample| _ = show(&mut checkers, sample)))
        .err()
}

fn assert_found(samples: &[Sample], property: &str) {
    let text = verdict(samples).unwrap_or_else(|| panic!("{property}: nothing was found"));
    assert!(text.starts_with(property), "{text}");
}

#[test]
fn a_history_without_fault_passes() {
    let samples = [
        leader(1, 1, &[1]),
        follower(2, 1, &[1]),
        Sample { commit: 1, ..leader(1, 1, &[1]) },
        Sample { commit: 1, applied: 1, state: 7, ..follower(2, 1, &[1]) },
        // The leader is partitioned with an unreplicated entry, and another one is elected.
        Sample { commit: 1, ..leader(1, 1, &[1, 1]) },
        Sample { commit: 1, ..leader(2, 2, &[1, 2]) },
        follower(3, 2, &[1, 2]),
        Sample { commit: 2, ..leader(2, 2, &[1, 2]) },
        // The old leader returns, and its log is truncated.
        Sample { commit: 1, ..follower(1, 2, &[1, 1]) },
        Sample { commit: 2, applied: 1, state: 7, ..follower(1, 2, &[1, 2]) },
        // A node restarts without losing durable entries.
        Sample { boot: 2, ..follower(3, 2, &[1, 2]) },
    ];
    assert_eq!(verdict(&samples), None);
}

#[test]
fn two_leaders_in_a_term() {
    assert_found(&[leader(1, 3, &[]), leader(2, 3, &[])], "election safety");
}

#[test]
fn a_leader_that_cuts_its_log() {
    assert_found(&[leader(1, 2, &[1, 2]), leader(1, 2, &[1])], "leader append-only");
}

#[test]
fn logs_that_agree_at_an_entry_and_not_before() {
    assert_found(&[follower(1, 3, &[1, 1, 3]), follower(2, 3, &[1, 2, 3])], "log matching");
}

#[test]
fn one_entry_with_two_commands() {
    let other = Sample { contents: 1_000, ..follower(2, 1, &[1]) };
    assert_found(&[follower(1, 1, &[1]), other], "log matching");
}

#[test]
fn a_leader_without_a_committed_entry() {
    let committed = Sample { commit: 2, ..leader(1, 1, &[1, 1]) };
    let samples = [follower(2, 1, &[1, 1]), committed, leader(3, 2, &[1])];
    assert_found(&samples, "leader completeness");
}

#[test]
fn an_entry_that_is_committed_after_a_leader_without_it_was_elected() {
    let late = Sample { commit: 2, ..leader(1, 1, &[1, 1]) };
    let samples = [leader(3, 2, &[1]), follower(2, 1, &[1, 1]), leader(1, 1, &[1, 1]), late];
    assert_found(&samples, "leader completeness");
}

#[test]
fn two_entries_committed_at_one_index() {
    let samples = [
        Sample { commit: 1, ..follower(1, 3, &[1]) },
        Sample { commit: 1, ..follower(2, 3, &[2]) },
    ];
    assert_found(&samples, "state machine safety");
}

#[test]
fn two_states_after_the_same_entry() {
    let applied = |id, state| Sample { commit: 1, applied: 1, state, ..follower(id, 1, &[1]) };
    assert_found(&[applied(1, 7), applied(2, 7), applied(3, 8)], "state machine safety");
}

#[test]
fn a_commit_that_is_on_too_few_disks() {
    let buffered = Sample { durable: 0, ..follower(2, 1, &[1]) };
    let committed = Sample { commit: 1, ..leader(1, 1, &[1]) };
    assert_found(&[buffered, committed], "durability");
}

#[test]
fn a_disk_that_forgets() {
    let again = Sample { boot: 2, ..follower(1, 1, &[1]) };
    assert_found(&[follower(1, 1, &[1, 1]), again], "durability");
    let unflushed = Sample { durable: 1, ..follower(1, 1, &[1, 1]) };
    let again = Sample { boot: 2, ..follower(1, 1, &[1]) };
    assert_eq!(verdict(&[unflushed, again]), None, "what was not durable may be gone");
}

#[test]
fn what_is_applied_was_committed() {
    let hasty = Sample { applied: 1, ..follower(1, 1, &[1]) };
    assert_found(&[hasty], "node 1 applied entry 1");
}

#[test]
fn transitions_are_reported_once() {
    let mut checkers = Checkers::default();
    // Another node has the entry, too.
    show(&mut checkers, &follower(2, 1, &[1]));
    let news = show(&mut checkers, &leader(1, 1, &[1]));
    assert!(news.was_elected && !news.has_committed);
    let committed = Sample { commit: 1, ..leader(1, 1, &[1]) };
    assert!(show(&mut checkers, &committed).has_committed);
    assert_eq!(show(&mut checkers, &committed), Transitions::default());
}
