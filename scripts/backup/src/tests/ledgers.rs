//! Ledgers that are put together from several disks, and continued by new ones.

use std::io::Cursor;
use std::sync::Arc;

use base::ClusterId;
use bft::{Batch, PhaseState, QuorumCertificate, Sequence, ViewNumber, VoterSet};
use crypto::{Digest, SigningKey, Statement};
use ledger::{Archived, Author, Decision, Ledger, Request};

use super::{History, NEW, OLD, back_up, collect, id, keys, open, restore, secret, shape, write};
use crate::log::{Location, Log};
use crate::{Chain, Records, Sparse};

/// A certificate of the nodes 1 and 2, of three.
fn certify(phase: PhaseState, sequence: u64, digest: Digest) -> Arc<QuorumCertificate> {
    let protocol = *b"cot-bft\x02";
    let group = keys(OLD, 3).keyring.group();
    let statement = Statement { protocol, group, phase: phase.number(), view: 0, sequence, digest };
    let signatures = [1, 2].map(|node| SigningKey::take(&mut secret(node)).sign(&statement)).into();
    let view = ViewNumber(0);
    let sequence = Sequence(sequence);
    let signers = VoterSet(0b11);
    Arc::new(QuorumCertificate { phase, view, sequence, digest, signers, signatures })
}

/// Decisions of two entries each, the state after the 32nd, and the ledger at the end.
pub(super) fn decisions(count: u64) -> (Vec<Archived>, Option<Archived>, Ledger) {
    let keyring = keys(OLD, 3).keyring;
    let mut ledger = Ledger::new(keyring.clone());
    let mut log = Vec::new();
    let mut state = None;
    for number in 1..=count {
        let entries = [2 * number - 1, 2 * number].map(|it| format!("entry {it}").into()).into();
        let request =
            Request { author: Author::Gateway(id(2)), serial: (1 << 32) + number, entries };
        let batch = Batch::new(vec![request.seal(&SigningKey::take(&mut secret(2)), &keyring)]);
        let certificate = certify(PhaseState::Commit, number, batch.digest());
        ledger.apply(Sequence(number), &batch);
        log.push(Archived::Decision { decision: Decision { batch, certificate }, is_clean: true });
        if number == 32 {
            let certificate =
                certify(PhaseState::Checkpoint, number, Digest::of(&ledger.snapshot()));
            state = Some(Archived::State { certificate, state: ledger.snapshot() });
        }
    }
    (log, state, ledger)
}

/// Fills the signature log (0) or the entry log (1).
pub(super) fn fill(disk: &mut Sparse, node: u16, part: usize, records: &[(u8, bytes::Bytes)]) {
    let part = shape(1, 64).region().unwrap().parts()[part].clone();
    Log::open(disk, Location::of_part((OLD, id(node)), part)).unwrap().fill(records).unwrap();
}

pub(super) fn disk(node: u16, log: &[Archived]) -> Sparse {
    let mut disk = History::new().disk(node, &[]);
    fill(&mut disk, node, 1, &log.iter().map(Archived::encode).collect::<Vec<_>>());
    disk
}

#[test]
fn disks_make_up_for_each_other_and_what_none_has_is_named() {
    let (log, state, whole) = decisions(36);
    let transferred = [&log[..3], &[state.unwrap()], &log[32..]].concat();
    let disks = [disk(1, &transferred), disk(2, &log[..10]), disk(3, &log[..33])];
    assert!(collect(&disks[..2], keys(OLD, 3)).wants_more());
    let partial = back_up(&disks[..2], keys(OLD, 3)).manifest().clone();
    assert_eq!(partial.missing, ["entries 21 to 64 of the ledger: no disk has them"]);
    let complete = back_up(&disks, keys(OLD, 3)).manifest().clone();
    assert!(complete.missing.is_empty() && complete.ledgers[0].gaps.is_empty());
    for end in [&partial.ledgers[0].end, &complete.ledgers[0].end] {
        assert_eq!((end.entries, &end.head), (72, &whole.head().to_string()));
    }
    let broken = back_up(&[disk(1, &[&log[..3], &log[4..6]].concat())], keys(OLD, 3));
    let missing =
        "the entries of the ledger after position 6: no disk has batch 4, and 6 were decided";
    assert_eq!(broken.manifest().missing, [missing]);
}

#[test]
fn a_forged_decision_is_taken_from_another_disk() {
    let (log, _, whole) = decisions(3);
    let mut forged = log.clone();
    let Archived::Decision { decision, .. } = &mut forged[1] else { panic!("no decision") };
    decision.batch = Batch::null();
    let backup = back_up(&[disk(1, &forged), disk(2, &log[..2])], keys(OLD, 3));
    assert_eq!(backup.manifest().ledgers[0].end.head, whole.head().to_string());
}

/// A node may have acknowledged the batch, and lost the decision in a crash.
#[test]
fn a_vote_without_a_decision_is_awaited() {
    let (log, ..) = decisions(3);
    let Archived::Decision { decision, .. } = &log[2] else { panic!("no decision") };
    let batch = decision.batch.clone();
    let signature = decision.certificate.signatures[0];
    let vote =
        bft::Record::Accepted { view: ViewNumber(0), sequence: Sequence(3), batch, signature };
    let mut disks = [disk(1, &log[..2]), disk(2, &log[..2]), disk(3, &log)];
    fill(&mut disks[1], 2, 0, &[ledger_service::signed_record(&vote)]);
    let [one, two, three] = [1, 2, 3].map(|count| collect(&disks[..count], keys(OLD, 3)));
    assert!(one.wants_more() && one.doubts()[0].contains("it takes 2"), "{:?}", one.doubts());
    assert_eq!(two.awaited_batch(), Some(3));
    assert_eq!(two.doubts(), ["batch 3 of the ledger: proposed, but no disk has the decision"]);
    assert!(three.awaited_batch().is_none() && three.doubts().is_empty());
}

#[test]
fn every_entry_of_an_old_ledger_has_its_proof() {
    let mut file = Vec::new();
    back_up(&[disk(1, &decisions(2).0)], keys(OLD, 3)).copy_ledger(0, &mut file).unwrap();
    for position in 0..=5 {
        let mut chain = Chain::new(&keys(OLD, 3), Some(position));
        let mut records = Records::open(&file[..]).unwrap();
        while let Some((kind, payload)) = records.read().unwrap() {
            chain.take(kind, &payload).unwrap();
        }
        let proof = chain.proof().map(|it| serde_json::from_str::<serde_json::Value>(it).unwrap());
        let found = proof.map(|proof| (proof["seq"].clone(), proof["entry"].clone()));
        let expected = (position.into(), format!("entry {position}").into());
        assert_eq!(found, (1..=4).contains(&position).then_some(expected));
    }
    assert!(Chain::of_archive(&keys(NEW, 3), &file[..]).is_err());
    assert!(Chain::of_archive(&keys(OLD, 3), &file[..file.len() - 1]).is_err());
}

#[test]
fn a_new_ledger_of_any_size_begins_with_a_link_on_every_disk() {
    let mut first = back_up(&[disk(1, &decisions(2).0)], keys(OLD, 3));
    for nodes in [1, 2, 4, 5, 8, 32] {
        let disks = restore(&mut first, NEW, shape(nodes, 16));
        let last = crate::NodeDisk::open(disks.last().unwrap(), NEW, id(nodes)).unwrap();
        let mut chain = Chain::new(&keys(NEW, nodes), None);
        last.visit_entries(|record| Ok(chain.take(record.kind, &record.payload)?)).unwrap();
        let summary = chain.summary();
        assert_eq!(summary.end.entries, 1, "{nodes} nodes");
        assert_eq!(summary.previous.as_ref(), Some(&first.manifest().ledgers[0].end));
    }
}

#[test]
fn earlier_ledgers_are_carried_along_or_missed() {
    let mut first = back_up(&[disk(1, &decisions(2).0)], keys(OLD, 3));
    let mut archive = Vec::new();
    first.copy_ledger(0, &mut archive).unwrap();
    let disks = restore(&mut first, NEW, shape(1, 16));
    let with = |archive: &[u8]| {
        let mut collector = collect(&disks, keys(NEW, 1));
        collector.add_earlier(&keys(OLD, 3), Cursor::new(archive.to_vec())).unwrap();
        open(&write(collector)).unwrap()
    };
    let mut second = with(&archive);
    assert!(second.manifest().missing.is_empty() && second.manifest().ledgers.len() == 2);
    let third =
        back_up(&restore(&mut second, ClusterId(0xc), shape(1, 16)), keys(ClusterId(0xc), 1));
    assert_eq!(
        third.manifest().ledgers[0].previous.as_ref(),
        Some(&second.manifest().ledgers[1].end)
    );
    let missing = format!("the earlier ledger of cluster {OLD}, up to its entry 4");
    for length in [crate::ARCHIVE_MAGIC.len(), archive.len() - 1] {
        assert!(with(&archive[..length]).manifest().missing.contains(&missing));
    }
}
