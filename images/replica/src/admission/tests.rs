//! The evidence by which starts are compared.

use base::{LogIndex, Term};

use super::notes::RECORDS_MAX;
use super::*;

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
    let mut notes = PeerProgress {
        is_strict: true,
        milestone: Some((base::LogIndex(7), base::Term(2))),
        is_encrypted: true,
        is_token_retired: true,
        key: Some(alloc::vec![7; super::notes::KEY_MAX_BYTES]),
        history: history((1..99).map(|epoch| record(epoch, 1, 2, 3))),
        verdict: Some(Verdict::Lost { witness: id(1), record: record(1, 2, 3, 4) }),
        records: (1..=RECORDS_MAX).map(|number| (id(number), record(5, 6, 7, 8))).collect(),
    };
    assert!(notes.encode().len() <= store::NOTES_MAX_BYTES);
    assert_eq!(PeerProgress::decode(&notes.encode()).as_ref(), Ok(&notes));
    notes.records.insert(id(RECORDS_MAX + 1), record(5, 6, 7, 8));
    assert!(PeerProgress::decode(&notes.encode()).is_err() && PeerProgress::decode(&[3]).is_err());
}

/// It has greeted before it was a member, and its progress overtakes its answer to this node's hello.
#[test]
fn the_progress_of_a_new_member_is_recorded_before_its_hello() {
    let now = Instant::from_millis(1);
    let peer = NodeId::new(6).unwrap();
    let (start, progress) = (record(3, 7, 0, 0), record(3, 7, 42, 0));
    let own = record(1, 1, 0, 0);
    let mut admission =
        Admission::new(PeerProgress::default(), own.life, own.raft, ADMISSION_TIMEOUT);
    admission.handle_signed(None, now);
    admission.handle_durable(now);
    let hello = Hello { history: history([start]), answers: None, lacks: None };
    admission.handle_message(peer, Message::Hello(hello.clone()), now);
    admission.set_contacts(&[peer].into(), &Configuration::default(), now);
    admission.handle_message(peer, Message::Progress(progress), now);
    admission.handle_message(peer, Message::Hello(hello), now);
    assert_eq!(admission.notes.records.get(&peer), Some(&progress));
}
