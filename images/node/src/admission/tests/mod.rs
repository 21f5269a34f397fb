//! Nodes that start on old copies of their disks, and nodes that must not be taken for such.

mod group;

use base::{LogIndex, Term};
use kv::Reply;

use super::evidence::STARTS_MAX;
use super::notes::RECORDS_MAX;
use super::*;
use crate::output::Stop;
use crate::services::ledger::tests::Disk;
use group::Group;

/// Longer than it takes to record a peer's progress.
const RECORDED_MS: u64 = 600;

fn record(epoch: u32, nonce: u32, index: u64, signed: u64) -> Record {
    let raft = Promise { term: Term(1), index: LogIndex(index), has_voted: true };
    Record { life: Life { epoch, nonce }, raft, signed }
}

fn history(starts: impl IntoIterator<Item = Record>) -> History {
    let mut history = History::default();
    starts.into_iter().for_each(|start| history.push(start));
    history
}

#[test]
fn a_history_contains_what_its_later_starts_have_found() {
    let history = history([record(1, 7, 0, 0), record(2, 8, 10, 5)]);
    assert!(history.contains(record(1, 7, 10, 5)));
    assert!(history.contains(record(2, 8, 99, 99)), "the present start goes on");
    for lost in [record(1, 7, 11, 5), record(1, 7, 10, 6), record(2, 9, 0, 0), record(3, 9, 0, 0)] {
        assert!(!history.contains(lost), "{lost:?}");
    }
}

#[test]
fn a_start_without_its_ledger_does_not_hide_what_that_has_lost() {
    let mut history = history([record(1, 7, 0, 0), record(2, 8, 0, UNREADABLE)]);
    assert!(history.contains(record(1, 7, 0, 9)), "it signs nothing");
    history.push(record(3, 9, 0, 5));
    assert!(!history.contains(record(1, 7, 0, 9)));
}

#[test]
fn a_record_from_before_the_history_is_compared_with_its_oldest_start() {
    for count in [STARTS_MAX, STARTS_MAX + 1, 100 * STARTS_MAX] {
        let history = history((1..=count as u32).map(|epoch| record(epoch, epoch, 10, 0)));
        assert!(history.contains(record(1, 1, 10, 0)) && !history.contains(record(1, 1, 11, 0)));
        assert_eq!(history.contains(record(1, 99, 10, 0)), count > STARTS_MAX);
    }
}

#[test]
fn the_largest_notes_fit_and_are_read_back() {
    let id = |number| NodeId::new(number as u16).unwrap();
    let mut notes = Notes {
        is_strict: true,
        history: history((1..99).map(|epoch| record(epoch, 1, 2, 3))),
        verdict: Some(Verdict::Lost(id(1), record(1, 2, 3, 4))),
        records: (1..=RECORDS_MAX).map(|number| (id(number), record(5, 6, 7, 8))).collect(),
    };
    assert!(notes.encode().len() <= store::NOTES_MAX_BYTES);
    assert_eq!(Notes::decode(&notes.encode()).as_ref(), Ok(&notes));
    notes.records.insert(id(RECORDS_MAX + 1), record(5, 6, 7, 8));
    assert!(Notes::decode(&notes.encode()).is_err() && Notes::decode(&[2]).is_err());
}

/// A write that only the leader and a follower have, and a copy of that follower's disk from before it, made
/// while it ran. All nodes are off. Returns the leader, that follower, and the node that knows nothing.
fn write_that_a_copy_lacks() -> (Group, [u16; 3], Disk) {
    let mut group = Group::new();
    let roles @ [leader, victim, ignorant] = group.roles();
    group.kill(ignorant);
    let copy = group.disks[&victim].copy();
    assert_eq!(group.execute(leader, &["SET", "key", "acknowledged"]), Reply::Ok);
    group.pass_ms(RECORDED_MS);
    (1..=3).for_each(|id| group.kill(id));
    (group, roles, copy)
}

fn has_the_write(group: &mut Group, id: u16) -> bool {
    group.execute(id, &["GET", "key"]) == Reply::Bulk("acknowledged".into())
}

#[test]
fn an_old_copy_is_rejected_by_the_only_member_that_knows_even_if_that_comes_late() {
    for late_ms in [0, 900] {
        let (mut group, [leader, victim, ignorant], copy) = write_that_a_copy_lacks();
        group.start_on(victim, &copy);
        // Alone, it waits for ever.
        group.pass_ms(3_000);
        group.start(ignorant);
        group.pass_ms(late_ms);
        assert_eq!((group.permit(victim), group.leader()), (Permit::Pending, None));
        group.start(leader);
        group.pass_ms(1_000);
        assert_eq!(group.permit(victim), Permit::Denied);
        assert!(has_the_write(&mut group, ignorant));
        assert!(matches!(group.execute(victim, &["GET", "key"]), Reply::Error(_)));
    }
}

#[test]
fn a_rejection_outlasts_restarts_its_witness_and_the_disk_that_noted_it() {
    let (mut group, [leader, victim, ignorant], copy) = write_that_a_copy_lacks();
    group.start_on(victim, &copy);
    [leader, ignorant].into_iter().for_each(|id| group.start(id));
    group.pass_ms(1_000);
    [leader, ignorant].into_iter().for_each(|id| group.kill(id));
    for _ in 0..3 {
        group.start(victim);
        group.pass_ms(10);
        assert_eq!(group.permit(victim), Permit::Denied);
    }
    group.start_on(victim, &copy);
    group.start(ignorant);
    group.pass_ms(2_000);
    assert_eq!((group.permit(victim), group.leader()), (Permit::Denied, None));
}

#[test]
fn an_old_copy_does_not_catch_up_by_starting_often() {
    for starts in [1, 2, STARTS_MAX + 5] {
        let (mut group, [leader, victim, _], copy) = write_that_a_copy_lacks();
        group.start_on(victim, &copy);
        for _ in 0..starts {
            group.pass_ms(10);
            group.start(victim);
        }
        group.start(leader);
        group.pass_ms(500);
        assert_eq!(group.permit(victim), Permit::Denied, "after {starts} starts");
    }
}

#[test]
fn an_empty_disk_that_may_be_formatted_is_rejected_by_running_members() {
    let mut group = Group::new();
    let [leader, victim, _] = group.roles();
    group.start_on(victim, &Disk::default());
    group.pass_ms(300);
    assert_eq!((group.permit(victim), group.leader()), (Permit::Denied, Some(leader)));
}

#[test]
fn a_node_that_waits_for_the_others_does_not_take_that_for_a_pause() {
    let mut group = Group::new();
    [2, 3].into_iter().for_each(|id| group.kill(id));
    group.pass_ms(5_000);
    assert_eq!(group.nodes[&1].raft().unwrap().counters().time_jumps, 0);
}

#[test]
fn followers_know_of_each_other() {
    let mut group = Group::new();
    let [leader, victim, _] = group.roles();
    let copy = group.disks[&victim].copy();
    assert_eq!(group.execute(leader, &["SET", "key", "acknowledged"]), Reply::Ok);
    group.pass_ms(RECORDED_MS);
    group.kill(leader);
    group.start_on(victim, &copy);
    group.pass_ms(300);
    assert_eq!(group.permit(victim), Permit::Denied);
}

#[test]
fn a_member_that_was_cut_off_rejects_the_copy_when_it_is_back() {
    let (mut group, [leader, victim, ignorant], copy) = write_that_a_copy_lacks();
    group.cut_off = vec![leader];
    group.start_on(victim, &copy);
    [leader, ignorant].into_iter().for_each(|id| group.start(id));
    group.pass_ms(3_000);
    assert_eq!(group.permit(victim), Permit::Granted, "this is the case that nobody can detect");
    group.cut_off.clear();
    group.pass_ms(500);
    assert_eq!(group.permit(victim), Permit::Denied);
}

#[test]
fn a_disk_that_was_moved_while_its_node_was_off_is_admitted_at_once() {
    let mut group = Group::new();
    let [leader, moved, away] = group.roles();
    assert_eq!(group.execute(leader, &["SET", "key", "acknowledged"]), Reply::Ok);
    group.kill(away);
    // More often than the history reaches back, while one member sees nothing of it.
    for _ in 0..STARTS_MAX + 2 {
        group.kill(moved);
        let disk = group.disks[&moved].copy();
        group.start_on(moved, &disk);
        group.pass_ms(20);
    }
    group.start(away);
    group.pass_ms(20);
    assert_eq!([moved, away].map(|id| group.permit(id)), [Permit::Granted; 2]);
    assert!(has_the_write(&mut group, moved));
}

/// Two clusters that cannot be told apart stand for two leaders of one term.
#[test]
fn a_log_with_another_entry_at_the_same_index_and_term_stops_its_node_for_good() {
    let [mut first, mut second] = ["one", "two"].map(|value| {
        let mut group = Group::new();
        assert_eq!(group.execute(group.roles()[0], &["SET", "key", value]), Reply::Ok);
        group.pass_ms(RECORDED_MS);
        group
    });
    let [leader, victim, _] = second.roles();
    first.kill(victim);
    second.start_on(victim, &first.disks[&victim]);
    assert_eq!(second.execute(leader, &["SET", "other", "key"]), Reply::Ok);
    for starts in 1..=2 {
        second.pass_ms(500);
        assert_eq!(second.stops.len(), starts);
        let (id, Stop::Disk(reason)) = &second.stops[starts - 1] else {
            panic!("{:?}", second.stops)
        };
        assert!(*id == victim && reason.contains("differs from the leader's"), "{reason}");
        second.start(victim);
    }
}

/// It has greeted before it was a member, and its progress overtakes its answer to this node's greeting.
#[test]
fn the_progress_of_a_new_member_is_recorded_before_its_greeting() {
    let (now, peer) = (Instant::from_millis(1), NodeId::new(6).unwrap());
    let (start, progress) = (record(3, 7, 0, 0), record(3, 7, 42, 0));
    let own = record(1, 1, 0, 0);
    let mut admission = Admission::new(Notes::default(), own.life, own.raft, PATIENCE);
    admission.handle_signed(None, now);
    admission.handle_durable(now);
    let greeting = Greeting { history: history([start]), answers: None, lacks: None };
    admission.handle_message(peer, Message::Greeting(greeting.clone()), now);
    admission.set_contacts(&[peer].into(), &Configuration::default(), now);
    admission.handle_message(peer, Message::Progress(progress), now);
    admission.handle_message(peer, Message::Greeting(greeting), now);
    assert_eq!(admission.notes.records.get(&peer), Some(&progress));
}
